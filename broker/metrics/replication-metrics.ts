/** Replication metrics: ISR changes, follower lag and queued bytes. */

import type { PartitionState } from '../../proto/generated/highwater/metadata/v1/records.ts';
import type { MetadataImage } from '../../proto/metadata/image.ts';
import type { NodeId } from '../../proto/model/ids.ts';
import { LagMeter, maxMeasuredLogs } from '../replication/lag-measurement.ts';
import type { Partition } from '../replication/partition.ts';
import type { FollowerLag } from '../replication/replica-status.ts';
import type { NodeView } from './node-view.ts';
import type { Labels, MetricsRegistry, Sample } from './registry.ts';

/** Maximum series per lag metric. Above this, only the followers that lag most are reported. */
const maxLagSeries = 2_000;
/** How long a scrape waits for the logs to convert offsets into bytes. */
const measureTimeoutMs = 1_000;

/** A partition that this node leads, with the lag of its followers. */
interface LedPartition {
  readonly replica: Partition;
  readonly lags: readonly (FollowerLag & { readonly labels: Labels })[];
}

export function addReplicationMetrics(registry: MetricsRegistry, view: NodeView): void {
  const changes = new IsrChangeCounter(view.nodeId);
  view.watchImages((image) => changes.onImage(image));
  registry.counter(
    'highwater_isr_shrinks_total',
    'Replicas removed from an ISR. Each change is counted by exactly one node, normally the leader.',
    () => changes.shrinks,
  );
  registry.counter(
    'highwater_isr_expands_total',
    'Replicas added to an ISR. Each change is counted by exactly one node, normally the leader.',
    () => changes.expands,
  );
  addLagGauges(registry, view);
  registry.gauge(
    'highwater_buffered_bytes',
    'Buffered bytes, by stage: `store` is appended but not yet stored, `followers` is sent but not yet acknowledged, `readers` is read from disk but not yet sent.',
    () => queueSamples(view),
  );
}

function addLagGauges(registry: MetricsRegistry, view: NodeView): void {
  const partitions = registry.oncePerScrape(() => ledPartitions(view));
  const samples = (unit: 'records' | 'ms'): readonly Sample[] => {
    const lags = partitions().flatMap((followers) => followers.lags);
    return keepLargest(
      lags.map((lag) => [lag.labels, lag[unit]]),
      maxLagSeries,
    );
  };
  registry.gauge(
    'highwater_follower_lag_records',
    'Records that a follower has not stored, per partition led by this node. For a follower that has not contacted this leader, counts only records written under this leader.',
    () => samples('records'),
  );
  registry.gauge(
    'highwater_follower_lag_seconds',
    'Time since a follower was last caught up, per partition led by this node.',
    () => samples('ms').map(([labels, ms]) => [labels, ms / 1_000]),
  );
  const meter = new LagMeter(view.clock, measureTimeoutMs);
  registry.gauge(
    'highwater_follower_lag_bytes',
    `Bytes that a follower has not stored, per partition led by this node. Measured for the ${maxMeasuredLogs} partitions with the highest record lag.`,
    () => lagBytesSamples(partitions(), meter),
  );
}

/** Keeps at most `max` samples, dropping those with the smallest values. */
export function keepLargest<Key>(
  samples: readonly (readonly [Key, number])[],
  max: number,
): readonly (readonly [Key, number])[] {
  if (samples.length <= max) return samples;
  return samples.toSorted(([, a], [, b]) => b - a).slice(0, max);
}

function ledPartitions(view: NodeView): LedPartition[] {
  const led = [...view.replicas()].filter(({ isLeader }) => isLeader);
  return led.map((replica) => {
    const topic = view.image()?.topics.get(replica.topicId)?.name ?? replica.topicId;
    const { partition } = replica;
    const lags = replica.status
      .followerLags()
      .map((lag) => Object.assign({ labels: { topic, partition, follower: lag.nodeId } }, lag));
    return { replica, lags };
  });
}

/** A lagging follower that was not measured gets no sample, since 0 would look healthy. */
async function lagBytesSamples(
  partitions: readonly LedPartition[],
  meter: LagMeter,
): Promise<readonly Sample[]> {
  const byRecords = partitions.map(
    (led) => [led, Math.max(0, ...led.lags.map(({ records }) => records))] as const,
  );
  const measuring = keepLargest(byRecords, maxMeasuredLogs).map(([led]) =>
    measureLagBytes(led, meter),
  );
  const caughtUp = partitions.flatMap(({ lags }) => lags.filter(({ records }) => records === 0));
  const behind = (await Promise.all(measuring)).flat();
  return keepLargest(
    [...behind, ...caughtUp.map(({ labels }): Sample => [labels, 0])],
    maxLagSeries,
  );
}

async function measureLagBytes(
  { replica, lags }: LedPartition,
  meter: LagMeter,
): Promise<Sample[]> {
  const behind = lags.filter(({ records }) => records > 0);
  const stored = new Map(behind.map(({ nodeId, from }) => [nodeId, from]));
  const found = await new Promise<ReadonlyMap<number, number>>((resolve) => {
    meter.measure(replica.log, stored, resolve);
  });
  return behind.flatMap(({ nodeId, labels }) => {
    const bytes = found.get(nodeId);
    return bytes === undefined ? [] : [[labels, bytes] as const];
  });
}

function queueSamples(view: NodeView): Sample[] {
  let store = 0;
  let followers = 0;
  for (const { log, subscribers } of view.replicas()) {
    store += log.capacity.unstoredBytes;
    followers += subscribers.inFlightBytes;
  }
  const readers = view.traffic.unsentBytes;
  return Object.entries({ store, followers, readers }).map(([stage, bytes]) => [{ stage }, bytes]);
}

/**
 * Counts committed ISR changes. Exactly one node counts each, so that the sum over all nodes is the
 * cluster total: the new leader, else the first ISR member, else the active broker with the lowest
 * ID. The previous leader comes last, because it is usually the node that failed.
 */
class IsrChangeCounter {
  shrinks = 0;
  expands = 0;
  readonly #self: NodeId;
  #image: MetadataImage | undefined;

  constructor(self: NodeId) {
    this.#self = self;
  }

  onImage(image: MetadataImage): void {
    const previous = this.#image;
    this.#image = image;
    if (previous === undefined) return;
    for (const topic of image.topics.changesSince(previous.topics)) {
      if (topic.before === undefined || topic.after === undefined) continue;
      for (const { before, after } of topic.after.partitions.changesSince(topic.before.partitions))
        if (before !== undefined && after !== undefined) this.#count(image, before, after);
    }
  }

  #count(image: MetadataImage, before: PartitionState, after: PartitionState): void {
    const counter = after.leader ?? after.isr[0] ?? lowestActiveBroker(image) ?? before.leader;
    if (counter !== this.#self) return;
    this.shrinks += before.isr.filter((node) => !after.isr.includes(node)).length;
    this.expands += after.isr.filter((node) => !before.isr.includes(node)).length;
  }
}

function lowestActiveBroker({ brokers }: MetadataImage): NodeId | undefined {
  let lowest: NodeId | undefined;
  for (const { nodeId, state } of brokers.values())
    if (state === 'active' && (lowest === undefined || nodeId < lowest)) lowest = nodeId;
  return lowest;
}
