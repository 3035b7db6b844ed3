/** Measures the machine's raw disk and network throughput, as context for the broker results. */
import { open, rm } from 'node:fs/promises';
import { join } from 'node:path';
import type { BenchContext } from '../harness/bench.ts';
import { randomPayloads } from '../harness/payload.ts';
import { median } from '../harness/rounds.ts';
import { startWorker, type Worker } from '../harness/worker.ts';
import { BarePipeline } from '../pipeline/bare-pipeline.ts';
import type { ReceiveRequest, ReceiveResponse } from '../transport/link-receiver.ts';
import type { SenderPorts } from '../transport/link-sender.ts';
import type { Plan } from './plan.ts';

const batchBytes = 512 * 1024;

/** MB/s of plain writes to the disk, of a plain socket, and of the bare pipeline. */
export async function measureCeilings(
  context: BenchContext,
  plan: Plan,
): Promise<Record<string, number>> {
  context.progress('measuring machine limits');
  const directory = await context.freshDirectory('ceilings');
  const figures: Record<string, number> = {};
  for (const flush of ['os', 'ack'] as const)
    figures[`ceiling_disk_${flush}_MB_per_s`] = await writeSpeed(directory, flush);
  figures['ceiling_loopback_MB_per_s'] = await loopbackSpeed(context);
  const pipeline = await BarePipeline.start(directory);
  try {
    const count = plan.isQuick ? 400 : 2_000;
    await pipeline.run({ flush: 'os', batchBytes, count });
    for (const flush of ['os', 'ack'] as const) {
      const speeds: number[] = [];
      for (let round = 0; round < 3; round++) {
        const { megabytesPerSecond, errors } = await pipeline.run({ flush, batchBytes, count });
        for (const error of errors) context.invalid(`bare pipeline: ${error}`);
        speeds.push(megabytesPerSecond);
      }
      figures[`ceiling_bare_pipeline_${flush}_MB_per_s`] = median(speeds);
    }
  } finally {
    await pipeline.close();
  }
  return figures;
}

/** Measures sequential writes to one file, in MB/s. */
async function writeSpeed(directory: string, flush: 'os' | 'ack'): Promise<number> {
  const path = join(directory, `disk-${flush}`);
  const [block] = randomPayloads(1, batchBytes);
  const file = await open(path, 'w');
  const writes = 400;
  const startedAt = performance.now();
  for (let index = 0; index < writes; index++) {
    await file.write(block ?? Buffer.alloc(0));
    if (flush === 'ack') await file.datasync();
  }
  const seconds = (performance.now() - startedAt) / 1000;
  await file.close();
  await rm(path);
  return (writes * batchBytes) / 1e6 / seconds;
}

/** Measures a plain socket between two processes, in MB/s. Returns the median of three rounds. */
async function loopbackSpeed(context: BenchContext): Promise<number> {
  const place = (file: string): URL => new URL(`../transport/${file}.ts`, import.meta.url);
  const sender = startWorker<object, SenderPorts>(place('link-sender'));
  const receiver: Worker<ReceiveRequest, ReceiveResponse> = startWorker(place('link-receiver'));
  try {
    const ports = await sender.call({});
    const burst = { messageBytes: batchBytes, count: 1_000 };
    const speeds: number[] = [];
    for (let round = 0; round < 3; round++) {
      const { payloadBytes, elapsedMs } = await receiver.call({ via: 'raw', ports, burst });
      if (payloadBytes !== burst.messageBytes * burst.count)
        context.invalid(`loopback: ${payloadBytes} bytes arrived`);
      speeds.push(payloadBytes / 1000 / elapsedMs);
    }
    return median(speeds);
  } finally {
    await Promise.all([sender.close(), receiver.close()]);
  }
}
