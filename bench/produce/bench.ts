/** Compares the public producer's throughput with the bare pipeline's. */
import type { Bench, BenchContext, BenchOutcome } from '../harness/bench.ts';
import type { Figures } from '../harness/figures.ts';
import { maxRoundBytes, pageCacheNote } from '../harness/page-cache.ts';
import { Rounds } from '../harness/rounds.ts';
import { LoadCluster, warmUpLoad } from '../load/load-cluster.ts';
import { type BarePipeline, withBarePipeline } from '../pipeline/bare-pipeline.ts';

const batchBytes = 512 * 1024;
const inFlightBytes = 16 * 1024 * 1024;
const forms = [
  { name: 'batch_1KB', form: 'batch', valueBytes: 1024, share: 1 },
  { name: 'batch_100B', form: 'batch', valueBytes: 100, share: 0.4 },
  { name: 'send_1KB', form: 'send', valueBytes: 1024, share: 0.6 },
  { name: 'send_100B', form: 'send', valueBytes: 100, share: 0.1 },
] as const;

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
  const bytes = maxRoundBytes * context.scale;
  const runBare = async (load: { bytes: number; batchBytes: number }): Promise<Figures> => {
    const count = Math.floor(load.bytes / load.batchBytes);
    const result = await bare.run({ flush: 'os', batchBytes: load.batchBytes, count });
    for (const error of result.errors) context.invalid(error);
    return { MB_per_s: result.megabytesPerSecond, cpu_s_per_GB_client: result.producerCpuPerGB };
  };
  const contenders = {
    bare: () => runBare({ bytes, batchBytes }),
    ...Object.fromEntries(forms.map((form) => [form.name, () => runForm(ours, form, bytes)])),
  };
  await ours.warmUp(warmUpLoad(context));
  await runBare(warmUpLoad(context));
  const rounds = new Rounds(context);
  await rounds.warmUp(3, contenders);
  await rounds.measure(context.isQuick ? 3 : 11, contenders);
  rounds.addRatio('batch_1KB_vs_bare', 'batch_1KB_MB_per_s', 'bare_MB_per_s');
  rounds.addRatio('batch_100B_vs_bare', 'batch_100B_MB_per_s', 'bare_MB_per_s');
  rounds.addRatio('send_1KB_vs_batch', 'send_1KB_MB_per_s', 'batch_1KB_MB_per_s');
  const cpu = rounds.median('batch_1KB_cpu_s_per_GB_client');
  return { ...rounds.summarize({ cpu_s_per_GB_client: cpu }), parity };
}

function runForm(
  ours: LoadCluster,
  { form, valueBytes, share }: (typeof forms)[number],
  bytes: number,
): Promise<Figures> {
  const count = Math.floor((bytes * share) / valueBytes);
  const warmUp = Math.floor(count / 10);
  const warmBytes = (warmUp + count) * valueBytes;
  const load =
    form === 'batch'
      ? { count, inFlightBytes }
      : { count, inFlightBytes: 10_000 * valueBytes, recordsPerSend: 1 };
  return ours.withTopic(
    { partitions: 1, flush: 'os', valueBytes, warmBytes },
    async (topic) => (await ours.produce(topic, load, warmUp)).figures,
  );
}

const parity: BenchOutcome['parity'] = {
  page_cache: pageCacheNote,
  warm_up: 'small batches, then three unmeasured rounds of every contender',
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
