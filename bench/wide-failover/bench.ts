/** What the loss and the return of a node cost those who write, where it holds 10,000 replicas. */
import { setTimeout as sleep } from 'node:timers/promises';
import type { ProcessNode } from '../../test/support/process-cluster.ts';
import type { Bench, BenchContext } from '../harness/bench.ts';
import { median } from '../harness/statistics.ts';
import { LoadCluster } from '../load/load-cluster.ts';
import { createWholeTopic } from '../load/whole-topic.ts';
import { everyMs, ScatteredWriter } from './scattered-writer.ts';

const partitions = 10_000;
const valueBytes = 100;
/** Before the fault, and with the node away: it misses a write in one partition of seven. */
const calmMs = 8_000;
const backWithinMs = 120_000;

interface Fault {
  begin(node: ProcessNode): unknown;
  end(node: ProcessNode): void;
}

const faults: Readonly<Record<string, Fault>> = {
  kill: { begin: (node) => node.kill('SIGKILL'), end: (node) => node.start() },
  pause: { begin: (node) => node.pause(), end: (node) => node.resume() },
  stop: { begin: (node) => node.kill('SIGTERM'), end: (node) => node.start() },
};

export const wideFailoverBench: Bench = {
  name: 'wide-failover',
  purpose: 'The slowest send when a node with 10,000 replicas dies, hangs, stops and comes back.',
  goals: [
    { key: 'failed_sends', goal: { atMost: 0 }, meaning: 'in all trials' },
    {
      key: 'controller_elections',
      goal: { atMost: 0 },
      meaning: 'the active controller is never the node that goes, and so has to stay',
    },
  ],
  async run(context) {
    const samples: Record<string, number[]> = {};
    const totals = { failed_sends: 0, controller_elections: 0 };
    for (let round = 0; round < (context.isQuick ? 1 : 5); round++) {
      for (const [name, fault] of Object.entries(faults)) {
        const { failed, elections, ...times } = await trial(context, `${name}-${round}`, fault);
        totals.failed_sends += failed;
        totals.controller_elections += elections;
        for (const [key, value] of Object.entries(times))
          (samples[`${name}_${key}`] ??= []).push(value);
        context.progress(
          `${name}: ${times.slowest_ms.toFixed(0)} ms, back: ${times.back_slowest_ms.toFixed(0)} ms`,
        );
      }
    }
    const medians = Object.entries(samples).map(([key, values]) => [key, median(values)] as const);
    return { figures: { ...totals, ...Object.fromEntries(medians) }, samples, parity };
  },
};

async function trial(context: BenchContext, name: string, fault: Fault) {
  await using ours = await LoadCluster.start(await context.freshDirectory(name), context.invalid);
  const { cluster, client } = ours;
  const topic = { brokers: cluster.brokers, topic: 'wide', valueBytes };
  await createWholeTopic(client, { name: topic.topic, partitions });
  const writer = new ScatteredWriter(client, topic, partitions);
  await writer.start();
  await sleep(calmMs);
  const before = await client.admin.describeCluster();
  const node = cluster.node(((before.controller ?? 0) % cluster.nodes.length) + 1);
  await writer.takeSlowestMs();

  await fault.begin(node);
  await sleep(calmMs);
  const slowest = await writer.takeSlowestMs();

  const backMs = performance.now();
  fault.end(node);
  await node.ready(backWithinMs);
  const seconds = (performance.now() - backMs) / 1000;
  // A node that only stood still is ready at once, and joins the in-sync sets behind that.
  await sleep(calmMs);
  const backSlowest = await writer.takeSlowestMs();

  const after = await client.admin.describeCluster();
  await ours.verify(topic, await writer.stop());
  for (const one of cluster.nodes) await one.kill('SIGKILL'); // An orderly stop would flush every log.
  return {
    failed: writer.failed,
    elections: after.term - before.term,
    slowest_ms: slowest,
    back_slowest_ms: backSlowest,
    ready_s: seconds,
  };
}

const parity = {
  nodes:
    '3 processes, each broker and controller, settings at their defaults; fresh for each trial',
  topic: `${partitions} partitions, 3 replicas, flush=ack, each written just before`,
  producer: `one, in the process of the bench: ${valueBytes} B every ${everyMs} ms to any partition, acks all`,
  figures:
    'medians of the trials: the slowest send while the node goes and while it comes back, and until /readyz',
  checked: 'every record of every replica read again, counted, its checksum summed',
};
