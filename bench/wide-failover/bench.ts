/** Measures send latency while a node that hosts 10,000 replicas fails and rejoins. */
import { setTimeout as sleep } from 'node:timers/promises';
import { runOpenLoop, sharedNow } from '../../client/cli/load/open-loop.ts';
import { fingerprintOf, RecordRing, type Tally } from '../../client/cli/load/records.ts';
import { median } from '../../client/cli/report/figures.ts';
import type { Client, Producer, ProducerRecord } from '../../client/index.ts';
import type { ProcessNode } from '../../test/support/process-cluster.ts';
import type { Bench, BenchContext } from '../harness/bench.ts';
import { type LoadTopic, recordShape } from '../load/load-client.ts';
import { createReplicatedTopic, LoadCluster } from '../load/load-cluster.ts';

const partitions = 10_000;
const valueBytes = 100;
const everyMs = 5;
/** Length of each phase. While down, the node misses a write on about one partition in seven. */
const phaseMs = 8_000;
const rejoinTimeoutMs = 120_000;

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
  purpose:
    'Slowest send while a node with 10,000 replicas is killed, paused or stopped, and then rejoins.',
  goals: [
    { key: 'failed_sends', goal: { atMost: 0 }, meaning: 'total over all trials' },
    {
      key: 'controller_elections',
      goal: { atMost: 0 },
      meaning: 'the failed node is never the active controller, so no election should occur',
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
  const topic = { topic: 'wide', partitions, valueBytes };
  await createReplicatedTopic(client, { name: topic.topic, partitions });
  const writer = new ScatteredWriter(client, topic);
  await writer.start();
  await sleep(phaseMs);
  const before = await client.admin.describeCluster();
  const node = cluster.node(((before.controller ?? 0) % cluster.nodes.length) + 1);
  await writer.takeSlowestMs();

  await fault.begin(node);
  await sleep(phaseMs);
  const slowest = await writer.takeSlowestMs();

  const backMs = performance.now();
  fault.end(node);
  await node.ready(rejoinTimeoutMs);
  const seconds = (performance.now() - backMs) / 1000;
  // A paused node is ready immediately, but needs time to rejoin the ISRs.
  await sleep(phaseMs);
  const backSlowest = await writer.takeSlowestMs();

  const after = await client.admin.describeCluster();
  await ours.verify(topic, await writer.stop());
  for (const member of cluster.nodes) await member.kill('SIGKILL'); // A clean shutdown would flush every log.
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
  producer: `one, in the benchmark process: ${valueBytes} B every ${everyMs} ms to a random partition, acks=all`,
  figures:
    'medians over trials: slowest send during the outage, slowest send during the rejoin, and time until /readyz',
  checked: 'every replica is read back and its record count and checksum are verified',
};

/** Writes once to every partition, then to a random partition at a fixed interval. */
class ScatteredWriter {
  failed = 0;
  readonly #ring: RecordRing;
  readonly #producer: Producer;
  readonly #stopped = new AbortController();
  readonly #sent = { records: 0, sum: 0 };
  /** Latencies of the sends since the last `takeSlowestMs` call. */
  readonly #times: Promise<number>[] = [];

  constructor(client: Client, { topic }: LoadTopic) {
    this.#ring = new RecordRing(topic, recordShape(valueBytes));
    this.#producer = client.producer();
  }

  async start(): Promise<void> {
    const all = Array.from({ length: partitions }, (_, partition) => this.#next(partition));
    await this.#producer.sendBatch(all);
    void runOpenLoop({
      count: Number.POSITIVE_INFINITY,
      recordsPerSecond: 1_000 / everyMs,
      startMs: sharedNow(),
      signal: this.#stopped.signal,
      send: (dueTimes) => this.#times.push(...dueTimes.map((dueMs) => this.#timeOfSend(dueMs))),
    });
  }

  /** Waits for the sends made since the last call and returns the highest latency. */
  async takeSlowestMs(): Promise<number> {
    return Math.max(0, ...(await Promise.all(this.#times.splice(0))));
  }

  /** Stops writing and returns the tally of all records sent. */
  async stop(): Promise<Tally> {
    this.#stopped.abort();
    await this.#producer.close();
    return this.#sent;
  }

  async #timeOfSend(dueMs: number): Promise<number> {
    const record = this.#next(Math.floor(Math.random() * partitions));
    await this.#producer.send(record).catch(() => this.failed++);
    return sharedNow() - dueMs;
  }

  #next(partition: number): ProducerRecord {
    const record = this.#ring.next();
    this.#sent.records++;
    this.#sent.sum += fingerprintOf(record.value);
    return { ...record, partition };
  }
}
