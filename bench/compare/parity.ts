import type { Parity } from '../harness/bench.ts';
import { pageCacheNote } from '../harness/page-cache.ts';
import { kafkaVersion, natsVersion } from '../peers/locations.ts';
import { matchedKafkaNodes, matchedKafkaProducer } from './failover.ts';
import { warmUpWarning } from './goals.ts';
import type { Plan } from './plan.ts';
import type { Row } from './rows.ts';

/** Describes the test conditions and limitations for the report. */
export function describeConditions(plan: Plan, rows: readonly Row[]): Parity {
  return {
    warning: warmUpWarning,
    page_cache: pageCacheNote,
    systems: `Highwater from this checkout; Apache Kafka ${kafkaVersion} (KRaft) with the heap (-Xmx1G -Xms1G) and JVM flags of its start scripts; NATS ${natsVersion} with JetStream`,
    clusters: 'three nodes each, every node a process with all roles; all clusters up at once',
    replication: 'three replicas, acks=all, min.insync.replicas 2; NATS R3 waits for a majority',
    flush: 'os: page cache; ack: fdatasync on every replica first (Kafka: flush.messages=1)',
    rows: rows.map(({ name, load }) => `${name}: ${load}`),
    clients:
      'one producer process that stays up over all rounds; Kafka: ProducerPerformance (Java) and @platformatic/kafka (Node)',
    tuned:
      'Highwater: sendBatch calls of 1 MiB, 16 MiB in flight; Kafka Java: batch.size 262144, linger.ms 10, buffer.memory 64 MiB; Kafka Node: 250 kB, 5 in flight',
    workloads: listWorkloads(plan).map(workloadText),
    half_load:
      'open loop, timed from the scheduled send; Highwater uses send(); Kafka uses its Java client with the better of linger.ms 5 (default) and 0',
    failover:
      '100 small records/s, acks=all, one partition; Kafka: VerifiableProducer with default retries and idempotence; NATS: client connected to a surviving server',
    failover_matched: `Highwater: defaults; Kafka: ${[...matchedKafkaNodes, ...matchedKafkaProducer].join(', ')}; NATS has no setting for its election timeout`,
    failover_order:
      'sequential, except that the other trials run while Kafka’s producer waits on a stopped leader',
    rounds: `${plan.rounds} interleaved rounds of about ${plan.roundSeconds} s on new topics; up to ${plan.maxWarmUpRounds.first} warm-up rounds per contestant before the first row`,
    checked:
      'Highwater: record count and checksum on every replica; Kafka and NATS: committed record count only',
    limits: [
      'clients and nodes share one machine, so a cheaper client leaves more CPU for its brokers',
      'all nodes share one disk and use the loopback network',
      'rounds are seconds, not hours: no retention, no compaction, no cold reads, few segments',
      'idle systems keep running and use memory and a few percent of a core',
      `with ${plan.rounds} rounds, differences below 20% may be noise`,
      'Kafka and NATS use the fastest settings found here; an expert may find better ones',
    ],
  };
}

/**
 * The OpenMessaging Benchmark (OMB) workload that a row corresponds to, with OMB's parameter names
 * and a note on how it was scaled down to one machine.
 */
interface Workload {
  readonly row: string;
  readonly name: string;
  readonly parameters: Readonly<Record<string, string | number | boolean>>;
  readonly scaled: string;
}

const topic = { topics: 1, producersPerTopic: 1, useRandomizedPayloads: true, randomBytesRatio: 1 };
const maxRate = { ...topic, producerRate: 10_000_000 };

function listWorkloads(plan: Plan): readonly Workload[] {
  const { rounds, roundSeconds, halfLoadSeconds, consumeRecords } = plan;
  const saturation = `unthrottled; ${rounds} rounds of about ${roundSeconds} s instead of 5 minutes; the consumer is measured separately`;
  const max = (row: string, size: '1kb' | '100b', partitions: string, what = ''): Workload => ({
    row,
    name: `max-rate-1-topic-1-partition-1p-1c-${size}`,
    parameters: {
      ...maxRate,
      partitionsPerTopic: partitions,
      messageSize: size === '1kb' ? 1024 : 100,
    },
    scaled: `${what}${saturation}`,
  });
  const six = 'also with 6 partitions (OpenMessaging uses 10); ';
  return [
    max('os_1KB', '1kb', '1 and 6', six),
    max('os_100B', '100b', '1 and 6', six),
    max('ack_1KB', '1kb', '1 and 6', `${six}flushed on all replicas; `),
    max('default', '1kb', '1', 'clients at their defaults; '),
    max('single', '1kb', '1', 'a promise for each record; '),
    {
      row: 'consume',
      name: 'backlog-1-topic-1-partition-1kb',
      parameters: {
        ...topic,
        partitionsPerTopic: 1,
        messageSize: 1024,
        subscriptionsPerTopic: 1,
        consumerPerSubscription: 1,
        consumerBacklogSizeGB: (consumeRecords * 1024) / 1e9,
      },
      scaled: 'OpenMessaging uses a 100 GB backlog; here nothing is produced during the read',
    },
    {
      row: 'half load',
      name: '1-topic-1-partition-1kb',
      parameters: { ...topic, partitionsPerTopic: 1, messageSize: 1024, producerRate: 'half' },
      scaled: `OpenMessaging uses 50,000 records/s for 15 minutes; here ${rounds} rounds of ${halfLoadSeconds} s, each after a warm-up a third as long, with no consumer`,
    },
  ];
}

function workloadText({ row, name, parameters, scaled }: Workload): string {
  const facts = Object.entries(parameters).map(([key, value]) => `${key} ${value}`);
  return `${row}: ${name} (${facts.join(', ')}); ${scaled}`;
}
