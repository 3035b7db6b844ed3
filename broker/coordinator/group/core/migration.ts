/**
 * Lets a live group move between the classic protocol and assignment by the coordinator.
 *
 * The first KIP-848 or native member upgrades a classic group to a mixed one. Its classic members
 * become polling members that nobody leads: a heartbeat tells one to rejoin when its partitions have
 * changed, its join releases what it no longer owns, and its sync returns its assignment. What it
 * takes for the generation is its member epoch. A group with only classic members is downgraded.
 *
 * Neither conversion moves a partition or fences a member, so commits keep working through both.
 */

import { type PartitionKey, parsePartitionKey, partitionKey } from '../../../../proto/model/ids.ts';
import { invariant } from '../../../../proto/model/invariant.ts';
import {
  type ClassicJoin,
  type ClassicSender,
  type ClassicSync,
  checkGeneration,
  checkJoinSettings,
  checkSyncProtocol,
  classicHead,
  classicTopics,
  generationOf,
  type HeartbeatStatus,
  maxMetadataBytes,
  noSharedProtocol,
  reportedPartitions,
  storedBytes,
} from './classic.ts';
import {
  consumerProtocolType,
  decodeAssignment,
  encodeAssignment,
  encodeSubscription,
  hasAssignorData,
  type NamedPartitions,
} from './consumer-protocol.ts';
import {
  type ClassicMember,
  findStaticMember,
  type GroupRecord,
  type GroupState,
  isMixedMember,
  type Member,
  type MixedMember,
  type Ownership,
} from './group-state.ts';
import {
  type Decided,
  decided,
  identify,
  type JoinRequest,
  type Rejection,
  rejected,
  unknownMember,
  validateTopicNames,
} from './membership.ts';
import {
  createDraft,
  diffToRecords,
  maxGroupPartitions,
  reassignReleased,
  type TopicCatalog,
} from './reconcile.ts';

/** `state` is the group after the records, so that a join can be decided before either is written. */
export interface Upgrade extends Decided {
  readonly state: GroupState;
}

/** Assignors that need no data with an assignment, although librdkafka echoes the subscription's. */
const standardAssignors = new Set(['range', 'roundrobin', 'sticky', 'cooperative-sticky']);

/** Converts a classic group with members to a mixed one. Leaves any other group unchanged. */
export function decideUpgrade(group: GroupState, catalog: TopicCatalog): Upgrade | Rejection {
  if (group.classicMembers.size === 0) return { ...decided([]), state: group };
  const refuse = (reason: string): Rejection =>
    rejected(
      'INCONSISTENT_GROUP_PROTOCOL',
      `classic group "${group.group}" cannot change protocol while it has members, because ${reason}; stop them first`,
    );
  const draft = createDraft(group);
  const taken = new Set<PartitionKey>();
  const assignments = new Map<ClassicMember, ReadonlySet<PartitionKey>>();
  for (const member of group.classicMembers.values()) {
    const problem = upgradeProblem(group, member);
    if (problem !== undefined) return refuse(problem);
    const assigned = toKeys(decodeAssignment(member.assignment) ?? [], catalog);
    if (claim(taken, assigned).length < assigned.size)
      return refuse('its assignor gives a partition to several members');
    assignments.set(member, assigned);
  }
  for (const [member, assigned] of assignments) {
    // A cooperative member keeps what its latest assignment took away until it rejoins.
    const unreleased = claim(taken, toKeys(reportedPartitions(member), catalog));
    draft.members.set(member.memberId, toMixedMember(group, member, assigned, unreleased));
  }
  if (taken.size > maxGroupPartitions)
    return refuse(`it has ${taken.size} partitions, and the limit is ${maxGroupPartitions}`);
  const state = {
    ...group,
    generation: group.generation + 1,
    members: draft.members,
    classic: undefined,
    classicMembers: new Map(),
  };
  return { ...decided(diffToRecords(group, draft)), state };
}

function upgradeProblem(group: GroupState, member: ClassicMember): string | undefined {
  const { protocolType, protocol } = classicHead(group);
  const { memberId, assignment } = member;
  if (protocolType !== consumerProtocolType) return `its protocol type is "${protocolType}"`;
  const topics = classicTopics(member);
  if (topics === undefined || (assignment.length > 0 && !decodeAssignment(assignment)))
    return `the subscription or assignment of member "${memberId}" is malformed`;
  if (hasAssignorData(assignment) && !standardAssignors.has(protocol))
    return `its assignor "${protocol}" sends custom data with each assignment`;
  return validateTopicNames(topics);
}

/** Adds the keys to `taken`, and returns those that were not there yet. */
function claim(taken: Set<PartitionKey>, keys: Iterable<PartitionKey>): PartitionKey[] {
  const free = [...keys].filter((key) => !taken.has(key));
  for (const key of free) taken.add(key);
  return free;
}

function toMixedMember(
  group: GroupState,
  member: ClassicMember,
  assigned: ReadonlySet<PartitionKey>,
  unreleased: readonly PartitionKey[],
): Member {
  const epoch = generationOf(group, member);
  const held = new Map<PartitionKey, Ownership>();
  for (const key of assigned) held.set(key, { assignedGeneration: epoch, revoked: undefined });
  for (const key of unreleased) held.set(key, { assignedGeneration: epoch, revoked: epoch });
  // This includes any partitions that this broker does not know.
  const listed = decodeAssignment(member.assignment)?.flatMap(({ partitions }) => partitions);
  const isSettled =
    classicHead(group).phase === 'stable' &&
    unreleased.length === 0 &&
    listed?.length === assigned.size;
  return { ...memberSettings(member, epoch, !isSettled), held, target: assigned };
}

function memberSettings(
  member: Omit<ClassicMember, 'assignment'>,
  epoch: number,
  owesJoin: boolean,
): Omit<MixedMember, 'held' | 'target'> {
  const { memberId, instanceId, clientId, clientHost, sessionTimeoutMs, rebalanceTimeoutMs } =
    member;
  const classic = { protocols: member.protocols.map(({ name }) => name), owesJoin };
  return {
    memberId,
    instanceId,
    clientId,
    sessionTimeoutMs,
    subscription: { topics: [...new Set(classicTopics(member))], pattern: '' },
    polling: { epoch, previousEpoch: 0, isAway: false, rebalanceTimeoutMs, clientHost, classic },
  };
}

/**
 * Converts a mixed group that has only classic members left, and starts a classic rebalance. A group
 * that would exceed the size of a classic one stays mixed, which its members do not notice.
 */
export function decideDowngrade(state: GroupState, catalog: TopicCatalog): Decided {
  const mixed = [...state.members.values()];
  if (!mixed.every(isMixedMember) || mixed[0] === undefined) return decided([]);
  // Such a member's commits are fenced by partition, which a classic group cannot do.
  if (mixed.some(({ polling }) => polling.classic.owesJoin)) return decided([]);
  const { group, assignor } = state;
  const generation = state.generation + 1;
  const classic = {
    phase: 'joining',
    protocolType: consumerProtocolType,
    protocol: mixed[0].polling.classic.protocols.find((name) => allSupport(mixed, name)) ?? '',
    leader: mixed[0].memberId,
  } as const;
  const members = mixed.map((member) => toClassicMember(member, generation, catalog));
  if (members.reduce((sum, member) => sum + storedBytes(group, member), 0) > maxMetadataBytes)
    return decided([]);
  return decided([
    { kind: 'head', group, generation, assignor, classic },
    ...members.map((member): GroupRecord => ({ kind: 'classic-member', group, member })),
  ]);
}

/** The assignment is all that the member may still own, in case the group is upgraded again. */
function toClassicMember(
  { memberId, instanceId, clientId, sessionTimeoutMs, subscription, held, polling }: MixedMember,
  generation: number,
  catalog: TopicCatalog,
): ClassicMember {
  const { epoch, clientHost, rebalanceTimeoutMs, classic } = polling;
  const metadata = encodeSubscription(subscription.topics);
  const sent = [...held].filter(([, { assignedGeneration }]) => assignedGeneration <= epoch);
  return {
    memberId,
    instanceId,
    clientId,
    clientHost,
    sessionTimeoutMs,
    rebalanceTimeoutMs,
    protocols: classic.protocols.map((name) => ({ name, metadata })),
    assignment: encodeHeld(sent, catalog),
    downgraded: { generation, epoch },
  };
}

/** Translates a classic member's join of a mixed group. `decideRejoin` must follow it. */
export function classicAsJoin(group: GroupState, join: ClassicJoin): JoinRequest | Rejection {
  const known = join.isNew ? undefined : identifyMixed(group, join);
  if (known !== undefined && 'code' in known) return known;
  const rejection = checkJoinSettings(join);
  if (rejection !== undefined) return rejection;
  const previous = known ?? findStaticMember(group.members, join.instanceId);
  const others = [...group.members.values()].filter((other) => other !== previous);
  const isCompatible =
    join.protocolType === consumerProtocolType &&
    classicTopics(join) !== undefined &&
    join.protocols.some(({ name }) => allSupport(others, name));
  if (!isCompatible) return noSharedProtocol(join);
  return {
    ...memberSettings(join, known?.polling.epoch ?? 0, true),
    instanceId: known?.instanceId ?? join.instanceId,
    assignor: '',
    generation: 0,
  };
}

/**
 * Frees the revoked partitions that a joining member does not report as owned. Every join starts an
 * epoch, because an eager member rereads even the partitions that it keeps from their committed offsets.
 */
export function decideRejoin(group: GroupState, join: ClassicJoin, catalog: TopicCatalog): Decided {
  const member = identifyMixed(group, join);
  invariant(!('code' in member), 'a member rejoins only after its join was accepted');
  const owned = toKeys(reportedPartitions(join), catalog);
  const revoked = [...member.held].filter(([, entry]) => entry.revoked !== undefined);
  const released = revoked.map(([key]) => key).filter((key) => !owned.has(key));
  const held = new Map(member.held);
  for (const key of released) held.delete(key);
  const { polling } = memberSettings(join, group.generation + 1, released.length < revoked.length);
  const draft = createDraft(group);
  draft.members.set(member.memberId, { ...member, held, polling });
  return decided(reassignReleased(group, draft, released));
}

/** Finds the classic member of a mixed group that sent a heartbeat or a sync in its current epoch. */
export function findMixedSender(
  group: GroupState,
  sender: ClassicSender & Partial<ClassicSync>,
): MixedMember | Rejection {
  const member = identifyMixed(group, sender);
  if ('code' in member) return member;
  const { epoch, classic } = member.polling;
  // A sync may follow a join from before the upgrade, which could name any of the member's protocols.
  const protocol =
    classic.protocols.find((name) => name === sender.protocol) ?? classic.protocols[0] ?? '';
  return (
    checkGeneration(epoch, sender) ??
    checkSyncProtocol({ protocolType: consumerProtocolType, protocol }, sender) ??
    member
  );
}

/** A member must rejoin if it has partitions to release or to receive. */
export function mixedHeartbeatStatus(
  group: GroupState,
  sender: ClassicSender,
): HeartbeatStatus | Rejection {
  const member = findMixedSender(group, sender);
  if ('code' in member) return member;
  const { epoch, classic, rebalanceTimeoutMs } = member.polling;
  const hasChanged = member.held
    .values()
    .some(({ assignedGeneration, revoked }) => revoked !== undefined || assignedGeneration > epoch);
  return { rejoinWithinMs: hasChanged || classic.owesJoin ? rebalanceTimeoutMs : undefined };
}

/**
 * The member's assignment as of its latest join. A later revocation waits for the next join: if it
 * were sent now and then cancelled, nothing would tell the member to take the partition back.
 */
export function mixedAssignment(
  { held, polling: { epoch } }: MixedMember,
  catalog: TopicCatalog,
): Buffer {
  const assigned = [...held].filter(
    ([, { assignedGeneration, revoked }]) =>
      assignedGeneration <= epoch && (revoked === undefined || revoked > epoch),
  );
  return encodeHeld(assigned, catalog);
}

function identifyMixed(
  group: GroupState,
  sender: Omit<ClassicSender, 'generation'>,
): MixedMember | Rejection {
  const member = identify(group.members, sender);
  return 'code' in member || isMixedMember(member) ? member : unknownMember;
}

/** Whether every classic member has this protocol. They need one in common after a downgrade. */
function allSupport(members: readonly Member[], protocol: string): boolean {
  return members.every(({ polling }) => polling?.classic?.protocols.includes(protocol) ?? true);
}

/** Leaves out partitions that do not exist. */
function toKeys(named: readonly NamedPartitions[], catalog: TopicCatalog): Set<PartitionKey> {
  const byName = Map.groupBy(named, ({ topic }) => topic);
  const keys = new Set<PartitionKey>();
  for (const topic of catalog.resolve({ topics: [...byName.keys()], pattern: '' }))
    for (const partition of byName.get(topic.name)?.flatMap(({ partitions }) => partitions) ?? [])
      if (partition < topic.partitions) keys.add(partitionKey(topic.topicId, partition));
  return keys;
}

function encodeHeld(held: readonly [PartitionKey, Ownership][], catalog: TopicCatalog): Buffer {
  const byTopic = Map.groupBy(
    held.map(([key]) => parsePartitionKey(key)),
    ({ topicId }) => catalog.nameOf(topicId),
  );
  return encodeAssignment(
    [...byTopic].flatMap(([topic, entries]) =>
      topic === undefined ? [] : { topic, partitions: entries.map(({ partition }) => partition) },
    ),
  );
}
