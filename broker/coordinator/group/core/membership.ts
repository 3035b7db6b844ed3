/**
 * Decisions about members: who comes, goes, falls silent or lets go of a partition. Each is a list of
 * records; what members are told of it follows from the records and is sent once they are committed.
 */
import type { MetadataImage } from '../../../../proto/metadata/image.ts';
import type { ErrorCode, ErrorFacts } from '../../../../proto/model/errors.ts';
import { limits } from '../../../../proto/model/limits.ts';
import { isAssignor } from './assignor.ts';
import type {
  AssignorName,
  GroupRecord,
  GroupState,
  Held,
  Member,
  PartitionKey,
  Subscription,
} from './group-state.ts';
import { partitionsMax, wantedPartitions } from './partition-bound.ts';
import { difference, draftOf, handOn, reconcile, topicsIn } from './reconcile.ts';
import { everyGroupRule, type GroupRules } from './rules.ts';
import { compilePattern } from './topic-pattern.ts';

export interface Refusal {
  readonly kind: 'refused';
  readonly code: ErrorCode;
  readonly message: string;
  readonly facts?: ErrorFacts;
}

/** Records to commit, in order and together; empty if there is nothing to change. */
export interface Decided {
  readonly kind: 'decided';
  readonly records: readonly GroupRecord[];
}

/** Who wants to be a member. */
export interface Joining {
  readonly member: string;
  readonly instance: string;
  readonly clientHost: string;
  readonly subscription: Subscription;
  readonly sessionTimeoutMs: number;
  /** Empty: the group's, or uniform. */
  readonly assignor: string;
  /** The latest that it was told of; 0 for a member that is new. */
  readonly generation: number;
}

/** How a member's coming or going is decided. */
export interface Manner {
  /** The others stay as they are until `decideTopicsChanged`, which serves any number of such changes with one write. */
  readonly spreadsLater?: boolean;
  /** Whether the log alone names this member: it has not come to this coordinator yet. */
  readonly isAwaited?: (member: string) => boolean;
  /** False: another broker may coordinate by now, and what is known here be outdated. */
  readonly isLeaseHeld?: boolean;
  readonly rules?: GroupRules;
}

/** Each change of a group costs work in the number of its members. */
const membersMax = 2_000;
/** Shorter ones would end by a pause of the garbage collector; longer ones would hide the dead. */
const sessionMs = { min: 1_000, max: 600_000 };
const subscribedMax = 1_000;
/** Of all members together: a change may write every member anew, and it is one batch of the group log. */
const namesBytesMax = 2 * 1024 * 1024;
/** What a name takes in a record beside its own bytes, at most. */
const nameOverhead = 3;

/** No group gets there by itself; one that was said to be beyond would soon have no next generation. */
const generationMax = 2 ** 40;

/** A static member was started again under another id: the process before it is over. */
export const replaced: Refusal = {
  kind: 'refused',
  code: 'UNKNOWN_MEMBER',
  message: 'another process took the place of this member',
  facts: { replaced: true },
};

/**
 * Who is only named by the log may be an earlier process, there again because the log has lost its end. Generations
 * do not tell: they go back with the log, and begin anew with the group. So it comes, or its session ends.
 */
const undecided = refused(
  'COORDINATOR_LOADING',
  'the group names another process of this instance, which has its session to come back',
);

/** Who comes may have taken the place under a later coordinator. With this code it looks for that one. */
const unsure = refused('NOT_COORDINATOR', 'another broker may coordinate the group by now');

/**
 * A member comes, comes back, or changes what it subscribes to. One that knows a later generation was in
 * the group before it was deleted: the group goes on behind that, so that what is older stays older.
 */
export function decideJoin(
  current: GroupState,
  joining: Joining,
  image: MetadataImage,
  { spreadsLater = false, isAwaited, isLeaseHeld = true, rules }: Manner = {},
): Decided | Refusal {
  const fault = faultOf(current, joining);
  if (fault !== undefined) return refused('INVALID_REQUEST', fault);
  const isBehind = joining.generation > current.generation;
  const group = isBehind ? { ...current, generation: joining.generation } : current;
  const draft = draftOf(group, rules);
  const known = group.members.get(joining.member);
  const before = known ?? staticBefore(group, joining.instance);
  if (known !== undefined && !isBehind && isSame(known, joining)) return decided([]);
  // It was in the group before, and away when its successor came.
  if (known === undefined && before !== undefined && joining.generation > 0) {
    if (!isLeaseHeld) return unsure;
    return isAwaited?.(before.member) ? undecided : replaced;
  }
  if (before !== undefined) draft.members.delete(before.member);
  draft.members.set(joining.member, {
    member: joining.member,
    instance: joining.instance,
    clientHost: joining.clientHost,
    subscription: joining.subscription,
    sessionTimeoutMs: joining.sessionTimeoutMs,
    held: heldAfter(group, before, joining.member),
    target: before?.target ?? new Set(),
  });
  draft.retargets = before === undefined || !isSameSubscription(before, joining);
  if (group.members.size === 0) draft.assignor = assignorNamed(joining.assignor) ?? group.assignor;
  // Who takes over a place with other topics is not to be told, even for a moment, to read the old ones.
  const isPutOff = spreadsLater && (before === undefined || !draft.retargets);
  const records = isPutOff ? difference(group, draft) : reconcile(group, draft, image);
  const mayBeFull = isPutOff || targeted(draft.members.values()) >= partitionsMax;
  const partitions = draft.retargets && mayBeFull ? wantedBy(draft.members, image) : 0;
  // Topics may have grown under the group: it goes on with what it takes of them, whoever comes and goes.
  if (partitions <= partitionsMax || partitions <= wantedBy(group.members, image))
    return decided(records);
  const fact = `the group would take ${partitions} partitions`;
  return refused('INVALID_REQUEST', `${fact}; expected at most ${partitionsMax}`);
}

/** Members leave, or their sessions have ended: what they held is free at once. */
export function decideRemoval(
  group: GroupState,
  members: readonly string[],
  image: MetadataImage,
  { spreadsLater = false, rules }: Manner = {},
): Decided {
  const draft = draftOf(group, rules);
  for (const member of members) draft.retargets = draft.members.delete(member) || draft.retargets;
  if (!draft.retargets) return decided([]);
  return decided(spreadsLater ? difference(group, draft) : reconcile(group, draft, image));
}

/**
 * A member says what it holds. What it was asked to release before the generation that it speaks of,
 * and no longer names, is free; nothing else is, since the message may be older than an assignment.
 */
export function decideOwned(
  group: GroupState,
  owned: {
    readonly member: string;
    readonly generation: number;
    readonly partitions: ReadonlySet<PartitionKey>;
  },
  rules: GroupRules = everyGroupRule,
): Decided {
  const member = group.members.get(owned.member);
  if (member === undefined) return decided([]);
  const released: PartitionKey[] = [];
  for (const [key, { revoked }] of member.held) {
    if (owned.partitions.has(key)) continue;
    const isAsked = revoked !== undefined && revoked <= owned.generation;
    if (!isAsked && rules.comparesGeneration) continue;
    released.push(key);
  }
  if (released.length === 0) return decided([]);
  const held = new Map(member.held);
  for (const key of released) held.delete(key);
  const draft = draftOf(group, rules);
  draft.members.set(member.member, { ...member, held });
  return decided(handOn(group, draft, released));
}

/** Topics came, went or grew, members did so without a spread, or this coordinator has just begun. */
export function decideTopicsChanged(group: GroupState, image: MetadataImage): Decided {
  if (group.members.size === 0) return decided([]);
  return decided(reconcile(group, { ...draftOf(group), retargets: true }, image));
}

/** What one member may hold at present, and since when. */
export function assignmentOf(member: Member): Map<PartitionKey, number> {
  const partitions = new Map<PartitionKey, number>();
  for (const [key, { given, revoked }] of member.held)
    if (revoked === undefined) partitions.set(key, given);
  return partitions;
}

function faultOf(group: GroupState, joining: Joining): string | undefined {
  const { subscription, sessionTimeoutMs, assignor } = joining;
  if (joining.member === '') return 'a member without a name';
  if (subscription.topics.length === 0 && subscription.pattern === '')
    return 'a member subscribes to topics or to a pattern';
  if (subscription.topics.length > subscribedMax)
    return `${subscription.topics.length} topics; expected at most ${subscribedMax}`;
  if (subscription.topics.some((topic) => topic.length > limits.maxTopicNameBytes))
    return `a topic name of more than ${limits.maxTopicNameBytes} bytes`;
  if (assignor !== '' && !isAssignor(assignor))
    return `assignor ${JSON.stringify(assignor)}; expected uniform or range`;
  if (sessionTimeoutMs < sessionMs.min || sessionTimeoutMs > sessionMs.max)
    return `a session of ${sessionTimeoutMs} ms; expected ${sessionMs.min} to ${sessionMs.max}`;
  if (joining.generation > Math.max(generationMax, group.generation))
    return `generation ${joining.generation}; expected at most ${generationMax}`;
  const known = group.members.get(joining.member);
  if (known && known.instance !== joining.instance && staticBefore(group, joining.instance))
    return `instance ${JSON.stringify(joining.instance)} is that of another member`;
  if (known === undefined && group.members.size >= membersMax)
    return `the group has ${membersMax} members, which is the most`;
  if (namesBytes(group, joining) > namesBytesMax)
    return `the names of the members and of what they subscribe to take more than ${namesBytesMax} bytes together`;
  const compiled = subscription.pattern === '' ? undefined : compilePattern(subscription.pattern);
  return compiled?.kind === 'fault' ? `topic pattern: ${compiled.reason}` : undefined;
}

/** With the one that joins, in the place of its earlier self. */
function namesBytes(group: GroupState, joining: Joining): number {
  let bytes = bytesOf(joining);
  for (const other of group.members.values())
    if (other.member !== joining.member) bytes += bytesOf(other);
  return bytes;
}

function bytesOf({ member, instance, clientHost, subscription }: Member | Joining): number {
  const names = [member, instance, clientHost, subscription.pattern, ...subscription.topics];
  return Buffer.byteLength(names.join('')) + nameOverhead * names.length;
}

/** Partitions that these members are to hold together. */
function targeted(members: Iterable<Member>): number {
  let count = 0;
  for (const { target } of members) count += target.size;
  return count;
}

/** Partitions that these members subscribe to together. */
function wantedBy(members: ReadonlyMap<string, Member>, image: MetadataImage): number {
  const topicsOf = topicsIn(image);
  return wantedPartitions(Array.from(members.values(), (member) => ({ topics: topicsOf(member) })));
}

function assignorNamed(name: string): AssignorName | undefined {
  return isAssignor(name) ? name : undefined;
}

/** The member of this instance name: the same process, started again under another member id. */
function staticBefore(group: GroupState, instance: string): Member | undefined {
  if (instance === '') return undefined;
  for (const member of group.members.values()) if (member.instance === instance) return member;
  return undefined;
}

/** A restarted static member gets everything anew, so that its predecessor's commits are refused. */
function heldAfter(
  group: GroupState,
  before: Member | undefined,
  member: string,
): ReadonlyMap<PartitionKey, Held> {
  if (before === undefined) return new Map();
  if (before.member === member) return before.held;
  const given = group.generation + 1;
  const held = new Map<PartitionKey, Held>();
  for (const [key, { revoked }] of before.held)
    if (revoked === undefined) held.set(key, { given, revoked });
  return held;
}

function isSame(known: Member, joining: Joining): boolean {
  return (
    isSameSubscription(known, joining) &&
    known.sessionTimeoutMs === joining.sessionTimeoutMs &&
    known.instance === joining.instance &&
    known.clientHost === joining.clientHost
  );
}

function isSameSubscription(known: Member, joining: Joining): boolean {
  const { topics, pattern } = known.subscription;
  const other = joining.subscription;
  if (pattern !== other.pattern || topics.length !== other.topics.length) return false;
  return topics.every((topic, index) => topic === other.topics[index]);
}

function decided(records: readonly GroupRecord[]): Decided {
  return { kind: 'decided', records };
}

function refused(code: ErrorCode, message: string): Refusal {
  return { kind: 'refused', code, message };
}
