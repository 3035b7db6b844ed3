/**
 * Moving replicas: grow, catch up, shrink (rule B3.16).
 *
 * `replicas` holds the old and the new ones while it runs, the wanted order first. The leader alone adds
 * to the in-sync set; when all added ones are in it, the phase turns (`adding` becomes empty) and who is
 * to go joins only while the others are too few. Each step is a record of its own.
 *
 * Invariants: (1) the in-sync set never falls below the minimum by a reassignment; (2) a semi-sync
 * member is dropped only after the leader has settled it (rule 6.5); (3) the leader is not dropped: it
 * hands over first.
 */

import { needsLeaving, stayingReplicas } from '../../../proto/metadata/eligibility.ts';
import type { HostedPartition, MetadataImage, TopicImage } from '../../../proto/metadata/image.ts';
import type { MetadataRecord, PartitionState } from '../../../proto/metadata/records.ts';
import { type NodeId, type PartitionNumber, sameMembers } from '../../../proto/model/ids.ts';
import { limits } from '../../../proto/model/limits.ts';
import { decided, type EventDraft, type Outcome, type Refused, refused } from './decision.ts';
import { findPartition } from './lookup.ts';
import { changed, stepped, subjectOf, union, withIsr, without } from './partition-step.ts';
import { continuedByRack } from './placement.ts';
import { type ClusterRules, everyClusterRule } from './rules.ts';
import { noneShunned, type Shunned, successorFor } from './successor.ts';
import { roomFault } from './topic-checks.ts';

export interface Reassignment {
  readonly topic: string;
  readonly partition: PartitionNumber;
  /** The target in preference order; empty cancels. */
  readonly replicas: readonly NodeId[];
  /** What the request was planned from: the replicas, or the target of a running move. Empty: anything. */
  readonly expectedReplicas?: readonly NodeId[];
}

/** What the steps go by. Any of them may ask for a new leader, whichever decision it follows on. */
interface StepTerms {
  readonly shunned: Shunned;
  readonly rules?: ClusterRules;
}

/** Begins or cancels a reassignment of one partition. */
export function decideReassignment(
  image: MetadataImage,
  request: Reassignment,
  terms: StepTerms = { shunned: noneShunned },
): Outcome<undefined> {
  const hosted = findPartition(image, request.topic, request.partition);
  if ('code' in hosted) return hosted;
  const expected = request.expectedReplicas?.join(',') ?? '';
  const found = stayingReplicas(hosted.partition).join(',');
  if (expected !== '' && expected !== found) {
    const message = `${subjectOf(hosted)} was placed anew: on ${found}; expected ${expected}`;
    return refused('INVALID_REASSIGNMENT', message);
  }
  if (request.replicas.length === 0) return cancel(image, hosted, terms);
  const fault = targetFault(image, hosted, request.replicas);
  return fault ?? decided(undefined, ...beginReassignment(image, hosted, request.replicas, terms));
}

/**
 * The records that begin a reassignment to a target that was found possible. It may take the place of one
 * that only drops replicas: who has left the in-sync set with that one has to catch up like a new one.
 */
export function beginReassignment(
  image: MetadataImage,
  hosted: HostedPartition,
  target: readonly NodeId[],
  terms: StepTerms,
): readonly [MetadataRecord[], EventDraft[]] {
  const { topic, partition } = hosted;
  const adding = without(target, standing(partition));
  const removing = without(partition.replicas, [...target, ...leftOver(partition, target, adding)]);
  const replicas = [...target, ...removing];
  const { formerReplicas } = partition;
  const state = stepped(topic, partition, {
    replicas,
    adding,
    removing,
    formerReplicas: formerReplicas.length > 0 ? formerReplicas : stayingReplicas(partition),
    suspects: partition.suspects.filter((node) => replicas.includes(node)),
  });
  const event = eventOf(hosted, state, 'reassignment-started', 'asked for');
  const steps = reassignmentSteps(image, { topic, partition: state }, terms);
  return [
    [changed(topic.topicId, state), ...steps.records],
    [event, ...steps.events],
  ];
}

/**
 * What a running reassignment can do as things stand. Called after each step of such a partition; does
 * nothing for others. Of the new leaders the `shunned` come last.
 */
export function reassignmentSteps(
  image: Pick<MetadataImage, 'brokers' | 'hosting'>,
  { topic, partition }: HostedPartition,
  terms: StepTerms,
): { readonly records: MetadataRecord[]; readonly events: EventDraft[] } {
  const records: MetadataRecord[] = [];
  const events: EventDraft[] = [];
  let state = partition;
  for (;;) {
    const next = nextStep(image, { topic, partition: state }, terms);
    if (next === undefined) return { records, events };
    events.push(
      eventOf({ topic, partition: state }, next, 'reassignment-advanced', phaseOf(state, next)),
    );
    records.push(changed(topic.topicId, next));
    state = next;
  }
}

function nextStep(
  image: Pick<MetadataImage, 'brokers' | 'hosting'>,
  hosted: HostedPartition,
  { shunned, rules = everyClusterRule }: StepTerms,
): PartitionState | undefined {
  const { topic, partition: state } = hosted;
  const { adding, removing, isr, leader, successor } = state;
  if (leader === undefined) return undefined;
  if (adding.length > 0) {
    return adding.every((node) => isr.includes(node)) || !rules.growsFirst
      ? stepped(topic, state, { adding: [] })
      : undefined;
  }
  if (removing.length === 0) return undefined;
  if (rules.handsOverFirst && removing.includes(leader)) {
    const wanted = successorFor(image, state, shunned);
    const isAsked = successor !== undefined && !removing.includes(successor);
    return isAsked || wanted === undefined
      ? undefined
      : stepped(topic, state, { successor: wanted });
  }
  if (rules.keepsMinimum && needsLeaving(topic, state)) return undefined;
  const kept = without(isr, removing);
  if (kept.length < isr.length) return stepped(topic, state, withIsr(state, kept));
  const areSettled = !removing.some((node) => state.semiSyncMembers.includes(node));
  if (rules.awaitsSettling && !areSettled) return undefined;
  return stepped(topic, state, {
    replicas: without(state.replicas, removing),
    elr: without(state.elr, removing),
    lastKnownElr: without(state.lastKnownElr, removing),
    suspects: without(state.suspects, removing),
    removing: [],
  });
}

function cancel(
  image: MetadataImage,
  hosted: HostedPartition,
  terms: StepTerms,
): Outcome<undefined> {
  const { adding, removing } = hosted.partition;
  if (adding.length === 0) {
    const reason =
      removing.length === 0
        ? 'none is running'
        : 'it only drops replicas now, and another one may take its place';
    return refused('INVALID_REASSIGNMENT', `${subjectOf(hosted)}: nothing to cancel, ${reason}`);
  }
  return decided(undefined, ...takeBackReassignment(image, hosted, 'asked for', terms));
}

/**
 * The records that cancel a reassignment while it grows. They turn the roles around: who was to come
 * goes again, by the same careful steps.
 */
export function takeBackReassignment(
  image: MetadataImage,
  hosted: HostedPartition,
  reason: string,
  terms: StepTerms,
): readonly [MetadataRecord[], EventDraft[]] {
  const { topic, partition } = hosted;
  const { adding, formerReplicas: former } = partition;
  const surplus = surplusOf(image, hosted);
  const back = [...without(partition.removing, surplus)];
  // Each of them gets the place of who was to come for it, that of the preferred leader too.
  const wanted = without(stayingReplicas(partition), surplus).flatMap((node) =>
    adding.includes(node) ? back.splice(0, 1) : [node],
  );
  const kept = [...wanted, ...back];
  const state = stepped(topic, partition, {
    // The target may have put those that stay in another order, and that is taken back as well.
    replicas: [...(sameMembers(kept, former) ? former : kept), ...surplus, ...adding],
    adding: [],
    removing: [...surplus, ...adding],
  });
  const event = eventOf(hosted, state, 'reassignment-cancelled', reason);
  const steps = reassignmentSteps(image, { topic, partition: state }, terms);
  return [
    [changed(topic.topicId, state), ...steps.records],
    [event, ...steps.events],
  ];
}

/**
 * Who goes at a cancel beside those that were to come: a reassignment that took the place of another one has
 * the old and the new replicas of that. The old ones stay, but none of them in the place of one that has more.
 */
function surplusOf(image: MetadataImage, { topic, partition }: HostedPartition): readonly NodeId[] {
  const { replicas, adding, formerReplicas: former, isr, elr } = partition;
  // A move that a controller of an earlier version has touched does not say where it began.
  if (former.length === 0) return [];
  const old = former.filter((node) => isr.includes(node));
  const ranks = [continuedByRack(image, old, without(isr, adding)), elr, former, replicas];
  const ranked = without(ranks.reduce(union), adding).filter((node) => replicas.includes(node));
  return ranked.slice(Math.max(former.length, replicasAskedBy(topic)));
}

function replicasAskedBy({ settings }: TopicImage): number {
  const { minInsyncReplicas = 1, semiSyncReplicas } = settings;
  return Math.max(minInsyncReplicas, semiSyncReplicas === 'majority' ? 1 : semiSyncReplicas);
}

function targetFault(
  image: MetadataImage,
  hosted: HostedPartition,
  target: readonly NodeId[],
): Refused | undefined {
  const { topic, partition } = hosted;
  const no = (why: string, facts = {}): Refused =>
    refused('INVALID_REASSIGNMENT', `${subjectOf(hosted)}: ${why}`, facts);
  // One that only drops replicas may wait for ever for a broker that died: another one takes its place.
  if (partition.adding.length > 0) return no('a reassignment is running; cancel it or wait');
  if (new Set(target).size < target.length)
    return no(`replicas ${target.join(',')} repeat a broker`);
  const most = Math.floor(limits.maxReplicationFactor / 2);
  if (target.length > most) return no(`${target.length} replicas; expected 1 to ${most}`);
  for (const node of target) {
    const broker = image.brokers.get(node);
    if (broker === undefined) return no(`broker ${node} is not registered`, { nodeId: node });
    const isAdded = !standing(partition).includes(node);
    if (isAdded && broker.intent === 'remove') return no(`broker ${node} is being removed`);
    if (isAdded && broker.state !== 'active') return no(`broker ${node} is ${broker.state}`);
  }
  const least = replicasAskedBy(topic);
  if (target.length < least) return no(`${target.length} replicas; the topic asks for ${least}`);
  const all = union(target, partition.replicas).length;
  if (all > limits.maxReplicationFactor)
    return no(`${all} replicas at once; wait for those that go`);
  const wanted = stayingReplicas(partition);
  const isSame = target.length === wanted.length && target.every((node, i) => node === wanted[i]);
  if (isSame) return no(`replicas are ${target.join(',')} already, or will be`);
  return roomFault(image, { partitions: 0, replicas: target.length - wanted.length });
}

/** Who has not to catch up first to be one of the target: it was to stay, or is in sync. */
function standing(state: PartitionState): readonly NodeId[] {
  return union(stayingReplicas(state), state.isr);
}

/**
 * Of a reassignment that gives way: replicas that count for nothing any more. Kept, they would pile up with
 * each one that gives way, and their brokers could not be removed before the last has ended.
 * No more go than are too many: the minimum is that of those who are not added, and a cancel leaves these.
 */
function leftOver(
  state: PartitionState,
  target: readonly NodeId[],
  adding: readonly NodeId[],
): readonly NodeId[] {
  const { replicas, removing, leader, isr, elr, lastKnownElr, semiSyncMembers } = state;
  if (removing.length === 0 || leader === undefined) return [];
  const idle = without(replicas, [...target, ...isr, ...elr, ...lastKnownElr, ...semiSyncMembers]);
  const tooMany = without(replicas, adding).length - stayingReplicas(state).length;
  // Those that were to go stand last.
  return tooMany > 0 ? idle.slice(-tooMany) : [];
}

function phaseOf(before: PartitionState, after: PartitionState): string {
  if (before.adding.length > after.adding.length) return 'all added replicas are in sync';
  const isAsked = after.successor !== undefined && after.successor !== before.successor;
  if (isAsked) return 'the leader is to go';
  return after.removing.length === 0 ? 'done' : 'replicas to drop leave the in-sync set';
}

function eventOf(
  hosted: HostedPartition,
  { replicas, adding, removing, isr }: PartitionState,
  kind: EventDraft['kind'],
  reason: string,
): EventDraft {
  const evidence = {
    replicas: replicas.join(','),
    adding: adding.join(','),
    removing: removing.join(','),
    isr: isr.join(','),
  };
  return { kind, subject: subjectOf(hosted), reason, evidence };
}
