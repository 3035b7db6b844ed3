/** Measures how fast a released lock reaches the next waiter, and what held locks cost a node. */
import { setTimeout as sleep } from 'node:timers/promises';
import { median, percentile } from '../../client/cli/report/figures.ts';
import { type Client, connect, type Lock } from '../../client/index.ts';
import { forEachConcurrent } from '../../proto/runtime/concurrency.ts';
import { ProcessCluster } from '../../test/support/process-cluster.ts';
import type { Bench, BenchContext, BenchOutcome } from '../harness/bench.ts';
import { cpuSecondsOf } from '../harness/machine.ts';

const heldCount = 10_000;

export const locksBench: Bench = {
  name: 'locks',
  purpose: 'Lock handover latency, and the CPU cost of held locks.',
  goals: [
    {
      key: 'handover_p50_ms',
      goal: { atMost: 20 },
      meaning: 'from release() until the waiter on another client has the lock',
    },
    {
      key: 'held_cpu_percent',
      goal: { atMost: 10 },
      meaning: 'busiest node with 10,000 held locks, including its idle load',
    },
    { key: 'lost', goal: { atMost: 0 }, meaning: 'held locks that were lost' },
  ],
  run: measure,
};

async function measure(context: BenchContext): Promise<BenchOutcome> {
  const cluster = await ProcessCluster.start({
    nodes: 3,
    directory: await context.freshDirectory('locks'),
  });
  const clients: Client[] = [];
  try {
    const open = async (): Promise<Client> => {
      const client = await connect({ brokers: cluster.brokers });
      clients.push(client);
      return client;
    };
    const handoversMs = await measureHandovers(
      await open(),
      await open(),
      context.isQuick ? 200 : 1_000,
    );
    const windowMs = context.isQuick ? 10_000 : 30_000;
    const idle = await busiestCpuPercent(cluster, windowMs / 2);
    const locks: Lock[] = [];
    while (locks.length < heldCount) {
      const client = await open();
      const names = Array.from({ length: 500 }, (_, index) => `lock-${locks.length + index}`);
      await forEachConcurrent(names, 100, async (name) => void locks.push(await client.lock(name)));
    }
    const held = await busiestCpuPercent(cluster, windowMs);
    return {
      samples: { handover_ms: handoversMs },
      parity: { nodes: 3, holders: '20 clients with 500 locks each', ttl_ms: 10_000 },
      figures: {
        handover_p50_ms: median(handoversMs),
        handover_p99_ms: percentile(handoversMs, 99),
        idle_cpu_percent: idle,
        held_cpu_percent: held,
        lost: locks.filter(({ isHeld }) => !isHeld).length,
      },
    };
  } finally {
    await Promise.all(clients.map((client) => client.close()));
    await cluster.stop();
  }
}

async function measureHandovers(first: Client, second: Client, rounds: number): Promise<number[]> {
  const samplesMs: number[] = [];
  let lock = await first.lock('contended');
  for (let round = 0; round < rounds; round++) {
    const next = (round % 2 === 0 ? second : first).lock('contended');
    while ((await first.locks.describe('contended')).waiters.length === 0) await sleep(1);
    const startMs = performance.now();
    void lock.release();
    lock = await next;
    samplesMs.push(performance.now() - startMs);
  }
  await lock.release();
  return samplesMs;
}

async function busiestCpuPercent({ nodes }: ProcessCluster, windowMs: number): Promise<number> {
  const before = nodes.map(({ pid }) => ({ pid, seconds: cpuSecondsOf(pid) }));
  await sleep(windowMs);
  const used = before.map(({ pid, seconds }) => cpuSecondsOf(pid) - seconds);
  return (100 * Math.max(...used)) / (windowMs / 1_000);
}
