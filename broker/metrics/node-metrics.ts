/** Defines a node's metrics. Values are read at scrape time and cost nothing in between. */

import type { BackupStatus } from '../../proto/generated/highwater/v1/admin.ts';
import {
  isColocated,
  isUnderReplicated,
  partitionMinIsr,
} from '../../proto/metadata/eligibility.ts';
import { type MetadataImage, partitionsOn } from '../../proto/metadata/image.ts';
import { rackSpread } from '../../proto/metadata/racks.ts';
import { degradationCauses } from '../../proto/model/cluster/degradation.ts';
import type { NodeId } from '../../proto/model/ids.ts';
import { limitRatio } from '../../proto/model/limits/limit-usage.ts';
import { usageByTopic } from '../api/admin/log-usage.ts';
import type { TopicTraffic, TrafficStats } from '../api/traffic.ts';
import type { MaintenanceCounts } from '../replication/log-maintenance.ts';
import { addClientMetrics } from './client-metrics.ts';
import { addCompactionMetrics } from './compaction-metrics.ts';
import { addGroupMetrics, type LagPeers } from './group-metrics.ts';
import type { NodeView } from './node-view.ts';
import { addProcessMetrics } from './process-metrics.ts';
import { addQueueMetrics } from './queue-metrics.ts';
import { type HistogramData, MetricsRegistry, type Sample } from './registry.ts';
import { addReplicationMetrics, keepLargest } from './replication-metrics.ts';
import { addStateMetrics } from './state-metrics.ts';
import { addTieringMetrics } from './tiering-metrics.ts';
import { addTransactionMetrics } from './transaction-metrics.ts';

const maxTopicSeries = 1_000;

/** The help texts are also the source of the generated metrics reference. */
export function nodeMetrics(node: NodeView, peers?: LagPeers): MetricsRegistry {
  const registry = new MetricsRegistry();
  registry.gauge('highwater_ready', '1 if the node is ready to serve, else 0.', () =>
    Number(node.isReady()),
  );
  addQuorumGauges(registry, node);
  registry.gauge(
    'highwater_peer_round_trip_seconds',
    "The network's round trip to each connected node: the shortest of the last few seconds.",
    () =>
      node.roundTrips().map(({ peer, roundTripMs }) => [{ peer: `${peer}` }, roundTripMs / 1_000]),
  );
  addRepairGauge(registry, node);
  registry.gauge(
    'highwater_certificate_expiry_timestamp_seconds',
    "Earliest expiry in the node's certificate chain, as a Unix timestamp. Absent without TLS.",
    () => {
      const expiresMs = node.certificateExpiresMs();
      return expiresMs === undefined ? [] : [[{}, expiresMs / 1_000]];
    },
  );
  addTrafficMetrics(registry, node.traffic);
  addPartitionGauges(registry, node);
  registry.gauge(
    'highwater_partitions_semi_sync_degraded',
    'Partitions led by this node where acks=semi-sync currently falls back to acks=leader.',
    () => [...node.replicas()].filter((replica) => replica.status.isFallingBack).length,
  );
  addReplicationMetrics(registry, node);
  addDiskGauges(registry, node);
  addDegradationMetrics(registry, node);
  addCompactionMetrics(registry, node);
  addScrubCounters(registry, node);
  registry.gauge(
    'highwater_replicas_halted',
    'Replicas on this broker that have stopped, because following their leader would remove committed records.',
    () => node.storage()?.maintenance.haltedReplicas().length ?? 0,
  );
  registry.gauge(
    'highwater_logs_quarantined',
    'Logs in the quarantine folder of this broker, which stay there until an operator deletes them.',
    () => node.storage()?.logs.quarantined ?? 0,
  );
  addBackupGauges(registry, node);
  registry.gauge(
    'highwater_coordinators_failed',
    'Partitions of an internal topic that this broker leads but cannot load, by topic. Their groups, transactions, queues or locks are unavailable.',
    () => node.coordinators().map((each) => [{ topic: each.topicName }, each.failures().length]),
  );
  addTopicMetrics(registry, node);
  addGroupMetrics(registry, node, peers);
  addAuditCounters(registry, node);
  addQuotaCounters(registry, node);
  addClientMetrics(registry, node);
  addTieringMetrics(registry, node);
  addTransactionMetrics(registry, node);
  addQueueMetrics(registry, node);
  addStateMetrics(registry, node);
  addLimitGauge(registry, node);
  addLockMetrics(registry, node);
  addProcessMetrics(registry);
  return registry;
}

function addLimitGauge(registry: MetricsRegistry, node: NodeView): void {
  registry.gauge(
    'highwater_limit_used_ratio',
    'The use of each limit, from 0 to 1, by scope: the cluster, this node, or the principal or queue that is closest to it.',
    () => {
      const fullest = new Map<string, Sample>();
      for (const entry of node.limitUsage()) {
        const { limit, scope } = entry;
        const key = `${limit} ${scope}`;
        fullest.set(key, [
          { limit, scope },
          Math.max(limitRatio(entry), fullest.get(key)?.[1] ?? 0),
        ]);
      }
      return fullest.values();
    },
  );
}

/** These are absent on a node without a bucket. */
function addBackupGauges(registry: MetricsRegistry, node: NodeView): void {
  const gauge = (
    name: string,
    help: string,
    read: (status: BackupStatus) => number | undefined,
  ): void =>
    registry.gauge(name, help, () => {
      const status = node.backupStatus();
      return (status && read(status)) ?? [];
    });
  gauge(
    'highwater_backup_age_seconds',
    "Age of the cluster's newest recovery point, as this broker last saw it. Absent until there is one.",
    ({ ageMs }) => ageMs && ageMs / 1_000,
  );
  gauge(
    'highwater_backup_failing',
    '1 if the next recovery point is long overdue, or cannot be made without an operator, else 0.',
    ({ isFailing }) => Number(isFailing),
  );
  gauge(
    'highwater_backup_erasure_delayed',
    '1 if a held recovery point keeps deleted records in the bucket beyond backup-retention-ms, else 0.',
    ({ delaysErasure }) => Number(delaysErasure),
  );
}

function addAuditCounters(registry: MetricsRegistry, node: NodeView): void {
  const samples = (key: 'total' | 'dropped') => () =>
    Array.from(node.auditCounts, ([kind, counts]) => [{ kind }, counts[key]] as const);
  registry.counter(
    'highwater_audit_events_total',
    'Logins, denials and administrative changes, by kind.',
    samples('total'),
  );
  registry.counter(
    'highwater_audit_events_dropped_total',
    'Audit events that were not logged because of the rate limit, by kind.',
    samples('dropped'),
  );
}

function addQuotaCounters(registry: MetricsRegistry, { traffic: { quotas } }: NodeView): void {
  registry.counter(
    'highwater_quota_delay_seconds_total',
    'Time that requests and streams have waited for a rate quota, by kind.',
    () => Object.entries(quotas.delayedMs).map(([kind, ms]) => [{ kind }, ms / 1_000] as const),
  );
  registry.counter(
    'highwater_quota_connection_refusals_total',
    'Logins and calls that were refused because of a connection quota.',
    () => quotas.refusals,
  );
}

function addQuorumGauges(registry: MetricsRegistry, node: NodeView): void {
  registry.gauge(
    'highwater_active_controller',
    '1 if this node is the active controller, else 0.',
    () => Number(node.isActiveController()),
  );
  registry.gauge(
    'highwater_controller_quorum_reachable',
    '1 if this node is in contact with a majority of the controllers, else 0. While 0, the partition gauges are stale.',
    () => Number(node.isInTouch()),
  );
  registry.gauge(
    'highwater_metadata_forked',
    "1 if this node's controller has halted because the metadata has forked, else 0.",
    () => Number(node.cluster().fork !== undefined),
  );
  registry.gauge(
    'highwater_voters_unresponsive',
    'Voters that have not responded for 5 s, for example because they are down or lost their storage. Reported by the active controller.',
    () => node.unresponsiveVoters(5_000),
  );
}

function addRepairGauge(registry: MetricsRegistry, node: NodeView): void {
  registry.gauge(
    'highwater_repair_replicas',
    'Replicas on brokers that are fenced or keep restarting, by the state of their automatic repair: waiting, rebuilding or blocked. Reported by the active controller.',
    () => {
      const counts = new Map(['waiting', 'rebuilding', 'blocked'].map((state) => [state, 0]));
      for (const { state, replicas } of node.repairs())
        counts.set(state, (counts.get(state) ?? 0) + replicas);
      return [...counts].map(([state, replicas]) => [{ state }, replicas]);
    },
  );
}

/** A node without logs reports no free-space sample, since 0 would trigger an alert. */
function addDiskGauges(registry: MetricsRegistry, node: NodeView): void {
  registry.gauge('highwater_disk_free_bytes', 'Free space on the log disk.', () => {
    const space = node.storage()?.logs.space;
    return space === undefined ? [] : [[{}, space.freeBytes]];
  });
  registry.gauge('highwater_disk_total_bytes', 'Size of the log disk.', () => {
    const space = node.storage()?.logs.space;
    return space === undefined ? [] : [[{}, space.totalBytes]];
  });
  registry.gauge(
    'highwater_disk_full',
    '1 if writes are rejected because the disk is full or would drop below disk-reserve-bytes, else 0.',
    () => Number(node.storage()?.logs.space.isOutOfSpace ?? false),
  );
  registry.counter(
    'highwater_log_file_waits_total',
    "Reads and writes that waited for another log's file to close. If it keeps growing, raise the limit on file descriptors.",
    () => node.storage()?.logs.fileWaits ?? 0,
  );
}

function addDegradationMetrics(registry: MetricsRegistry, node: NodeView): void {
  registry.histogram(
    'highwater_flush_duration_seconds',
    'Latency of completed log flushes.',
    () => {
      const histogram = node.storage()?.logs.flushLatency.histogram;
      return histogram === undefined ? [] : [[{}, inSeconds(histogram)]];
    },
  );
  registry.gauge(
    'highwater_flush_current_seconds',
    'Latency of the last log flush, or the age of one in flight if that is greater. 0 on an idle disk.',
    () => (node.storage()?.logs.flushLatency.currentMs ?? 0) / 1_000,
  );
  registry.gauge(
    'highwater_broker_degraded',
    '1 while the cluster routes around this broker, probation included, by cause: full-disk, slow-disk, restarting or flapping.',
    () => {
      const current = node.image()?.brokers.get(node.nodeId)?.degradation?.cause;
      return degradationCauses.map((cause) => [{ cause }, Number(cause === current)]);
    },
  );
}

function addScrubCounters(registry: MetricsRegistry, node: NodeView): void {
  const rows: readonly (readonly [name: string, help: string, key: keyof MaintenanceCounts])[] = [
    ['scrubbed_bytes', 'Bytes re-read by the scrubber to detect corruption.', 'scrubbedBytes'],
    ['corrupt_logs', 'Segments in which a scrub or a read found new corruption.', 'damagesFound'],
  ];
  for (const [name, help, key] of rows) {
    registry.counter(
      `highwater_${name}_total`,
      help,
      () => node.storage()?.maintenance.counts[key] ?? 0,
    );
  }
  registry.counter(
    'highwater_repaired_batches_total',
    'Batches copied from other replicas to repair damaged logs.',
    () => node.storage()?.batchRepairs.repairedBatches ?? 0,
  );
  registry.gauge(
    'highwater_damaged_ranges',
    'Damaged ranges of offsets that no other replica has been able to supply.',
    () => node.storage()?.batchRepairs.unrepaired().length ?? 0,
  );
}

function addTrafficMetrics(registry: MetricsRegistry, traffic: TrafficStats): void {
  registry.counter(
    'highwater_produced_bytes_total',
    'Bytes accepted from producers.',
    () => traffic.producedBytes,
  );
  registry.counter(
    'highwater_produced_records_total',
    'Records accepted from producers.',
    () => traffic.producedRecords,
  );
  registry.counter(
    'highwater_fetched_bytes_total',
    'Bytes sent to consumers. Excludes replication.',
    () => traffic.fetchedBytes,
  );
  registry.histogram('highwater_produce_duration_seconds', 'Produce request latency.', () => [
    [{}, inSeconds(traffic.produceMs)],
  ]);
  registry.gauge(
    'highwater_kafka_connections',
    'Open connections of Kafka clients.',
    () => traffic.kafkaConnections,
  );
  registry.counter(
    'highwater_kafka_disconnects_total',
    'Connections of Kafka clients that the broker closed, by reason.',
    () => [...traffic.kafkaDisconnects].map(([reason, count]) => [{ reason }, count]),
  );
  registry.histogram(
    'highwater_request_duration_seconds',
    'Unary request latency, by method. Fetch includes its wait for records.',
    () =>
      [...traffic.requestMs]
        .filter(([, { counts }]) => counts.some((count) => count > 0))
        .map(([method, latencies]) => [{ method }, inSeconds(latencies)]),
  );
}

function inSeconds({ bounds, counts, sum }: HistogramData): HistogramData {
  return { bounds: bounds.map((ms) => ms / 1_000), counts, sum: sum / 1_000 };
}

function addTopicMetrics(registry: MetricsRegistry, node: NodeView): void {
  const topics = registry.oncePerScrape(() =>
    usageByTopic(node.replicas(), node.traffic).flatMap(({ logs, ...usage }) => {
      const topic = node.image()?.topics.get(usage.topicId)?.name;
      const sizeBytes = logs.reduce((sum, log) => sum + log.sizeBytes, 0);
      return topic === undefined ? [] : { ...usage, topic, sizeBytes };
    }),
  );
  const samples = (key: keyof TopicTraffic | 'sizeBytes') => () =>
    keepLargest(
      topics().map((usage) => [{ topic: usage.topic }, usage[key]]),
      maxTopicSeries,
    );
  registry.gauge(
    'highwater_topic_size_bytes',
    "Size of this node's replicas, by topic.",
    samples('sizeBytes'),
  );
  const counters = [
    ['produced_bytes', 'Bytes accepted from producers, by topic.', 'producedBytes'],
    ['produced_records', 'Records accepted from producers, by topic.', 'producedRecords'],
    ['fetched_bytes', 'Bytes sent to consumers, by topic.', 'fetchedBytes'],
    [
      'fetched_records',
      'Records sent to consumers, by topic. Counted by offset, so compacted records are included.',
      'fetchedRecords',
    ],
  ] as const;
  for (const [name, help, key] of counters)
    registry.counter(`highwater_topic_${name}_total`, help, samples(key));
  registry.gauge(
    'highwater_topics_omitted',
    `Topics left out of each per-topic metric, which reports its ${maxTopicSeries} largest values.`,
    () => Math.max(0, topics().length - maxTopicSeries),
  );
}

/** These gauges are absent until the node has current metadata, since 0 would look healthy. */
function addPartitionGauges(registry: MetricsRegistry, node: NodeView): void {
  const gauge = (name: string, help: string, read: (image: MetadataImage) => number): void =>
    registry.gauge(name, help, () => {
      const image = node.image();
      return image === undefined ? [] : read(image);
    });
  const hosted = registry.oncePerScrape(() => [
    ...hostedPartitionHealth(node.cluster().image, node.nodeId),
  ]);
  const count = (matches: (health: PartitionHealth) => boolean) => () =>
    hosted().filter(matches).length;
  gauge(
    'highwater_partitions_led',
    'Partitions that this node leads.',
    count((health) => health.isLeader),
  );
  gauge(
    'highwater_partitions_hosted',
    'Partitions with a replica on this node.',
    count(() => true),
  );
  // Counted cluster-wide, because every node that hosts an offline partition may be down.
  gauge(
    'highwater_partitions_offline',
    'Partitions without a leader, across the whole cluster. Like the other gauges derived from metadata, absent until the node has caught up after start-up.',
    (image) => image.leaderlessCount,
  );
  gauge(
    'highwater_partitions_under_replicated',
    'Partitions led by this node whose ISR is smaller than the replication factor.',
    count((health) => health.isLeader && health.isUnderReplicated),
  );
  gauge(
    'highwater_partitions_under_min_isr',
    'Partitions led by this node whose ISR is below min.insync.replicas, so acks=all writes are rejected.',
    count((health) => health.isLeader && health.isUnderMinIsr),
  );
  gauge(
    'highwater_partitions_colocated',
    'Partitions led by this node that have two replicas on one machine.',
    (image) =>
      partitionsOn(image, node.nodeId).filter(
        ({ partition }) => partition.leader === node.nodeId && isColocated(image, partition),
      ).length,
  );
  gauge(
    'highwater_partitions_displaced',
    'Partitions led by this node that an outage or a removal has left in too few racks.',
    (image) =>
      partitionsOn(image, node.nodeId).filter(
        ({ partition }) =>
          partition.leader === node.nodeId && rackSpread(image.brokers, partition) === 'displaced',
      ).length,
  );
}

interface PartitionHealth {
  readonly isLeader: boolean;
  readonly isUnderReplicated: boolean;
  readonly isUnderMinIsr: boolean;
}

function* hostedPartitionHealth(
  image: MetadataImage,
  nodeId: NodeId,
): IterableIterator<PartitionHealth> {
  for (const { topic, partition } of partitionsOn(image, nodeId)) {
    const { leader, isr } = partition;
    yield {
      isLeader: leader === nodeId,
      isUnderReplicated: isUnderReplicated(partition),
      isUnderMinIsr: isr.length < partitionMinIsr(topic, partition),
    };
  }
}

function addLockMetrics(registry: MetricsRegistry, node: NodeView): void {
  const locks = registry.oncePerScrape(() => [...node.locks()]);
  const counters = node.traffic.locks;
  registry.gauge(
    'highwater_locks_held',
    'Held locks that this node coordinates.',
    () => locks().filter(({ holder }) => holder !== undefined).length,
  );
  registry.gauge(
    'highwater_lock_waiters',
    'Clients waiting for the locks that this node coordinates.',
    () => locks().reduce((sum, { waiters }) => sum + waiters.size, 0),
  );
  registry.counter(
    'highwater_lock_grants_total',
    'Locks granted by this node.',
    () => counters.grants,
  );
  registry.counter(
    'highwater_lock_expirations_total',
    'Locks taken from a holder that did not renew them in time.',
    () => counters.expirations,
  );
  registry.counter(
    'highwater_lock_refused_writes_total',
    'Batches refused because their guard was stale or missing.',
    () => counters.refusedWrites,
  );
}
