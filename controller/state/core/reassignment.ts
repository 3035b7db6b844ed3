/**
 * Partition reassignment: add the new replicas, let them catch up, then remove the old ones
 * (rule add-before-removing).
 *
 * While it runs, `replicas` holds the target followed by the replicas being removed. Only the
 * leader adds replicas to the ISR. Once all new ones are in it, `adding` is cleared and the shrink
 * phase begins. Each step is a separate record.
 *
 * Invariants:
 * 1. A reassignment never shrinks the ISR below min ISR.
 * 2. A semi-sync member is removed only after the leader has settled the set (rule elections-compare-logs).
 * 3. The leader is removed only after it has transferred leadership.
 * 4. Neither a target nor a cancellation brings two replicas together on one machine
 *    (rule one-replica-per-machine). An outgoing replica may share a machine with its replacement.
 * 5. Unless it is forced or cancelled, it deletes a live replica only after a remaining one has been
 *    copied or verified (rule verify-before-deleting).
 */

import {
  needsOutgoingReplicas,
  partitionMinIsr,
  targetReplicas,
} from '../../../proto/metadata/eligibility.ts';
import {
  defaultReplicationFactor,
  type HostedPartition,
  type MetadataImage,
  type TopicImage,
} from '../../../proto/metadata/image.ts';
import { countMachines, mayHostReplica } from '../../../proto/metadata/machines.ts';
import { rackPairs } from '../../../proto/metadata/racks.ts';
import type { MetadataRecord, PartitionState } from '../../../proto/metadata/records.ts';
import { replicaVerificationLevel } from '../../../proto/model/cluster/feature-levels.ts';
import { type NodeId, type PartitionNumber, sameMembers } from '../../../proto/model/ids.ts';
import { invariant } from '../../../proto/model/invariant.ts';
import { limits } from '../../../proto/model/limits/limits.ts';
import { explicitTopicSetting } from '../../../proto/model/settings/topic-settings.ts';
import {
  type Decided,
  decided,
  type EventDraft,
  findPartition,
  type Outcome,
  type Rejection,
  rejected,
} from './decision.ts';
import { type AvoidedBrokers, chooseSuccessor, noAvoidedBrokers } from './elections/successor.ts';
import {
  formatPartition,
  nextState,
  partitionChangedRecord,
  union,
  withIsr,
  without,
} from './partition-state.ts';
import { chooseRackGoal, chooseReplacement, extendByRack } from './topics/placement.ts';
import { describeSharedMachine, validateCapacity } from './topics/validation.ts';

export interface Reassignment {
  readonly topic: string;
  readonly partition: PartitionNumber;
  /** The target in preference order; empty cancels. */
  readonly replicas: readonly NodeId[];
  /** If not empty, the request fails unless this equals the current replicas or running target. */
  readonly expectedReplicas?: readonly NodeId[];
  /** Removes replicas without verifying a remaining one. */
  readonly force?: boolean | undefined;
}

/** The origin of a reassignment's target. The controller may also cancel a `repair`. */
interface Origin {
  readonly kind: 'operator' | 'controller' | 'repair';
  readonly reason: string;
  readonly isForced?: true;
}

const byOperator: Origin = { kind: 'operator', reason: 'requested by an operator' };
const byForce: Origin = { kind: 'operator', reason: 'forced by an operator', isForced: true };

/** Begins or cancels a reassignment of one partition. */
export function decideReassignment(
  image: MetadataImage,
  request: Reassignment,
  avoided: AvoidedBrokers = noAvoidedBrokers,
): Outcome<undefined> {
  const hosted = findPartition(image, request.topic, request.partition);
  if ('code' in hosted) return hosted;
  const expected = request.expectedReplicas?.join(',') ?? '';
  const found = targetReplicas(hosted.partition).join(',');
  if (expected !== '' && expected !== found) {
    const message = `the assignment of ${formatPartition(hosted)} has changed: it is now ${found}, but the request expected ${expected}`;
    return rejected('INVALID_REASSIGNMENT', message);
  }
  if (request.replicas.length === 0) return decideCancellation(image, hosted, avoided);
  const { topic, partition } = hosted;
  if (request.force && partition.needsVerification && request.replicas.join(',') === found) {
    const state = nextState(topic, partition, { needsVerification: undefined });
    const event = reassignmentEvent(hosted, state, 'reassignment-advanced', byForce.reason);
    return decided(undefined, ...withNextSteps(image, { topic, partition: state }, event, avoided));
  }
  const origin = request.force ? byForce : byOperator;
  return (
    validateTarget(image, hosted, request.replicas) ??
    decided(undefined, ...beginReassignment(image, hosted, request.replicas, avoided, origin))
  );
}

/**
 * Starts a reassignment to a validated target. It may replace one that is in its shrink phase.
 * Replicas that have already left the ISR must then catch up like new ones.
 */
export function beginReassignment(
  image: MetadataImage,
  hosted: HostedPartition,
  target: readonly NodeId[],
  avoided: AvoidedBrokers,
  origin = byOperator,
): readonly [MetadataRecord[], EventDraft[]] {
  const { topic, partition } = hosted;
  const adding = without(target, establishedReplicas(partition));
  const removing = without(partition.replicas, [
    ...target,
    ...droppableReplicas(image, partition, target, adding),
  ]);
  const replicas = [...target, ...removing];
  const { formerReplicas } = partition;
  const state = nextState(topic, partition, {
    replicas,
    adding,
    removing,
    formerReplicas: formerReplicas.length > 0 ? formerReplicas : targetReplicas(partition),
    isRepair: origin.kind === 'repair' ? true : undefined,
    needsVerification: (!origin.isForced && mustVerify(image, partition, target)) || undefined,
    rackGoal: origin.kind === 'operator' ? undefined : chooseRackGoal(image, target, partition),
    suspects: partition.suspects.filter((node) => replicas.includes(node)),
  });
  const event = reassignmentEvent(hosted, state, 'reassignment-started', origin.reason);
  return withNextSteps(image, { topic, partition: state }, event, avoided);
}

/**
 * Whether a replica that is deleted could have the only intact copy of a batch. A new replica rules that
 * out, because it verifies every batch that it copies. A dead one cannot supply a copy anyway.
 */
function mustVerify(
  image: MetadataImage,
  { replicas, needsVerification }: PartitionState,
  target: readonly NodeId[],
): boolean {
  if (image.featureLevel < replicaVerificationLevel) return false;
  if (without(target, replicas).length > 0) return false;
  const isAtRisk = (node: NodeId): boolean =>
    needsVerification === true || image.brokers.get(node)?.state !== 'fenced';
  return without(replicas, target).some(isAtRisk);
}

/** The records and events of a changed partition, and of the steps that the change allows. */
function withNextSteps(
  image: MetadataImage,
  changed: HostedPartition,
  event: EventDraft,
  avoided: AvoidedBrokers,
): readonly [MetadataRecord[], EventDraft[]] {
  const steps = advanceReassignment(image, changed, avoided);
  return [
    [partitionChangedRecord(changed.topic.topicId, changed.partition), ...steps.records],
    [event, ...steps.events],
  ];
}

/**
 * Takes every step that a running reassignment can take now. Call it after changing a partition. It
 * does nothing if there is no reassignment.
 */
export function advanceReassignment(
  image: Pick<MetadataImage, 'brokers' | 'hosting'>,
  { topic, partition }: HostedPartition,
  avoided: AvoidedBrokers,
): { readonly records: MetadataRecord[]; readonly events: EventDraft[] } {
  const records: MetadataRecord[] = [];
  const events: EventDraft[] = [];
  let state = partition;
  for (;;) {
    const next = nextStep(image, { topic, partition: state }, avoided);
    if (next === undefined) return { records, events };
    invariant(
      next.isr.length >= Math.min(state.isr.length, partitionMinIsr(topic, next)),
      'a reassignment never shrinks the ISR below min ISR',
    );
    events.push(
      reassignmentEvent(
        { topic, partition: state },
        next,
        'reassignment-advanced',
        describeStep(state, next),
      ),
    );
    records.push(partitionChangedRecord(topic.topicId, next));
    state = next;
  }
}

function nextStep(
  image: Pick<MetadataImage, 'brokers' | 'hosting'>,
  hosted: HostedPartition,
  avoided: AvoidedBrokers,
): PartitionState | undefined {
  const { topic, partition: state } = hosted;
  const { adding, removing, isr, leader, successor } = state;
  if (leader === undefined) return undefined;
  if (adding.length > 0) {
    return adding.every((node) => isr.includes(node))
      ? nextState(topic, state, { adding: [] })
      : undefined;
  }
  if (removing.length === 0) return undefined;
  if (removing.includes(leader)) {
    const wanted = chooseSuccessor(image, state, avoided);
    const isTransferring = successor !== undefined && !removing.includes(successor);
    return isTransferring || wanted === undefined
      ? undefined
      : nextState(topic, state, { successor: wanted });
  }
  if (state.needsVerification || needsOutgoingReplicas(topic, state)) return undefined;
  const kept = without(isr, removing);
  if (kept.length < isr.length) return nextState(topic, state, withIsr(state, kept));
  const areSettled = !removing.some((node) => state.semiSyncMembers.includes(node));
  if (!areSettled) return undefined;
  const replicas = without(state.replicas, removing);
  const { rackGoal } = state;
  const isAtGoal = rackGoal === undefined || rackPairs(image.brokers, replicas) <= rackGoal;
  return nextState(topic, state, {
    replicas,
    rackGoal: isAtGoal ? undefined : rackGoal,
    elr: without(state.elr, removing),
    lastKnownElr: without(state.lastKnownElr, removing),
    suspects: without(state.suspects, removing),
    removing: [],
  });
}

function decideCancellation(
  image: MetadataImage,
  hosted: HostedPartition,
  avoided: AvoidedBrokers,
): Outcome<undefined> {
  const { adding, removing, needsVerification } = hosted.partition;
  if (adding.length === 0 && !needsVerification) {
    const reason =
      removing.length === 0
        ? 'no reassignment is running'
        : 'the reassignment is already removing replicas; start a new reassignment to replace it';
    return rejected(
      'INVALID_REASSIGNMENT',
      `${formatPartition(hosted)}: cannot cancel because ${reason}`,
    );
  }
  return decided(
    undefined,
    ...revertReassignment(image, hosted, 'requested by an operator', avoided),
  );
}

/**
 * Cancels a reassignment that is still adding or verifying replicas, by reversing it. The new replicas
 * are then removed by the usual safe steps.
 */
export function revertReassignment(
  image: MetadataImage,
  hosted: HostedPartition,
  reason: string,
  avoided: AvoidedBrokers,
): readonly [MetadataRecord[], EventDraft[]] {
  const { topic, partition } = hosted;
  const { adding, formerReplicas: former } = partition;
  const surplus = surplusReplicas(image, hosted);
  const restored = [...without(partition.removing, surplus)];
  // Each restored replica takes the position of its replacement, even that of preferred leader.
  const wanted = without(targetReplicas(partition), surplus).flatMap((node) =>
    adding.includes(node) ? restored.splice(0, 1) : [node],
  );
  const kept = [...wanted, ...restored];
  const state = nextState(topic, partition, {
    // Restore the original order if the same replicas remain.
    replicas: [...(sameMembers(kept, former) ? former : kept), ...surplus, ...adding],
    adding: [],
    removing: [...surplus, ...adding],
    needsVerification: undefined,
  });
  const event = reassignmentEvent(hosted, state, 'reassignment-cancelled', reason);
  return withNextSteps(image, { topic, partition: state }, event, avoided);
}

/**
 * Lists the further replicas that a cancellation must remove. A reassignment that replaced another
 * holds both the old and new replicas of that one. The originals are kept, except where another
 * replica has more data.
 */
function surplusReplicas(
  image: MetadataImage,
  { topic, partition }: HostedPartition,
): readonly NodeId[] {
  const { replicas, adding, formerReplicas: former, isr, elr } = partition;
  const old = former.filter((node) => isr.includes(node));
  const ranks = [extendByRack(image, old, without(isr, adding)), elr, former, replicas];
  const ranked = without(ranks.reduce(union), adding).filter((node) => replicas.includes(node));
  const kept: NodeId[] = [];
  for (const node of ranked) {
    // Originals that were already colocated may stay so. Cancelling must not cost them a replica.
    const rivals = former.includes(node) ? without(kept, former) : kept;
    if (mayHostReplica(image.brokers, rivals, node)) kept.push(node);
  }
  return without(ranked, kept.slice(0, Math.max(former.length, minReplicaCount(topic))));
}

/** The fewest replicas that the topic's own settings allow. A default min ISR adapts to any count. */
function minReplicaCount({ config, settings }: TopicImage): number {
  const { semiSyncReplicas } = settings;
  const minInsyncReplicas =
    explicitTopicSetting(config, 'min.insync.replicas') === undefined
      ? 1
      : settings.minInsyncReplicas;
  return Math.max(minInsyncReplicas, semiSyncReplicas === 'majority' ? 1 : semiSyncReplicas);
}

function validateTarget(
  image: MetadataImage,
  hosted: HostedPartition,
  target: readonly NodeId[],
): Rejection | undefined {
  const { topic, partition } = hosted;
  const reject = (problem: string, details = {}): Rejection =>
    rejected('INVALID_REASSIGNMENT', `${formatPartition(hosted)}: ${problem}`, details);
  // A shrinking reassignment can be replaced, because it may wait forever for a dead broker.
  if (partition.adding.length > 0) return reject('a reassignment is running; cancel it or wait');
  if (new Set(target).size < target.length)
    return reject(`replica list ${target.join(',')} contains a broker twice`);
  const max = Math.floor(limits.maxReplicationFactor / 2);
  if (target.length > max)
    return reject(`the new assignment has ${target.length} replicas; expected 1 to ${max}`);
  for (const node of target) {
    const broker = image.brokers.get(node);
    if (broker === undefined) return reject(`broker ${node} is not registered`, { nodeId: node });
    const isAdded = !establishedReplicas(partition).includes(node);
    if (isAdded && broker.intent === 'remove') return reject(`broker ${node} is being removed`);
    if (isAdded && broker.state !== 'active') return reject(`broker ${node} is ${broker.state}`);
  }
  const min = minReplicaCount(topic);
  if (target.length < min)
    return reject(
      `the new assignment has ${target.length} replicas, but min.insync.replicas or semi.sync.replicas requires ${min}`,
    );
  const all = union(target, partition.replicas).length;
  if (all > limits.maxReplicationFactor)
    return reject(
      `the partition would have ${all} replicas at once; wait until the current reassignment has removed some`,
    );
  const wanted = targetReplicas(partition);
  // Only new replicas are checked, so that a colocated partition can be repaired step by step.
  const shared = describeSharedMachine(image, target, without(target, wanted));
  if (shared !== undefined) return reject(shared);
  const isSame = target.length === wanted.length && target.every((node, i) => node === wanted[i]);
  // An unchanged target is allowed if there is a rack goal: it stops automatic repair from moving the replicas.
  if (isSame && partition.rackGoal === undefined)
    return reject(`the partition is already assigned, or being reassigned, to ${target.join(',')}`);
  return validateCapacity(image, { partitions: 0, replicas: target.length - wanted.length });
}

/** Lists the replicas that can be in a new target without catching up first. */
function establishedReplicas(state: PartitionState): readonly NodeId[] {
  return union(targetReplicas(state), state.isr);
}

/**
 * Lists the replicas of a replaced reassignment that can be dropped at once, because no election
 * depends on them. They would otherwise accumulate and block the removal of their brokers. Only the
 * excess is dropped, since min ISR and a later cancellation depend on the number of machines that
 * remain.
 */
function droppableReplicas(
  { brokers }: MetadataImage,
  state: PartitionState,
  target: readonly NodeId[],
  adding: readonly NodeId[],
): readonly NodeId[] {
  const { replicas, removing, leader, isr, elr, lastKnownElr, semiSyncMembers } = state;
  if (removing.length === 0 || leader === undefined || state.needsVerification) return [];
  const idle = without(replicas, [...target, ...isr, ...elr, ...lastKnownElr, ...semiSyncMembers]);
  const needed = targetReplicas(state).length;
  const dropped: NodeId[] = [];
  // Replicas that were already being removed are at the end of the list.
  for (const node of idle.toReversed()) {
    const left = without(replicas, [...adding, ...dropped, node]);
    if (countMachines(brokers, left) >= needed) dropped.push(node);
  }
  return dropped;
}

function describeStep(before: PartitionState, after: PartitionState): string {
  if (before.adding.length > after.adding.length) return 'all added replicas are in sync';
  const isTransferring = after.successor !== undefined && after.successor !== before.successor;
  if (isTransferring) return 'transferring leadership off a replica that is being removed';
  return after.removing.length === 0 ? 'done' : 'removed the old replicas from the ISR';
}

function reassignmentEvent(
  hosted: HostedPartition,
  { replicas, adding, removing, isr }: PartitionState,
  kind: EventDraft['kind'],
  reason: string,
): EventDraft {
  const details = {
    replicas: replicas.join(','),
    adding: adding.join(','),
    removing: removing.join(','),
    isr: isr.join(','),
  };
  return { kind, subject: formatPartition(hosted), reason, details };
}

/**
 * Grows internal topics towards the default replication factor as brokers join. They are created on
 * first use, often before the whole cluster is up, and with too few replicas the loss of one node
 * would stop every consumer group.
 */
export function decideInternalReplicas(
  image: MetadataImage,
  avoided: AvoidedBrokers,
): Decided<undefined> {
  const records: MetadataRecord[] = [];
  const events: EventDraft[] = [];
  const extra = new Map<NodeId, number>();
  for (const topic of image.topics.values()) {
    if (!topic.isInternal) continue;
    for (const partition of topic.partitions.values()) {
      const hosted = { topic, partition };
      const isMoving = partition.adding.length + partition.removing.length > 0;
      if (isMoving || partition.leader === undefined) continue;
      const target = rotate(
        withAddedReplicas(image, hosted, extra, avoided.full),
        partition.partition,
      );
      if (target.length === partition.replicas.length) continue;
      const [changes, newEvents] = beginReassignment(image, hosted, target, avoided, {
        kind: 'controller',
        reason: 'more brokers are available to replicate this internal topic',
      });
      records.push(...changes);
      events.push(...newEvents);
    }
  }
  return decided(undefined, records, events);
}

/** Spreads the preferred leaders. Otherwise the oldest brokers would coordinate every group. */
function rotate(replicas: readonly NodeId[], by: number): readonly NodeId[] {
  const first = by % replicas.length;
  return [...replicas.slice(first), ...replicas.slice(0, first)];
}

function withAddedReplicas(
  image: MetadataImage,
  { partition }: HostedPartition,
  extra: Map<NodeId, number>,
  full: ReadonlySet<NodeId>,
): readonly NodeId[] {
  let { replicas } = partition;
  while (replicas.length < defaultReplicationFactor) {
    const next = chooseReplacement(image, { ...partition, replicas }, undefined, { extra, full });
    if (next === undefined) break;
    extra.set(next, (extra.get(next) ?? 0) + 1);
    replicas = [...replicas, next];
  }
  return replicas;
}
