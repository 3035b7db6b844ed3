/**
 * Explains what automatic repair is doing about each broker that is down, or why it is doing nothing, for
 * health checks, metrics and events. It names no topics, because the reader may not be allowed to
 * see them.
 */

import type { BrokerImage, MetadataImage } from '../../../../proto/metadata/image.ts';
import type { RepairStatus } from '../../../../proto/model/cluster/repair.ts';
import type { NodeId } from '../../../../proto/model/ids.ts';
import type { EventDraft } from '../decision.ts';
import { isDown, isLost, isWideOutage, type RepairTracker } from './repair-tracker.ts';

const obstacles = {
  leaderless:
    'there is no leader to copy from; run "highwater cluster elect --leaderless --dry-run"',
  reassigning:
    'a reassignment has not finished; "highwater topic describe" shows what it waits for',
  postponed: 'the repair was cancelled, and starts again after auto-repair-after-ms',
  'target-down': 'the broker that was chosen for the copy is down',
  'no-machine': 'every other machine already has a copy; add a broker',
  'replica-limit': 'the partition already has the maximum number of replicas',
  'no-healthy-target':
    'the brokers that the machine and rack rules allow are down, drained, degraded or not responding',
  unmeasured: 'no in-sync replica has reported its size',
  'no-room': 'the copy would fill every suitable broker beyond 85%; free space or add a broker',
} as const;

/** The state of repair of one replica of a lost broker. */
export type ReplicaCondition = 'rebuilding' | 'queued' | keyof typeof obstacles;

/** The replicas of each lost broker, counted by condition. */
export type RepairProgress = ReadonlyMap<NodeId, ReadonlyMap<ReplicaCondition, number>>;

/** Lists one entry for each broker that is down and has replicas, and one more for each further reason. */
export function describeRepairs(
  tracker: RepairTracker,
  image: MetadataImage,
  progress: RepairProgress,
): RepairStatus[] {
  return image.brokers.values().flatMap((broker): RepairStatus[] => {
    const { nodeId, intent } = broker;
    const replicas = image.hosting.get(nodeId)?.replicas ?? 0;
    if (!isDown(broker) || intent === 'remove' || replicas === 0) return [];
    const hold = findHold(tracker, image, broker);
    if (hold !== undefined) return [{ nodeId, replicas, ...hold }];
    const counts = progress.get(nodeId);
    if (counts !== undefined) return describeCounts(nodeId, counts);
    return [{ nodeId, replicas, state: 'waiting', reason: 'the repair is being planned' }];
  });
}

/** Returns the reason that applies to all replicas of a broker that is down, if there is one. */
function findHold(
  tracker: RepairTracker,
  image: MetadataImage,
  { nodeId, intent }: BrokerImage,
): Pick<RepairStatus, 'state' | 'reason'> | undefined {
  const waiting = (reason: string) => ({ state: 'waiting', reason }) as const;
  if (tracker.afterMs === 0) return waiting('automatic repair is off (auto-repair-after-ms is 0)');
  if (intent === 'drain')
    return waiting(`the broker is drained; "highwater cluster drain ${nodeId} --undo" ends that`);
  if (isWideOutage(image))
    return { state: 'blocked', reason: 'more than a third of the machines are down' };
  if (isLost(tracker, image, nodeId)) return undefined;
  return waiting(`the broker has ${tracker.afterMs} ms to return (auto-repair-after-ms)`);
}

function describeCounts(
  nodeId: NodeId,
  counts: ReadonlyMap<ReplicaCondition, number>,
): RepairStatus[] {
  const blocked: RepairStatus[] = [];
  let rebuilding = 0;
  for (const [condition, replicas] of counts) {
    if (condition === 'rebuilding' || condition === 'queued') rebuilding += replicas;
    else blocked.push({ nodeId, replicas, state: 'blocked', reason: obstacles[condition] });
  }
  if (rebuilding === 0) return blocked;
  const reason = 'the broker has been down for longer than auto-repair-after-ms';
  return [{ nodeId, replicas: rebuilding, state: 'rebuilding', reason }, ...blocked];
}

/**
 * Returns the events for what is new about lost brokers. `announced` holds the reasons that each
 * outage has had so far, so that none is repeated.
 */
export function announceRepairs(
  announced: Map<NodeId, Set<string>>,
  tracker: RepairTracker,
  image: MetadataImage,
  progress: RepairProgress,
): EventDraft[] {
  const events: EventDraft[] = [];
  for (const { nodeId, state, reason, replicas } of describeRepairs(tracker, image, progress)) {
    const reasons = announced.get(nodeId) ?? new Set();
    if (state === 'waiting' || !isLost(tracker, image, nodeId) || reasons.has(reason)) continue;
    announced.set(nodeId, reasons.add(reason));
    const kind = state === 'blocked' ? 'repair-blocked' : 'repair-started';
    events.push({ kind, subject: `broker ${nodeId}`, reason, details: { replicas } });
  }
  for (const nodeId of announced.keys()) {
    const replicas = image.hosting.get(nodeId)?.replicas ?? 0;
    if (replicas > 0 && isLost(tracker, image, nodeId)) continue;
    announced.delete(nodeId);
    const reason =
      replicas === 0
        ? 'all replicas of the broker are now on other brokers'
        : 'the broker has returned, or an operator is draining or removing it';
    events.push({
      kind: 'repair-ended',
      subject: `broker ${nodeId}`,
      reason,
      details: { replicas },
    });
  }
  return events;
}
