/**
 * Membership decisions: join, leave, session expiry and partition release. Each returns the records
 * to write. Members are sent their new assignments once those records are committed.
 */
import {
  type ErrorCode,
  type ErrorDetails,
  HighwaterError,
} from '../../../../proto/model/errors.ts';
import type { PartitionKey } from '../../../../proto/model/ids.ts';
import { limits } from '../../../../proto/model/limits/limits.ts';
import { isAssignor } from './assignors.ts';
import {
  type AssignorName,
  findStaticMember,
  type GroupRecord,
  type GroupState,
  type GroupType,
  groupType,
  isMixedMember,
  type Member,
  memberCount,
  type Ownership,
  type PollingState,
  type Subscription,
} from './group-state.ts';
import {
  awaitsPatterns,
  countSubscribedPartitions,
  createDraft,
  diffToRecords,
  maxGroupPartitions,
  reassignReleased,
  reconcile,
  type TopicCatalog,
} from './reconcile.ts';

export interface Rejection {
  readonly kind: 'rejected';
  readonly code: ErrorCode;
  readonly message: string;
  readonly details?: ErrorDetails;
}

/** Records to commit atomically and in order. Empty if nothing changes. */
export interface Decided {
  readonly kind: 'decided';
  readonly records: readonly GroupRecord[];
}

export interface JoinRequest {
  readonly memberId: string;
  readonly instanceId: string;
  readonly clientId: string;
  readonly subscription: Subscription;
  readonly sessionTimeoutMs: number;
  /** Only honoured for the first member that is not classic. Empty keeps the group's assignor. */
  readonly assignor: string;
  /** The latest generation that the member has seen. 0 for a new member. */
  readonly generation: number;
  readonly polling?: PollingState | undefined;
}

/** The partitions that a member owns after applying the assignment of `generation`. */
export interface OwnedReport {
  readonly memberId: string;
  readonly generation: number;
  readonly partitions: ReadonlySet<PartitionKey>;
}

export interface MembershipOptions {
  /**
   * Leaves other members unchanged until `decideRebalance`, which covers many changes in one write.
   */
  readonly deferRebalance?: boolean;
  /** Whether a member was loaded from the log and has not connected to this coordinator yet. */
  readonly isAwaited?: (memberId: string) => boolean;
  /** False if another broker may have become the coordinator, so this state may be outdated. */
  readonly isLeaseHeld?: boolean;
}

/** Every change to a group takes time proportional to its member count. */
export const maxMembers = 2_000;
/** A shorter session could expire in a GC pause. A longer one would hide dead members. */
const sessionTimeoutRangeMs = { min: 1_000, max: 600_000 };
/** Large enough for a sink connector that subscribes to one topic per table of many databases. */
const maxSubscribedTopics = 10_000;
/** Across all members: a rebalance may rewrite every member, and must fit in one batch. */
const maxNameBytes = 2 * 1024 * 1024;
/** Upper bound on the encoding overhead of one name. */
const nameOverhead = 3;

/** Stops a client from claiming a generation close to overflowing Kafka's 32-bit fields. */
const maxGeneration = 2 ** 30;

/** The error for a static member whose instance has rejoined under a new member ID. */
export const memberReplaced: Rejection = {
  kind: 'rejected',
  code: 'UNKNOWN_MEMBER',
  message: 'this member was replaced by another process with the same instance ID',
  details: { replaced: true },
};

export const unknownMember = rejected(
  'UNKNOWN_MEMBER',
  'the member is not in the group; rejoin it',
);
export const instanceFenced = rejected('FENCED_INSTANCE_ID', memberReplaced.message);

/**
 * A member known only from the log may be an older process, resurrected because the log lost its
 * tail. Generations cannot tell which process is newer: they roll back with the log, and restart
 * when a group is recreated. So wait until that member reconnects or its session expires.
 */
const instanceContested = rejected(
  'COORDINATOR_LOADING',
  'another process is registered with this instance ID; waiting for it to reconnect or time out',
);

/**
 * The joiner may be the rightful instance under a newer coordinator, so send it to look for one.
 */
const leaseLost = rejected(
  'NOT_COORDINATOR',
  'this broker has lost its lease and may no longer be the group coordinator',
);

/**
 * Handles a new member, a reconnect or a subscription change. A member that reports a higher
 * generation than the group's was in the group before it was deleted. The group then continues from
 * that generation, so that old commits stay fenced.
 */
export function decideJoin(
  current: GroupState,
  request: JoinRequest,
  catalog: TopicCatalog,
  { deferRebalance = false, isAwaited, isLeaseHeld = true }: MembershipOptions = {},
): Decided | Rejection {
  const conflict = checkGroupType(current, 'consumer');
  if (conflict !== undefined) return conflict;
  const problem =
    validateJoin(current, request) ?? catalog.validatePattern(request.subscription.pattern);
  if (problem !== undefined) return rejected('INVALID_REQUEST', problem);
  const isBehind = request.generation > current.generation;
  const group = isBehind ? { ...current, generation: request.generation } : current;
  const draft = createDraft(group);
  const known = group.members.get(request.memberId);
  const previous = known ?? findStaticMember(group.members, request.instanceId);
  if (known !== undefined && !isBehind && isUnchanged(known, request)) return decided([]);
  // The joiner is a former member, and its instance was taken over while it was disconnected.
  if (known === undefined && previous !== undefined && request.generation > 0) {
    if (!isLeaseHeld) return leaseLost;
    return isAwaited?.(previous.memberId) ? instanceContested : memberReplaced;
  }
  if (previous !== undefined) draft.members.delete(previous.memberId);
  const member: Member = {
    memberId: request.memberId,
    instanceId: request.instanceId,
    clientId: request.clientId,
    subscription: request.subscription,
    sessionTimeoutMs: request.sessionTimeoutMs,
    held: inheritPartitions(group, previous, request.memberId),
    target: previous?.target ?? new Set(),
    polling: request.polling,
  };
  draft.members.set(request.memberId, member);
  draft.needsNewTargets = previous === undefined || !isSameSubscription(previous, request);
  if (group.members.values().every(isMixedMember))
    draft.assignor = parseAssignor(request.assignor) ?? group.assignor;
  // Never defer a subscription change: the member would briefly be assigned its old topics.
  const isDeferred = deferRebalance && (previous === undefined || !draft.needsNewTargets);
  if (draft.needsNewTargets && awaitsPatterns(draft, catalog))
    draft.members.set(request.memberId, { ...member, target: new Set() });
  const records = isDeferred ? diffToRecords(group, draft) : reconcile(group, draft, catalog);
  const mayBeFull =
    isDeferred || countTargetPartitions(draft.members.values()) >= maxGroupPartitions;
  const partitions =
    draft.needsNewTargets && mayBeFull ? countGroupPartitions(draft.members, catalog) : 0;
  const excess = catalog.explainIgnored(request.subscription);
  if (excess !== undefined) return rejected('INVALID_REQUEST', excess);
  // Topics may have grown past the limit on their own. Reject only a join that adds to the excess.
  if (
    partitions <= maxGroupPartitions ||
    partitions <= countGroupPartitions(group.members, catalog)
  )
    return decided(records);
  const reason = `the group would subscribe to ${partitions} partitions`;
  return rejected('INVALID_REQUEST', `${reason}; expected at most ${maxGroupPartitions}`);
}

/** Removes members that left or timed out. Their partitions are available immediately. */
export function decideRemoval(
  group: GroupState,
  members: readonly string[],
  catalog: TopicCatalog,
  { deferRebalance = false }: MembershipOptions = {},
): Decided {
  const draft = createDraft(group);
  for (const memberId of members)
    draft.needsNewTargets = draft.members.delete(memberId) || draft.needsNewTargets;
  if (!draft.needsNewTargets) return decided([]);
  return decided(deferRebalance ? diffToRecords(group, draft) : reconcile(group, draft, catalog));
}

/**
 * Handles a member's report of the partitions it owns. A missing partition counts as released only
 * if it was revoked in or before the report's generation, because the report may predate the latest
 * assignment.
 */
export function decideOwned(group: GroupState, owned: OwnedReport): Decided {
  const member = group.members.get(owned.memberId);
  if (member === undefined) return decided([]);
  const released: PartitionKey[] = [];
  for (const [key, { revoked }] of member.held) {
    if (owned.partitions.has(key)) continue;
    // A report from an earlier generation cannot release what was revoked since (rule consumer-groups).
    if (revoked !== undefined && revoked <= owned.generation) released.push(key);
  }
  if (released.length === 0) return decided([]);
  const held = new Map(member.held);
  for (const key of released) held.delete(key);
  const draft = createDraft(group);
  draft.members.set(member.memberId, { ...member, held });
  return decided(reassignReleased(group, draft, released));
}

/** Recomputes the target assignment after a topic change, a deferred rebalance or a failover. */
export function decideRebalance(group: GroupState, catalog: TopicCatalog): Decided {
  if (group.members.size === 0) return decided([]);
  return decided(reconcile(group, { ...createDraft(group), needsNewTargets: true }, catalog));
}

/** The partitions that a member may consume now, each with the generation that assigned it. */
export function currentAssignment(member: Member): Map<PartitionKey, number> {
  const partitions = new Map<PartitionKey, number>();
  for (const [key, { assignedGeneration, revoked }] of member.held)
    if (revoked === undefined) partitions.set(key, assignedGeneration);
  return partitions;
}

/** Rejects a member of one protocol while the group has members of another. */
export function checkGroupType(group: GroupState, type: GroupType): Rejection | undefined {
  if (memberCount(group) === 0 || groupType(group) === type) return undefined;
  const message = `group "${group.group}" has members that use the ${groupType(group)} protocol; stop them before joining with the ${type} protocol`;
  return rejected('INCONSISTENT_GROUP_PROTOCOL', message);
}

/** Finds the sender of a Kafka request, unless it was removed or its instance was taken over. */
export function identify<Found extends Pick<Member, 'memberId' | 'instanceId'>>(
  members: ReadonlyMap<string, Found>,
  {
    memberId,
    instanceId = '',
  }: { readonly memberId: string; readonly instanceId?: string | undefined },
): Found | Rejection {
  const found = members.get(memberId);
  if (found !== undefined && (instanceId === '' || instanceId === found.instanceId)) return found;
  return findStaticMember(members, instanceId) === undefined ? unknownMember : instanceFenced;
}

function validateJoin(group: GroupState, request: JoinRequest): string | undefined {
  const { subscription, sessionTimeoutMs, assignor } = request;
  if (request.memberId === '') return 'the member ID must not be empty';
  // Kafka's clients stay in the group while they subscribe to nothing.
  if (subscription.topics.length === 0 && subscription.pattern === '' && !request.polling)
    return 'a member must subscribe to at least one topic or to a pattern';
  const problem = validateTopicNames(subscription.topics);
  if (problem !== undefined) return problem;
  if (assignor !== '' && !isAssignor(assignor))
    return `unknown assignor ${JSON.stringify(assignor)}; expected uniform or range`;
  // Kafka's protocols have their own ranges.
  if (
    !request.polling &&
    (sessionTimeoutMs < sessionTimeoutRangeMs.min || sessionTimeoutMs > sessionTimeoutRangeMs.max)
  )
    return `invalid session timeout ${sessionTimeoutMs} ms; expected ${sessionTimeoutRangeMs.min} to ${sessionTimeoutRangeMs.max}`;
  if (request.generation > Math.max(maxGeneration, group.generation))
    return `invalid generation ${request.generation}; expected at most ${maxGeneration}`;
  const known = group.members.get(request.memberId);
  if (
    known &&
    known.instanceId !== request.instanceId &&
    findStaticMember(group.members, request.instanceId)
  )
    return `instance ID ${JSON.stringify(request.instanceId)} is in use by another member`;
  if (known === undefined && group.members.size >= maxMembers)
    return `the group has reached the limit of ${maxMembers} members`;
  if (groupNameBytes(group, request) > maxNameBytes)
    return `the group's member IDs and subscribed topic names exceed ${maxNameBytes} bytes in total`;
  return undefined;
}

/** Returns the problem with a subscription's topic names, if there is one. */
export function validateTopicNames(topics: readonly string[]): string | undefined {
  if (topics.length > maxSubscribedTopics)
    return `the subscription lists ${topics.length} topics; expected at most ${maxSubscribedTopics}`;
  if (topics.some((topic) => topic.length > limits.maxTopicNameBytes))
    return `the subscription has a topic name longer than ${limits.maxTopicNameBytes} bytes`;
  return undefined;
}

/** The size of all names in the group once the join is applied. */
function groupNameBytes(group: GroupState, request: JoinRequest): number {
  let bytes = memberNameBytes(request);
  for (const other of group.members.values())
    if (other.memberId !== request.memberId) bytes += memberNameBytes(other);
  return bytes;
}

function memberNameBytes({
  memberId,
  instanceId,
  clientId,
  subscription,
  polling,
}: Member | JoinRequest): number {
  const names = [memberId, instanceId, clientId, subscription.pattern, ...subscription.topics];
  names.push(...(polling?.classic?.protocols ?? []));
  if (subscription.subscriber !== undefined) names.push(JSON.stringify(subscription.subscriber));
  return Buffer.byteLength(names.join('')) + nameOverhead * names.length;
}

export function countTargetPartitions(members: Iterable<Member>): number {
  let count = 0;
  for (const { target } of members) count += target.size;
  return count;
}

function countGroupPartitions(members: ReadonlyMap<string, Member>, catalog: TopicCatalog): number {
  return countSubscribedPartitions(
    Array.from(members.values(), ({ subscription }) => ({ topics: catalog.resolve(subscription) })),
  );
}

function parseAssignor(name: string): AssignorName | undefined {
  return isAssignor(name) ? name : undefined;
}

/**
 * A restarted static member inherits its partitions in a new generation, which fences old commits.
 */
function inheritPartitions(
  group: GroupState,
  previous: Member | undefined,
  memberId: string,
): ReadonlyMap<PartitionKey, Ownership> {
  if (previous === undefined) return new Map();
  if (previous.memberId === memberId) return previous.held;
  const assignedGeneration = group.generation + 1;
  const held = new Map<PartitionKey, Ownership>();
  for (const [key, { revoked }] of previous.held)
    if (revoked === undefined) held.set(key, { assignedGeneration, revoked });
  return held;
}

function isUnchanged(known: Member, request: JoinRequest): boolean {
  return (
    isSameSubscription(known, request) &&
    known.sessionTimeoutMs === request.sessionTimeoutMs &&
    known.polling?.rebalanceTimeoutMs === request.polling?.rebalanceTimeoutMs &&
    known.polling?.classic?.protocols.join() === request.polling?.classic?.protocols.join() &&
    known.polling?.isAway === request.polling?.isAway &&
    known.instanceId === request.instanceId &&
    known.clientId === request.clientId
  );
}

function isSameSubscription(known: Member, request: JoinRequest): boolean {
  const { topics, pattern, subscriber } = known.subscription;
  const other = request.subscription;
  if (JSON.stringify(subscriber) !== JSON.stringify(other.subscriber)) return false;
  if (pattern !== other.pattern || topics.length !== other.topics.length) return false;
  return topics.every((topic, index) => topic === other.topics[index]);
}

export function decided(records: readonly GroupRecord[]): Decided {
  return { kind: 'decided', records };
}

export function rejected(code: ErrorCode, message: string): Rejection {
  return { kind: 'rejected', code, message };
}

export function toError({ code, message, details = {} }: Rejection): HighwaterError {
  return new HighwaterError(code, message, { details });
}
