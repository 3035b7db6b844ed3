/** The benchmarks behind the floors for throughput and memory. All use three nodes and `acks=all`. */
import { setTimeout as sleep } from 'node:timers/promises';
import { until } from '../../broker/testing/cluster-view.ts';
import type { LocalCluster } from '../../broker/tools/bench/local-cluster.ts';
import type { Figures, Scenario } from '../../broker/tools/bench/result.ts';
import { LoadGenerator } from '../../client/cli/load/generator.ts';
import { connect } from '../../client/index.ts';
import { type Bench, type BenchContext, startHighwater } from '../bench.ts';
import { cpuSecondsOf, rssAnonMegabytes } from '../harness/machine.ts';
import { type OwnClient, openOwnClient } from '../harness/own-client.ts';
import { finishWriteback, HeldMemory, warmMemory } from '../harness/page-cache.ts';
import { workerFlags } from '../harness/worker.ts';
import { BarePipeline } from '../pipeline/bare-pipeline.ts';

const MiB = 1024 * 1024;
const batchBytes = 512 * 1024;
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
    // A batch of one large record leaves out nearly all of the client's cost.
    const load = { recordBytes: batchBytes - 100, partitions: 1, windowBytes: 64 * MiB };
    await compareWithBare(context, ours, {
      all_os_512K: { ...load, flush: 'os' },
      all_ack_512K: { ...load, flush: 'ack' },
    });
    await context.run.measure(1, { stalled: () => measureStalled(context, local, ours) });
    return bareConditions;
  },
};

export const produceBench: Bench = {
  purpose: "One producer's throughput against a pipeline with no broker logic.",
  async measure(context) {
    await using local = await startHighwater(context);
    await using ours = await openOwnClient(context, local, workerFlags);
    await compareWithBare(context, ours, {
      batch_1KB: { partitions: 1, batchBytes: MiB, flush: 'os' },
    });
    return bareConditions;
  },
};

async function compareWithBare(
  { run, directory, scale, isQuick }: BenchContext,
  ours: OwnClient,
  loads: Readonly<Record<string, Partial<Scenario> & Pick<Scenario, 'flush'>>>,
): Promise<void> {
  await using bare = await BarePipeline.start(directory);
  const onReady = () => warmMemory(directory, 3 * roundBytes * scale);
  const runBare = (flush: Scenario['flush'], bytes: number) =>
    bare.run({ flush, batchBytes: bytes, count: Math.floor((roundBytes * scale) / bytes) });
  await run.warmUp(2, { bare: () => runBare('os', 16 * 1024) });
  for (const [name, load] of Object.entries(loads)) {
    const contenders = {
      [name]: () => ours.take(roundBytes, load, { onReady }),
      [`${name}_bare`]: () => runBare(load.flush, batchBytes),
    };
    await run.warmUp(3, contenders);
    await run.measure(isQuick ? 3 : 11, contenders);
    run.addRatio(name, 'vs_bare', 'MB_per_s', `${name}_bare`);
  }
}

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
