/** Compares the public producer's throughput with the bare pipeline's. */
import type { Bench, BenchContext, BenchOutcome } from '../harness/bench.ts';
import { maxRoundBytes, pageCacheNote } from '../harness/page-cache.ts';
import { interleave, median, ratios, warmUpNote, warmUpUntilStable } from '../harness/rounds.ts';
import { LoadCluster, type RoundResult, warmUpLoad } from '../load/load-cluster.ts';
import type { BarePipeline } from '../pipeline/bare-pipeline.ts';
import { withBarePipeline } from '../pipeline/bare-pipeline.ts';

const batchBytes = 512 * 1024;
const inFlightBytes = 16 * 1024 * 1024;
const forms = [
  { name: 'batch_1KB', form: 'batch', valueBytes: 1024, share: 1 },
  { name: 'batch_100B', form: 'batch', valueBytes: 100, share: 0.4 },
  { name: 'send_1KB', form: 'send', valueBytes: 1024, share: 0.6 },
  { name: 'send_100B', form: 'send', valueBytes: 100, share: 0.1 },
] as const;
type FormName = (typeof forms)[number]['name'];

export const produceBench: Bench = {
  name: 'produce',
  purpose:
    'Producer throughput at acks=all on three nodes, relative to a pipeline with no broker logic.',
  goals: [
    {
      key: 'batch_1KB_vs_bare',
      goal: { atLeast: 0.8 },
      meaning:
        'sendBatch throughput with 1 KB records ÷ the bare pipeline with 512 KiB batches, flush=os',
    },
    { key: 'batch_100B_vs_bare', goal: { atLeast: 0.5 }, meaning: 'the same with 100 B records' },
    {
      key: 'send_1KB_vs_batch',
      goal: { atLeast: 0.5 },
      meaning: 'throughput of one send per record (10,000 in flight) ÷ sendBatch',
    },
    {
      key: 'cpu_s_per_GB_client',
      goal: { atMost: 1.5 },
      meaning: 'CPU of the producer, 1 KB batches',
    },
  ],
  run: (context) =>
    withBarePipeline(
      context,
      (directory) => LoadCluster.start(directory, context.invalid),
      (sides) => measure(context, sides),
    ),
};

interface Sides {
  readonly bare: BarePipeline;
  readonly ours: LoadCluster;
}

async function measure(context: BenchContext, { bare, ours }: Sides): Promise<BenchOutcome> {
  const bytes = maxRoundBytes;
  const results = new Map<FormName, RoundResult[]>(forms.map(({ name }) => [name, []]));
  const bareCpu: number[] = [];
  const contenders = [
    {
      name: 'bare' as const,
      measure: async (): Promise<number> => {
        const count = Math.floor(bytes / batchBytes);
        const result = await bare.run({ flush: 'os', batchBytes, count });
        for (const error of result.errors) context.invalid(error);
        bareCpu.push(result.producerCpuPerGB);
        context.progress(`bare: ${result.megabytesPerSecond.toFixed(0)} MB/s`);
        return result.megabytesPerSecond;
      },
    },
    ...forms.map(({ name, form, valueBytes, share }) => ({
      name,
      measure: async (): Promise<number> => {
        const count = Math.floor((bytes * share) / valueBytes);
        const inFlight = form === 'batch' ? inFlightBytes : 10_000;
        const warmUp = Math.floor(count / 10);
        const warmBytes = (warmUp + count) * valueBytes;
        const shape = { partitions: 1, flush: 'os', valueBytes, warmBytes } as const;
        const load = { form, count, inFlight, acks: 'all', isKeyed: false } as const;
        const result = await ours.withTopic(shape, (topic) =>
          ours.produce({ ...topic, kind: 'produce', ...load }, warmUp),
        );
        results.get(name)?.push(result);
        context.progress(`${name}: ${result.megabytesPerSecond.toFixed(0)} MB/s`);
        return result.megabytesPerSecond;
      },
    })),
  ];
  const settling = warmUpLoad(context.isQuick);
  await ours.warmUp(settling);
  const small = Math.floor(settling.bytes / settling.batchBytes);
  await bare.run({ flush: 'os', batchBytes: settling.batchBytes, count: small });
  await warmUpUntilStable(context.isQuick ? 3 : 4, contenders);
  for (const list of [...results.values(), bareCpu]) list.length = 0;
  const rounds = await interleave(context.isQuick ? 3 : 11, contenders);
  const samples: Record<string, readonly number[]> = {
    batch_1KB_vs_bare: ratios(rounds.batch_1KB, rounds.bare),
    batch_100B_vs_bare: ratios(rounds.batch_100B, rounds.bare),
    send_1KB_vs_batch: ratios(rounds.send_1KB, rounds.batch_1KB),
    cpu_s_per_GB_client: (results.get('batch_1KB') ?? []).map((round) => round.clientCpuPerGB),
    bare_MB_per_s: rounds.bare,
    bare_cpu_s_per_GB_client: bareCpu,
  };
  for (const [name, list] of results) {
    samples[`${name}_MB_per_s`] = list.map((round) => round.megabytesPerSecond);
    samples[`${name}_records_per_s`] = list.map((round) => round.recordsPerSecond);
    samples[`${name}_cpu_s_per_GB_client`] = list.map((round) => round.clientCpuPerGB);
    samples[`${name}_cpu_s_per_GB_nodes`] = list.map((round) => round.nodesCpuPerGB);
  }
  const figures = Object.fromEntries(
    Object.entries(samples).map(([key, values]) => [key, median(values)]),
  );
  return { figures, samples, parity };
}

const parity: BenchOutcome['parity'] = {
  page_cache: pageCacheNote,
  warm_up: warmUpNote,
  connections:
    'opened before timing: once for the bare producer, and per topic for Highwater, which first sends 10% extra records',
  processes: 'one producer and three nodes on each side',
  client: 'public API of the compiled package; defaults except the producer buffer limit',
  replicas: 3,
  acks: 'all: in the page cache of the leader and both followers',
  flush: 'os',
  partitions: 1,
  in_flight: 'sendBatch: 16 MiB; send: 10,000 records; bare: 64 MiB',
  records: 'random bytes, 1,024 or 100 B, no key; calls of sendBatch are of 1 MiB',
  bare: 'grpc-js 1.14.7 in (1 MiB windows), framed sockets out, writev, CRC-32C at each hop, 512 KiB batches',
  checked: 'every replica is read back and its record count and checksum are verified',
  cpu: 'user and system time of all threads, from the first send to the last acknowledgement',
};
