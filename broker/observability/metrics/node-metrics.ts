/** The metrics of a node: read from its parts when they are asked for, so that they cost nothing before. */
import { type MetadataImage, partitionsOn } from '../../../proto/metadata/image.ts';
import { isUnderReplicated, minimumOf } from '../../../proto/metadata/partition-fault.ts';
import type { NodeId } from '../../../proto/model/ids.ts';
import { nodeClock } from '../../../proto/runtime/node/node-clock.ts';
import type { NodeMetricsSource } from '../../main/metrics-source.ts';
import type { MaintenanceCounts } from '../../replication/log-maintenance.ts';
import { watchLoop } from './loop-delay.ts';
import { MetricsRegistry } from './registry.ts';
import { addReplicationMetrics } from './replication-metrics.ts';
import { addTrafficMetrics } from './traffic-metrics.ts';

/** All metrics of a node; docs/metrics.md is made from them. */
export function nodeMetrics(source: NodeMetricsSource): MetricsRegistry {
  const registry = new MetricsRegistry();
  const delay = loopDelay();
  registry.gauge('highwater_ready', 'Whether the node serves: 1 or 0.', () =>
    Number(source.isReady()),
  );
  addQuorumGauges(registry, source);
  registry.gauge(
    'highwater_event_loop_delay_p99_ms',
    'Delay of the event loop since the last scrape, 99th percentile.',
    delay,
  );
  registry.gauge('highwater_resident_bytes', 'Resident memory of the process.', () =>
    process.memoryUsage.rss(),
  );
  registry.gauge(
    'highwater_certificate_expires_seconds',
    'When the certificate of the node or one that it depends on expires, in seconds since 1970; none without TLS.',
    () => {
      const expiresMs = source.certificateExpiresMs();
      return expiresMs === undefined ? [] : [[{}, expiresMs / 1_000]];
    },
  );
  addTrafficMetrics(registry, source.traffic());
  addPartitionGauges(registry, source);
  registry.gauge(
    'highwater_partitions_semi_sync_degraded',
    'Partitions led here whose acks=semi-sync is acknowledged as leader for the time being.',
    () => [...source.replicas()].filter((replica) => replica.isSemiSyncDegraded).length,
  );
  addReplicationMetrics(registry, source);
  addDiskGauges(registry, source);
  addMaintenanceTotals(registry, source);
  return registry;
}

function addQuorumGauges(registry: MetricsRegistry, source: NodeMetricsSource): void {
  registry.gauge(
    'highwater_active_controller',
    'Whether this node is the active controller: 1 or 0.',
    () => Number(source.isController()),
  );
  registry.gauge(
    'highwater_in_touch_with_controllers',
    'Whether a majority of the controllers answers this node: 1 or 0. At 0 the gauges of partitions stand still.',
    () => Number(source.isInTouch()),
  );
  // One whose directory was emptied is ready and follows as a broker: nothing else would show that a vote is missing.
  registry.gauge(
    'highwater_voters_silent',
    'At the active controller: voters that have not answered for 5 s, as one that is down or has lost its storage.',
    () => source.silentVoters(5_000),
  );
}

/** Without a sample on a node that has no logs: 0 free bytes would be an alarm. */
function addDiskGauges(registry: MetricsRegistry, source: NodeMetricsSource): void {
  registry.gauge('highwater_disk_free_bytes', 'Free bytes of the disk that holds the logs.', () => {
    const space = source.space();
    return space === undefined ? [] : [[{}, space.freeBytes]];
  });
  registry.gauge(
    'highwater_disk_full',
    'Whether writes are or would be refused because less than disk-reserve-bytes would be left, or by the disk itself: 1 or 0.',
    () => Number(source.space()?.isOutOfSpace ?? false),
  );
}

/** Counted since the process began. */
function addMaintenanceTotals(registry: MetricsRegistry, source: NodeMetricsSource): void {
  const rows: readonly (readonly [name: string, help: string, key: keyof MaintenanceCounts])[] = [
    ['compaction_passes', 'Passes of compaction since the start.', 'compactions'],
    ['compaction_bytes', 'Bytes that compaction went through since the start.', 'compactedBytes'],
    ['compaction_records_dropped', 'Records that compaction dropped.', 'recordsDropped'],
    ['scrubbed_bytes', 'Bytes read again in search of damage.', 'scrubbedBytes'],
    ['log_damages_found', 'Logs in which the search found bad bytes.', 'damagesFound'],
  ];
  for (const [name, help, key] of rows) {
    registry.counter(`highwater_${name}_total`, help, () => source.maintenance()?.[key] ?? 0);
  }
}

/** The 99th percentile since the last call, milliseconds; for the dashboard, which asks often. */
export function loopDelayMs(): number {
  recent ??= watchLoop(nodeClock);
  return recent();
}

let recent: (() => number) | undefined;

/** One for the process, however many nodes it runs, and by its own time, whatever theirs is. */
let measured: (() => number) | undefined;

function loopDelay(): () => number {
  measured ??= watchLoop(nodeClock);
  return measured;
}

/** Without a sample while the metadata is not known: 0 would say that all is well. */
function addPartitionGauges(registry: MetricsRegistry, source: NodeMetricsSource): void {
  const gauge = (name: string, meaning: string, read: (image: MetadataImage) => number): void =>
    registry.gauge(name, meaning, () => {
      const image = source.image();
      return image === undefined ? [] : read(image);
    });
  const count = (matches: (health: PartitionHealth) => boolean) => (image: MetadataImage) => {
    let found = 0;
    for (const health of healthOf(image, source.nodeId)) if (matches(health)) found++;
    return found;
  };
  gauge(
    'highwater_partitions_led',
    'Partitions that this node leads.',
    count((one) => one.isLed),
  );
  gauge(
    'highwater_partitions_hosted',
    'Partitions with a replica here.',
    count(() => true),
  );
  // Not of those here alone: every node that has a replica may be down.
  gauge(
    'highwater_partitions_offline',
    'Partitions of the whole cluster without a leader. Like all counts of partitions from the metadata, absent after a start until the node has met its cluster.',
    (image) => image.leaderlessCount,
  );
  gauge(
    'highwater_partitions_under_replicated',
    'Partitions led here with fewer replicas in sync than they have while nothing moves.',
    count((one) => one.isLed && one.isUnderReplicated),
  );
  gauge(
    'highwater_partitions_under_min_isr',
    'Partitions led here below min.insync.replicas: acks=all is refused.',
    count((one) => one.isLed && one.isUnderMin),
  );
}

interface PartitionHealth {
  readonly isLed: boolean;
  readonly isUnderReplicated: boolean;
  readonly isUnderMin: boolean;
}

function* healthOf(image: MetadataImage, nodeId: NodeId): IterableIterator<PartitionHealth> {
  for (const { topic, partition } of partitionsOn(image, nodeId)) {
    const { leader, isr } = partition;
    yield {
      isLed: leader === nodeId,
      isUnderReplicated: isUnderReplicated(partition),
      isUnderMin: isr.length < minimumOf(topic, partition),
    };
  }
}
