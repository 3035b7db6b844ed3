/** The benchmarks behind the floors for throughput and memory. All use three nodes and `acks=all`. */
import { setTimeout as sleep } from 'node:timers/promises';
import { until, waitForLeader } from '../../broker/testing/cluster-view.ts';
import type { LocalCluster } from '../../broker/tools/bench/local-cluster.ts';
import type { Figures } from '../../broker/tools/bench/result.ts';
import { LoadGenerator } from '../../client/cli/load/generator.ts';
import { type Client, connect } from '../../client/index.ts';
import type { TopicId } from '../../proto/model/ids.ts';
import { type Bench, type BenchContext, startHighwater } from '../bench.ts';
import { cpuSecondsOf, rssAnonMegabytes } from '../harness/machine.ts';
import { type OwnClient, openOwnClient } from '../harness/own-client.ts';
import { finishWriteback, HeldMemory, leavingNoFiles, warmMemory } from '../harness/page-cache.ts';
import { workerFlags } from '../harness/worker.ts';
import { BarePipeline, type PipelineRound } from '../pipeline/bare-pipeline.ts';

const MiB = 1024 * 1024;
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
  purpose: 'Replication against a pipeline with no broker logic, and memory while readers stall.',
  async measure(context) {
    await using local = await startHighwater(context);
    await using ours = await openOwnClient(context, local, workerFlags);
    await using bare = await BarePipeline.start(context.directory);
    const sides = { local, client: ours.client, bare };
    const contenders = (name: string, round: PipelineRound) => ({
      [name]: () => writeReadyMade(sides, round),
      [`${name}_bare`]: () => bare.run(round),
    });
    await context.run.warmUp(3, contenders('small', roundOf(context, 'os', warmUpBatchBytes)));
    for (const flush of ['os', 'ack'] as const) {
      const name = `all_${flush}_512K`;
      await context.run.measure(
        context.isQuick ? 5 : 11,
        contenders(name, roundOf(context, flush)),
      );
      context.run.addRatio(name, 'vs_bare', 'MB_per_s', `${name}_bare`);
    }
    await context.run.measure(1, { stalled: () => measureStalled(context, local, ours) });
    return bareConditions;
  },
};

function roundOf(
  { scale }: BenchContext,
  flush: PipelineRound['flush'],
  batchBytes = 512 * 1024,
): PipelineRound {
  return { flush, batchBytes, count: Math.floor((roundBytes * scale) / batchBytes) };
}

/** Points the bare pipeline's producer at Highwater, so that only the servers differ. */
function writeReadyMade(
  { local, client, bare }: { local: LocalCluster; client: Client; bare: BarePipeline },
  { flush, batchBytes, count }: PipelineRound,
): Promise<Figures> {
  const { processes } = local;
  const topic = 'ready-made';
  return leavingNoFiles(processes.nodes, async () => {
    const spec = { name: topic, partitions: 1, replicationFactor: 3, config: { flush } };
    const { topicId } = await client.admin.createTopic(spec);
    // The bare producer cannot retry, so another one waits until the leader takes writes.
    await using producer = client.producer();
    await producer.send({ topic, value: '' });
    const { grpc: address } = processes.node(
      await waitForLeader(client, { topic, partition: 0 }, 3),
    );
    const request = { address, topicId: topicId as TopicId, batchBytes, count };
    const figures = await bare.send(request, processes.nodes);
    for (const { id } of processes.nodes) {
      let found = -1;
      const reader = client.reader({ topic, follow: false, level: 'any', readFrom: id });
      for await (const _ of reader) found++;
      if (found !== count) throw new Error(`node ${id} has ${found} of ${count} batches`);
    }
    await client.admin.deleteTopic(topic);
    return figures;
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
    const load = { partitions: 1, batchBytes: MiB, flush: 'os' } as const;
    const contenders = {
      batch_1KB: () => ours.take(roundBytes, load, { onReady }),
      batch_1KB_bare: () => bare.run(roundOf(context, 'os')),
    };
    await run.warmUp(1, { bare: () => bare.run(roundOf(context, 'os', warmUpBatchBytes)) });
    await run.warmUp(3, contenders);
    await run.measure(context.isQuick ? 3 : 11, contenders);
    run.addRatio('batch_1KB', 'vs_bare', 'MB_per_s', 'batch_1KB_bare');
    return bareConditions;
  },
};

/** The peak memory of a node under full load, while four consumers and a follower are frozen. */
async function measureStalled(
  context: BenchContext,
  local: LocalCluster,
  ours: OwnClient,
): Promise<Figures> {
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
      return await ours.take(roundBytes, load, { onReady: () => held.releaseGradually() });
    };
    const contenders = { partitions_10: round(10), partitions_1000: round(1_000) };
    await run.warmUp(1, contenders);
    await run.measure(context.isQuick ? 3 : 9, contenders);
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
  await sleep(windowMs / 2);
  const before = nodes.map(({ pid }) => ({ pid, seconds: cpuSecondsOf(pid) }));
  await sleep(windowMs);
  const used = before.map(({ pid, seconds }) => cpuSecondsOf(pid) - seconds);
  return {
    cpu_percent: (100_000 * Math.max(...used)) / windowMs,
    rss_MB: Math.max(...nodes.map(({ pid }) => rssAnonMegabytes(pid))),
  };
}
