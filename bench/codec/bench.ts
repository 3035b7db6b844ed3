/**
 * Compares record batch encoding and decoding with the codecs of two Kafka clients. All three get
 * the same records and must produce the same checksums.
 */
import type { Bench, BenchContext, BenchOutcome, Goal } from '../harness/bench.ts';
import { randomPayloads } from '../harness/payload.ts';
import { interleave, median, type Rounds, ratios, strongest } from '../harness/rounds.ts';
import { startWorker, type Worker } from '../harness/worker.ts';
import { type ContenderName, contenderNames, type SampleRecord } from './contenders.ts';
import { peerVersion } from './peer-codecs.ts';
import type { CodecResponse, MeasureRequest, PrepareRequest } from './worker.ts';

type CodecWorker = Worker<PrepareRequest | MeasureRequest, CodecResponse>;
type Workers = Readonly<Record<ContenderName, CodecWorker>>;

const sizes = [
  { name: '100B', valueBytes: 100, records: 512 },
  { name: '1KB', valueBytes: 1000, records: 64 },
] as const;
const operations = ['encode', 'decode'] as const;
const peers = ['kafkajs', 'platformatic'] as const;
const keyBytes = 16;
const headerKey = 'trace-id';
const headerValueBytes = 16;

/**
 * The Highwater variant that does the same work as the peers, which write a CRC but never verify
 * it. The real client does verify it, so that figure is reported too.
 */
const comparableVariant = { encode: 'ours', decode: 'ours-without-crc' } as const;

const goals: readonly Goal[] = operations.flatMap((operation) =>
  sizes.map(({ name }) => ({
    key: `${operation}_${name}_vs_best_peer`,
    goal: { atLeast: 2 },
    meaning: `records/s ÷ the faster of kafkajs and @platformatic/kafka${
      operation === 'decode' ? ', all without CRC verification' : ''
    }`,
  })),
);

export const codecBench: Bench = {
  name: 'codec',
  purpose: 'Record batch encoding and decoding, compared with two Kafka client libraries.',
  goals,
  run: runCodec,
};

async function runCodec(context: BenchContext): Promise<BenchOutcome> {
  const workers = Object.fromEntries(
    contenderNames.map((name) => [
      name,
      startWorker(new URL('./worker.ts', import.meta.url), [name]),
    ]),
  ) as unknown as Workers;
  const figures: Record<string, number> = {};
  const samples: Record<string, readonly number[]> = {};
  try {
    for (const size of sizes) {
      await prepare(context, workers, makeRecords(size));
      for (const operation of operations) {
        const key = `${operation}_${size.name}`;
        context.progress(key);
        const rounds = await measure(context, workers, operation);
        const best = strongest(rounds, peers);
        const quotients = ratios(rounds[comparableVariant[operation]], rounds[best]);
        figures[`${key}_vs_best_peer`] = median(quotients);
        samples[`${key}_vs_best_peer`] = quotients;
        if (operation === 'decode') {
          const checked = ratios(rounds.ours, rounds[best]);
          figures[`${key}_with_crc_vs_best_peer`] = median(checked);
          samples[`${key}_with_crc_vs_best_peer`] = checked;
        }
        for (const name of contenderNames) {
          if (operation === 'encode' && name === 'ours-without-crc') continue; // Encodes exactly like `ours`.
          figures[`${key}_${name}_records_per_s`] = median(rounds[name]);
          samples[`${key}_${name}_records_per_s`] = rounds[name];
        }
      }
    }
  } finally {
    await Promise.all(contenderNames.map((name) => workers[name].close()));
  }
  return { figures, samples, parity: parity() };
}

/** Sends the same records to every worker and checks that they encode identical batches. */
async function prepare(
  context: BenchContext,
  workers: Workers,
  records: readonly SampleRecord[],
): Promise<void> {
  const checksums: number[] = [];
  for (const name of contenderNames) {
    checksums.push((await workers[name].call({ kind: 'prepare', records })).checksum);
  }
  expectSame(context, 'the encoded batches', checksums);
}

async function measure(
  context: BenchContext,
  workers: Workers,
  kind: MeasureRequest['kind'],
): Promise<Rounds<ContenderName>> {
  const millis = context.isQuick ? 400 : 1_000;
  const checksums = new Map<ContenderName, number>();
  const contenders = contenderNames.map((name) => ({
    name,
    async measure(): Promise<number> {
      const response = await workers[name].call({ kind, millis });
      checksums.set(name, response.checksum);
      return response.recordsPerS;
    },
  }));
  await interleave(2, contenders); // JIT warm-up.
  const rounds = await interleave(context.isQuick ? 5 : 11, contenders);
  expectSame(context, `the ${kind} results`, [...checksums.values()]);
  return rounds;
}

function expectSame(context: BenchContext, what: string, checksums: readonly number[]): void {
  if (new Set(checksums).size !== 1) {
    context.invalid(`${what} differ between the contenders: ${checksums.join(', ')}`);
  }
}

function makeRecords(size: (typeof sizes)[number]): SampleRecord[] {
  const keys = randomPayloads(size.records, keyBytes);
  const values = randomPayloads(size.records, size.valueBytes);
  const headerValues = randomPayloads(size.records, headerValueBytes);
  const from = Date.now();
  return keys.map((key, index) => ({
    timestamp: from + (index >> 2),
    key,
    value: values[index] ?? key,
    headerKey,
    headerValue: headerValues[index] ?? key,
  }));
}

function parity(): BenchOutcome['parity'] {
  return {
    kafkajs: peerVersion('kafkajs'),
    platformatic: peerVersion('@platformatic/kafka'),
    record: `100 or 1000 B random value, ${keyBytes} B key, ${headerValueBytes} B ${headerKey} header`,
    batch: sizes.map(({ name, records }) => `${records} records of ${name}`),
    compression: 'none',
    encode: 'one contiguous batch with its CRC-32C, byte-identical for all three',
    decode:
      'reads every key, value, header and timestamp. Neither peer verifies the CRC, so decode_*_vs_best_peer skips it too; decode_*_with_crc_vs_best_peer verifies it, as the Highwater client does',
    structure:
      'Highwater validates the structure of every record before returning the first, with or without the CRC check',
    processes: 'one per contender, run one at a time',
  };
}
