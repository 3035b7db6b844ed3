/** The benchmarks behind the floors for throughput and memory. All use three nodes and `acks=all`. */
import { setTimeout as sleep } from 'node:timers/promises';
import { type Client, connect } from '../../client/index.ts';
import type { TopicId } from '../../proto/model/ids.ts';
import { LoadGenerator } from '../../tools/bench/load/generator.ts';
import { intervalMs, type WriteResult } from '../../tools/bench/load/write-load.ts';
import type { LocalCluster } from '../../tools/bench/local-cluster.ts';
import type { Figures, Scenario } from '../../tools/bench/result.ts';
import { workloads } from '../../tools/bench/workloads.ts';
import { until } from '../../tools/testing/cluster-view.ts';
import { type Bench, type BenchContext, startHighwater } from '../bench.ts';
import { cpuSecondsOf, cpuSecondsOfAll, rssAnonMegabytes } from '../harness/machine.ts';
import { type OwnClient, openOwnClient } from '../harness/own-client.ts';
import { finishWriteback, HeldMemory, leavingNoFiles, warmMemory } from '../harness/page-cache.ts';
import { workerFlags } from '../harness/worker.ts';
import { BarePipeline, type PipelineRound } from '../pipeline/bare-pipeline.ts';

const MiB = 1024 * 1024;
const { recordBytes, windowBytes } = workloads.bulk;
/** Small batches warm up faster, because V8 optimizes by the number of calls and not of bytes. */
const warmUpBatchBytes = 16 * 1024;
/** A round of this size finishes before the warmed pages are reclaimed. */
const roundBytes = 300e6;

const conditions = {
  Processes: `a producer, a consumer and three nodes; clients run with ${workerFlags.join(' ')}`,
  Samples:
    'random bytes at acks=all, on a new topic, which is read back; the page cache is warmed first',
};
const bareConditions = {
  ...conditions,
  Bare: 'grpc-js in, framed sockets out, writev, CRC-32C at each hop, group commit; ready-made batches of 512 KiB, 64 MiB in flight',
};

export const replicateBench: Bench = {
  purpose: 'Speed and CPU against a pipeline with no broker logic, and memory while readers stall.',
  async measure(context) {
    const { run, directory } = context;
    await run.measure(1, { stalled: () => measureStalled(context) });
    await using local = await startHighwater(context);
    await using client = await connect(local.connectOptions);
    await using bare = await BarePipeline.start(directory);
    // V8 would drop a node's optimized code with its last topic.
    await client.admin.createTopic({ name: 'resident', partitions: 3 });
    const contenders = (name: string, round: PipelineRound) => ({
      [name]: () => writeReadyMade({ local, client, bare }, round),
      [`${name}_bare`]: () => bare.run(round),
    });
    const count = Math.ceil(10_000 * context.scale);
    const rows = {
      awaited: { flush: 'os', batchBytes: 256, count, window: 4 },
      all_os_512K: bulkRound(context, 'os'),
      all_ack_512K: bulkRound(context, 'ack'),
    } as const;
    await run.warmUp(2, contenders('small', bulkRound(context, 'os', warmUpBatchBytes)));
    for (const [name, round] of Object.entries(rows)) {
      await run.warmUp(2, contenders(name, round));
      await run.measure(context.isQuick ? 5 : 11, contenders(name, round));
      run.addRatio(name, 'vs_bare', 'MB_per_s', `${name}_bare`);
      run.addRatio(name, 'cpu_vs_bare', 'cpu_s_per_GB', `${name}_bare`);
    }
    run.addRatio('all_os_512K', 'read_cpu_vs_bare', 'read_cpu_s_per_GB', 'all_os_512K_bare');
    return {
      ...bareConditions,
      Reads: 'each replica is read, verified and sent; bare sends over a plain socket',
    };
  },
};

function bulkRound(
  { scale }: BenchContext,
  flush: PipelineRound['flush'],
  batchBytes = 512 * 1024,
): PipelineRound {
  const count = Math.floor((roundBytes * scale) / batchBytes);
  return { flush, batchBytes, count, window: (64 * MiB) / batchBytes };
}

/** Points the bare pipeline's producer at Highwater, so that only the servers differ. */
function writeReadyMade(
  { local, client, bare }: { local: LocalCluster; client: Client; bare: BarePipeline },
  { flush, ...load }: PipelineRound,
): Promise<Figures> {
  const { nodes } = local.processes;
  const topic = 'ready-made';
  return leavingNoFiles(nodes, async () => {
    // Each node keeps its role, and the code for it stays optimized, as in the bare pipeline.
    const spec = { name: topic, assignment: [[1, 2, 3]], config: { flush } };
    const topicId = (await client.admin.createTopic(spec)).topicId as TopicId;
    // The bare producer cannot retry, so another one waits until the leader takes writes.
    await using producer = client.producer();
    await producer.send({ topic, value: '' });
    const figures = await bare.send(
      { address: local.processes.node(1).grpc, topicId, ...load },
      nodes,
    );
    const cpuBefore = cpuSecondsOfAll(nodes);
    for (const { id } of nodes) {
      let found = -1;
      const reader = client.reader({ topic, follow: false, level: 'any', readFrom: id });
      for await (const _ of reader) found++;
      if (found !== load.count) throw new Error(`node ${id} has ${found} of ${load.count} batches`);
    }
    const gigabytes = (nodes.length * load.count * load.batchBytes) / 1e9;
    const read_cpu_s_per_GB = (cpuSecondsOfAll(nodes) - cpuBefore) / gigabytes;
    await client.admin.deleteTopic(topic);
    return { ...figures, read_cpu_s_per_GB };
  });
}

export const produceBench: Bench = {
  purpose: "One producer's throughput against a pipeline with no broker logic.",
  async measure(context) {
    const { run, directory, scale } = context;
    await using local = await startHighwater(context);
    await using ours = await openOwnClient(context, local, workerFlags);
    await using bare = await BarePipeline.start(directory);
    const onReady = () => warmMemory(directory, 3 * roundBytes * scale);
    // With a network, node 1 always leads, as one process does in the bare pipeline.
    const load = { network: 'local', partitions: 1, batchBytes: MiB, flush: 'os' } as const;
    const contenders = {
      batch_1KB: () => steadyRound(ours, { ...load, windowBytes }, onReady),
      batch_1KB_bare: () => bare.run(bulkRound(context, 'os')),
    };
    await run.warmUp(1, { bare: () => bare.run(bulkRound(context, 'os', warmUpBatchBytes)) });
    // A round has so few requests that V8 optimizes their code only after several.
    await run.warmUp(6, { batch_1KB: () => ours.take(roundBytes, load) });
    await run.warmUp(2, contenders);
    await run.measure(context.isQuick ? 5 : 11, contenders);
    run.addRatio('batch_1KB', 'vs_bare', 'MB_per_s', 'batch_1KB_bare');
    return bareConditions;
  },
};

/** A round's rate without its first and last window, in which batches grow and the pipeline drains. */
async function steadyRound(
  ours: OwnClient,
  load: Partial<Scenario> & Pick<Scenario, 'windowBytes'>,
  onReady: () => unknown,
): Promise<Figures> {
  let MB_per_s = Number.NaN;
  const onWritten = (written: WriteResult): void => {
    const { records } = written.tally;
    const skipped = Math.min(load.windowBytes / recordBytes, records / 4);
    const seconds = secondsUntil(written, records - skipped) - secondsUntil(written, skipped);
    MB_per_s = ((records - 2 * skipped) * recordBytes) / 1e6 / seconds;
  };
  await ours.take(roundBytes, load, { onReady, onWritten });
  return { MB_per_s };
}

/** When this many records had been acknowledged. */
function secondsUntil({ timeline, seconds }: WriteResult, records: number): number {
  let remaining = records;
  const at = timeline.findIndex((interval) => (remaining -= interval.records) <= 0);
  const start = (at * intervalMs) / 1_000;
  const end = Math.min(seconds, start + intervalMs / 1_000);
  return end + ((end - start) * remaining) / (timeline[at]?.records ?? 1);
}

/** The peak memory of a new node under full load, while four consumers and a follower are frozen. */
async function measureStalled(context: BenchContext): Promise<Figures> {
  await using local = await startHighwater(context);
  await using ours = await openOwnClient(context, local, workerFlags);
  const { nodes } = local.processes;
  const connection = { protocol: 'grpc', options: local.connectOptions } as const;
  const readers = Array.from({ length: 4 }, () => new LoadGenerator(connection));
  let peak = 0;
  const sample = () => (peak = Math.max(peak, ...nodes.map(({ pid }) => rssAnonMegabytes(pid))));
  const sampling = setInterval(sample, 50);
  const onReady = async (topic: string): Promise<void> => {
    await Promise.all(readers.map((reader) => reader.connect()));
    const endless = { topic, tag: 1, count: Infinity, idleMs: Infinity };
    for (const reader of readers) reader.read(endless).catch(() => undefined);
    await sleep(1_000);
    for (const { pid } of readers) process.kill(pid, 'SIGSTOP');
    nodes.at(-1)?.pause();
  };
  const onWritten = (): void => {
    clearInterval(sampling);
    nodes.at(-1)?.resume();
  };
  try {
    // With a network, node 1 leads.
    const load = { network: 'local', partitions: 1, windowBytes: 64 * MiB } as const;
    await ours.take(context.isQuick ? 400e6 : 1e9, load, { onReady, onWritten });
    return { rss_MB: peak };
  } finally {
    onWritten();
    await Promise.all(readers.map((reader) => reader.close()));
  }
}

export const consumeBench: Bench = {
  purpose: "One group consumer's throughput against one producer's.",
  async measure(context) {
    const { run, directory, scale } = context;
    await using local = await startHighwater(context);
    await using ours = await openOwnClient(context, local, workerFlags);
    const onReady = () => warmMemory(directory, 3 * roundBytes * scale);
    const round = (partitions: number) => async () => {
      const request = { onReady, onWritten: finishWriteback, readsInGroup: true };
      const figures = await ours.take(roundBytes, { partitions }, request);
      const { read_MB_per_s: read = Number.NaN, MB_per_s: written = Number.NaN } = figures;
      return { ...figures, vs_produce: read / written };
    };
    const contenders = { partitions_1: round(1), partitions_6: round(6) };
    await run.warmUp(2, contenders);
    await run.measure(context.isQuick ? 3 : 7, contenders);
    return conditions;
  },
};

export const partitionsBench: Bench = {
  purpose: 'Throughput over many partitions, and the cost of 10,000 idle ones.',
  async measure(context) {
    const { run, directory, scale } = context;
    await run.measure(1, { idle_10000: () => measureIdle(context) });
    await using local = await startHighwater(context);
    await using ours = await openOwnClient(context, local, workerFlags);
    const round = (partitions: number) => async () => {
      // Creating the partitions takes too long to warm the pages just beforehand.
      await using held = await HeldMemory.take(directory, 3 * roundBytes * scale);
      const load = {
        partitions: Math.ceil(partitions * scale),
        isKeyed: true,
        windowBytes: 64 * MiB,
      };
      return await steadyRound(ours, load, () => held.releaseGradually());
    };
    const contenders = { partitions_10: round(10), partitions_1000: round(1_000) };
    await run.warmUp(1, contenders);
    await run.measure(context.isQuick ? 5 : 9, contenders);
    run.addRatio('partitions_1000', 'vs_10', 'MB_per_s', 'partitions_10');
    return conditions;
  },
};

/** The CPU and memory of the busiest node of a new cluster, whose partitions get no traffic. */
async function measureIdle(context: BenchContext): Promise<Figures> {
  await using local = await startHighwater(context);
  const { nodes } = local.processes;
  const client = await connect(local.connectOptions);
  for (let index = 0; index < 10; index++) {
    const [name, partitions] = [`idle-${index}`, Math.ceil(1_000 * context.scale)];
    await client.admin.createTopic({ name, partitions, replicationFactor: 3 });
    await until(
      () => client.admin.describeTopic(name),
      (topic) => topic.partitions.every(({ leader, isr }) => leader && isr.length === 3),
      `a leader and a full ISR for every partition of "${name}"`,
      120_000,
    );
  }
  await client.close();
  const windowMs = context.isQuick ? 10_000 : 60_000;
  // Until then, the nodes are still saving the new logs' metadata.
  await sleep(30_000 * context.scale);
  const before = nodes.map(({ pid }) => ({ pid, seconds: cpuSecondsOf(pid) }));
  await sleep(windowMs);
  const used = before.map(({ pid, seconds }) => cpuSecondsOf(pid) - seconds);
  return {
    cpu_percent: (100_000 * Math.max(...used)) / windowMs,
    rss_MB: Math.max(...nodes.map(({ pid }) => rssAnonMegabytes(pid))),
  };
}
