/**
 * Decides when a broker is *lost*: down for so long that its replicas should be rebuilt elsewhere
 * (rule rebuild-only-lost-brokers). One that keeps restarting counts as down. Uptime is subtracted
 * from the downtime instead of resetting it, or a broker that is briefly up at times would never be repaired.
 *
 * Every controller counts for itself, in memory, so a standby continues after a failover. A
 * controller that restarts counts from zero. That can only delay a repair, and it gives every broker
 * the full time to return after the whole cluster was down.
 */
import type { ImageDelta } from '../../../../proto/metadata/delta.ts';
import { isServing, targetReplicas } from '../../../../proto/metadata/eligibility.ts';
import type {
  BrokerImage,
  HostedPartition,
  MetadataImage,
} from '../../../../proto/metadata/image.ts';
import { countMachines } from '../../../../proto/metadata/machines.ts';
import { type NodeId, partitionKey } from '../../../../proto/model/ids.ts';
import { without } from '../partition-state.ts';

export interface RepairTracker {
  /** The value of `auto-repair-after-ms`. 0 turns repair off. */
  readonly afterMs: number;
  /** The repair clock, which stands still during a wide outage and without a quorum. */
  clockMs: number;
  /** For how long each broker has been down, less the time that it was back. At most `afterMs`. */
  readonly downMs: Map<NodeId, number>;
  /** Until when a partition is left alone, because its repair was cancelled. */
  readonly postponedUntilMs: Map<string, number>;
  /** False if no repair is running, so that an idle cluster never scans its partitions. */
  mayBeRepairing: boolean;
  /** False if no partition has a rack goal. */
  mayHaveRackGoals: boolean;
  /** False if no partition is displaced. One with a goal can become so when a broker changes. */
  mayBeDisplaced: boolean;
}

export function createRepairTracker(afterMs: number): RepairTracker {
  return {
    afterMs,
    clockMs: 0,
    downMs: new Map(),
    postponedUntilMs: new Map(),
    mayBeRepairing: false,
    mayHaveRackGoals: false,
    mayBeDisplaced: false,
  };
}

/** Updates the tracker from the committed changes that led to `image`. */
export function trackRepairs(
  tracker: RepairTracker,
  delta: ImageDelta,
  image: MetadataImage,
): void {
  const { downMs, clockMs } = tracker;
  for (const nodeId of delta.removedBrokers) downMs.delete(nodeId);
  for (const { nodeId, intent } of delta.brokers) if (intent !== 'serve') downMs.delete(nodeId);
  if (delta.brokers.length > 0 && tracker.mayHaveRackGoals) tracker.mayBeDisplaced = true;
  for (const { topic, partitions } of delta.topics)
    for (const { before, after } of partitions) {
      if (after.isRepair) tracker.mayBeRepairing = true;
      if (after.rackGoal !== undefined) tracker.mayHaveRackGoals = tracker.mayBeDisplaced = true;
      if (!before?.isRepair) continue;
      // A repair that was cancelled because its target is down may start again at once.
      const abandoned = without(before.adding, targetReplicas(after));
      if (abandoned.length === 0 || !abandoned.every((node) => isServing(image, node))) continue;
      const key = partitionKey(topic.topicId, after.partition);
      tracker.postponedUntilMs.set(key, clockMs + tracker.afterMs);
    }
}

/** Counts from zero again after a snapshot, which hides whether a broker was back in between. */
export function restartCounts({ downMs }: RepairTracker): void {
  downMs.clear();
}

/**
 * Adds time during which this controller was running and in touch with the quorum. A wide outage
 * does not count, or the last machine to come back from it would be lost at once.
 */
export function advanceRepairClock(
  tracker: RepairTracker,
  image: MetadataImage,
  elapsedMs: number,
): void {
  if (isWideOutage(image)) return;
  const { downMs, afterMs } = tracker;
  tracker.clockMs += elapsedMs;
  for (const broker of image.brokers.values()) {
    if (broker.intent !== 'serve') continue;
    const total = (downMs.get(broker.nodeId) ?? 0) + (isDown(broker) ? elapsedMs : -elapsedMs);
    if (total > 0) downMs.set(broker.nodeId, Math.min(total, afterMs));
    else downMs.delete(broker.nodeId);
  }
  for (const [key, untilMs] of tracker.postponedUntilMs)
    if (untilMs <= tracker.clockMs) tracker.postponedUntilMs.delete(key);
}

/** Lists the lost brokers that still have replicas. `image` may be ahead of the tracker. */
export function lostBrokers(tracker: RepairTracker, image: MetadataImage): NodeId[] {
  return [...tracker.downMs.keys()].filter(
    (node) => image.hosting.has(node) && isLost(tracker, image, node),
  );
}

export function isDown({ state, degradation }: BrokerImage): boolean {
  return state === 'fenced' || degradation?.cause === 'restarting';
}

export function isLost(tracker: RepairTracker, image: MetadataImage, node: NodeId): boolean {
  const { afterMs, downMs } = tracker;
  const broker = image.brokers.get(node);
  if (afterMs === 0 || broker?.intent !== 'serve' || !isDown(broker)) return false;
  return (downMs.get(node) ?? 0) >= afterMs;
}

/** Whether a broker that was lost has been back for a tenth of the delay, and so may stay. */
export function hasSettled({ afterMs, downMs }: RepairTracker, node: NodeId): boolean {
  return (downMs.get(node) ?? 0) <= 0.9 * afterMs;
}

export function isPostponed(
  tracker: RepairTracker,
  { topic, partition }: HostedPartition,
): boolean {
  const { postponedUntilMs: postponed } = tracker;
  return postponed.size > 0 && postponed.has(partitionKey(topic.topicId, partition.partition));
}

/**
 * Whether more than a third of the machines have only fenced brokers. That is more likely a network
 * or power failure than lost disks, and the other machines may not bear the load. A fenced broker
 * without replicas is ignored, so that one repaired failure does not count against the next.
 */
export function isWideOutage({ brokers, hosting }: MetadataImage): boolean {
  const all = brokers.values().map(({ nodeId }) => nodeId);
  const up = all.filter((node) => brokers.get(node)?.state !== 'fenced');
  const machines = countMachines(brokers, [...up, ...all.filter((node) => hosting.has(node))]);
  return 3 * (machines - countMachines(brokers, up)) > machines;
}
