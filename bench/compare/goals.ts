/** The goals of the comparison, and the likely causes when they are missed. */

import type { Goal } from '../harness/bench.ts';

/** Shown in the help text and in every form of the report. */
export const warmUpWarning =
  'The rounds are too short to warm up Kafka’s JVM, so the ratios overstate Highwater.';

function atLeast(key: string, value: number, meaning: string): Goal {
  return { key, goal: { atLeast: value }, meaning };
}

function atMost(key: string, value: number, meaning: string): Goal {
  return { key, goal: { atMost: value }, meaning };
}

/** Targets for one producer with acks=all and replication factor 3. */
export const goals: readonly Goal[] = [
  atLeast(
    'os_1KB_vs_kafka_best',
    1.8,
    'throughput ratio, no fsync, best configuration of each system',
  ),
  atLeast(
    'os_1KB_vs_kafka_default',
    4,
    'throughput ratio, one send per record, client defaults, Kafka’s Java producer',
  ),
  atLeast(
    'os_100B_vs_kafka_best',
    2,
    'throughput ratio, no fsync, best configuration of each system',
  ),
  atLeast('ack_1KB_vs_kafka_best', 2.5, 'throughput ratio, fsync on all replicas before the ack'),
  atLeast('single_1KB_vs_kafka_node', 10, 'throughput ratio, one send per record, Node clients'),
  atLeast(
    'single_1KB_vs_nats',
    5,
    'throughput ratio, one send per record, Node clients, NATS with 3 replicas',
  ),
  atLeast('consume_1KB_vs_kafka', 1, 'throughput relative to Kafka’s ConsumerPerformance'),
  atMost(
    'p99_half_load_vs_kafka',
    1,
    'p99 latency ratio, open loop at half the slower system’s peak rate',
  ),
  atLeast('kill_gap_kafka_over_ours', 20, 'longest ack gap after SIGKILL, both at defaults'),
  atMost('rss_vs_kafka', 0.25, 'memory ratio per node after load, Kafka at -Xmx1G'),
];

const cpuBound =
  'the client and nodes saturate the same cores, so the ratio follows CPU seconds per GB; Highwater nodes use about twice the CPU of the bare pipeline, on per-batch stream messages and promises';

const reasons: Readonly<Record<string, string>> = {
  os_1KB_vs_kafka_best: cpuBound,
  os_100B_vs_kafka_best: `${cpuBound}; at 100 B the client encodes ten times as many records and uses a third of the CPU`,
  os_1KB_vs_kafka_default: cpuBound,
  ack_1KB_vs_kafka_best: `when fdatasync takes well under 1 ms, flushing every 250 kB costs Kafka little and group commit gains little; beyond that, ${cpuBound}`,
  single_1KB_vs_kafka_node: cpuBound,
  single_1KB_vs_nats: cpuBound,
  consume_1KB_vs_kafka:
    'the consumer spends about 20% of its time in garbage collection, 14% concatenating message chunks in the gRPC library and 10% on checksums',
  p99_half_load_vs_kafka:
    'each record waits for the slowest of four processes that share the cores, so GC pauses and event-loop delays add up',
  kill_gap_kafka_over_ours:
    'failover must detect the closed connection, flush two rounds of election state and notify the client; on a busy machine each step waits for a core',
  rss_vs_kafka:
    'a loaded node uses about 50 MB of code and 130 to 190 MB of heap and buffers, while a short run does not fill the JVM’s 1 GB heap',
};

/** Returns the likely cause of a missed goal, based on earlier profiling. */
export function explainMiss(key: string): string {
  return reasons[key] ?? 'cause unknown';
}
