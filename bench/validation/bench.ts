/** Measures what the leader spends on checking the records of a produced batch. */
import { randomBytes } from 'node:crypto';
import { monitorEventLoopDelay } from 'node:perf_hooks';
import { BatchInspector } from '../../broker/storage/compression/batch-inspector.ts';
import { type InspectionJob, inspectBatch } from '../../broker/storage/compression/inspection.ts';
import { InspectionThreads } from '../../broker/storage/compression/node/inspection-threads.ts';
import { median } from '../../client/cli/report/figures.ts';
import { invariant } from '../../proto/model/invariant.ts';
import { limits } from '../../proto/model/limits.ts';
import { BatchBuilder, unsequenced } from '../../proto/records/batch-builder.ts';
import { readBatchHeader } from '../../proto/records/batch-header.ts';
import { findCodec, loadCompression } from '../../proto/records/compression/codecs.ts';
import {
  type CompressionName,
  compressionId,
  compressionNames,
} from '../../proto/records/compression-id.ts';
import { nodeClock } from '../../proto/runtime/node/node-clock.ts';
import type { Bench } from '../harness/bench.ts';

const recordsPerBatch = 500;

export const validationBench: Bench = {
  name: 'validation',
  purpose: 'CPU time to validate 100-byte records, and event-loop delay under decompression bombs.',
  goals: [
    {
      key: 'bomb_loop_delay_ms',
      goal: { atMost: 50 },
      meaning: 'longest event-loop delay while batches of a million empty records are validated',
    },
  ],
  async run(context) {
    const samples: Record<string, number[]> = {};
    for (const name of compressionNames) {
      await loadCompression(name);
      const job = createJob(name, recordsPerBatch, () =>
        Buffer.from(randomBytes(16).toString('hex').padEnd(100)),
      );
      if (inspectBatch(job).kind !== 'valid') context.invalid(`the ${name} batch was rejected`);
      samples[`${name}_ns_per_record`] = Array.from({ length: 9 }, () => cpuNsPerRecord(job));
    }
    samples['bomb_loop_delay_ms'] = [await loopDelayMs(createJob('gzip', 1_000_000, () => null))];
    const figures = Object.fromEntries(
      Object.entries(samples).map(([key, values]) => [key, median(values)]),
    );
    return { figures, samples, parity: { recordsPerBatch } };
  },
};

function createJob(
  compression: CompressionName,
  count: number,
  value: () => Buffer | null,
): InspectionJob {
  const builder = new BatchBuilder({ maxBytes: limits.maxDecompressedBytes });
  for (let index = 0; index < count; index++) builder.append(1_800_000_000_000, null, value(), []);
  const codec = findCodec(compressionId(compression));
  const bytes = builder.seal({ ...unsequenced, ...(codec && { codec }) });
  const header = readBatchHeader(bytes, 0);
  invariant(header.kind === 'batch', 'the builder writes a valid header');
  return { bytes, header };
}

function cpuNsPerRecord(job: InspectionJob): number {
  const batches = 500;
  const start = process.cpuUsage();
  for (let index = 0; index < batches; index++) inspectBatch(job);
  const { user, system } = process.cpuUsage(start);
  return (1000 * (user + system)) / (batches * recordsPerBatch);
}

async function loopDelayMs(job: InspectionJob): Promise<number> {
  const inspector = new BatchInspector(nodeClock, new InspectionThreads());
  const delay = monitorEventLoopDelay({ resolution: 1 });
  delay.enable();
  await Promise.all(Array.from({ length: 20 }, () => inspector.inspect(job, 'bench')));
  delay.disable();
  return delay.max / 1e6;
}
