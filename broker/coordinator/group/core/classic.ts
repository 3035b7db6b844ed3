/**
 * Decisions of Kafka's classic group protocol, in which a member computes the assignment. The
 * coordinator only runs a barrier, so eager and cooperative rebalancing look the same here.
 *
 * 1. `joining`: heartbeats fail until every member has rejoined. Then the generation increases.
 * 2. `syncing`: the leader has every member's metadata, and the others wait for its assignment.
 * 3. `stable`: each member can fetch its assignment. A membership change returns to step 1.
 *
 * Every step is a record, so a new coordinator continues a rebalance where the old one stopped, and
 * no generation is ever announced with two leaders or two assignments.
 */

import { copyUnpooled, totalLength } from '../../../../proto/model/primitives/buffer-retention.ts';
import {
  consumerProtocolType,
  decodeAssignment,
  decodeOwned,
  decodeSubscription,
  encodeAssignment,
  type NamedPartitions,
} from './consumer-protocol.ts';
import {
  type ClassicHead,
  type ClassicMember,
  findStaticMember,
  type GroupRecord,
  type GroupState,
} from './group-state.ts';
import {
  checkGroupType,
  type Decided,
  decided,
  identify,
  maxMembers,
  type Rejection,
  rejected,
} from './membership.ts';

export interface ClassicJoin extends Omit<ClassicMember, 'assignment' | 'downgraded'> {
  readonly protocolType: string;
  /** Whether the coordinator has just issued the member ID. Any other ID must be in the group. */
  readonly isNew: boolean;
}

/** The sender of a request, and the generation that it believes to be current. */
export interface ClassicSender {
  readonly memberId: string;
  readonly instanceId?: string | undefined;
  readonly generation: number;
}

export interface ClassicSync extends ClassicSender {
  /** If set, this and `protocol` must match the group's. */
  readonly protocolType?: string | undefined;
  readonly protocol?: string | undefined;
  /** By member ID. Only the leader's are used. */
  readonly assignments: ReadonlyMap<string, Buffer>;
}

export interface HeartbeatStatus {
  /** Set if the member must rejoin: how long it may take. */
  readonly rejoinWithinMs: number | undefined;
}

/** The members whose request for the current phase is waiting at this coordinator. */
type Arrived = Pick<ReadonlySet<string>, 'has'>;

export const rebalanceInProgress = rejected(
  'REBALANCE_IN_PROGRESS',
  'the group is rebalancing; rejoin it',
);

export const sessionTimeoutRangeMs = { min: 1_000, max: 1_800_000 };
const maxProtocols = 32;
/** Across all members. An assignment rewrites them all, so both together must fit in one batch. */
export const maxMetadataBytes = 4 * 1024 * 1024;
const maxAssignmentBytes = 3 * 1024 * 1024;
/** Upper bound on the encoding overhead of a member's record, and of each protocol in it. */
const overheadBytes = { member: 256, protocol: 16 };
const noBytes = Buffer.alloc(0);
const emptyHead: ClassicHead = { phase: 'stable', protocolType: '', protocol: '', leader: '' };

export function classicHead(group: GroupState): ClassicHead {
  return group.classic ?? emptyHead;
}

/** Adds, updates or replaces a member, and starts a rebalance if the assignment may change. */
export function decideClassicJoin(group: GroupState, join: ClassicJoin): Decided | Rejection {
  const { protocolType, isNew, ...fields } = join;
  const previous = isNew
    ? findStaticMember(group.classicMembers, join.instanceId)
    : identify(group.classicMembers, join);
  if (previous !== undefined && 'code' in previous) return previous;
  const others = [...group.classicMembers.values()].filter((other) => other !== previous);
  const rejection =
    checkGroupType(group, 'classic') ??
    checkJoinSettings(join) ??
    checkLimits(group, join, others) ??
    checkProtocols(group, join, others);
  if (rejection !== undefined) return rejection;
  const member = {
    ...fields,
    instanceId: previous?.instanceId ?? join.instanceId,
    assignment: previous?.assignment ?? noBytes,
    downgraded: isNew ? undefined : previous?.downgraded,
  };
  const head = classicHead(group);
  const records: GroupRecord[] = [];
  const phase = needsRebalance(head, previous, join, others) ? 'joining' : head.phase;
  const leader = head.leader === previous?.memberId ? join.memberId : head.leader;
  if (phase !== head.phase || leader !== head.leader || protocolType !== head.protocolType)
    records.push(headRecord(group, { phase, leader, protocolType }));
  if (previous !== undefined && isNew)
    records.push({ kind: 'member-removed', group: group.group, memberId: previous.memberId });
  if (previous === undefined || !isUnchanged(previous, join))
    records.push({ kind: 'classic-member', group: group.group, member });
  return decided(records);
}

/**
 * Starts the next generation once every member has joined. After the rebalance timeout it starts
 * without the missing static members, which stay in the group until their sessions expire.
 */
export function decideGeneration(group: GroupState, joined: Arrived, isOverdue: boolean): Decided {
  const head = classicHead(group);
  if (head.phase !== 'joining') return decided([]);
  const members = [...group.classicMembers.values()];
  const first = members.find(({ memberId }) => joined.has(memberId));
  const isComplete = members.every(({ memberId }) => joined.has(memberId));
  if (first === undefined || !(isComplete || isOverdue)) return decided([]);
  const leader = joined.has(head.leader) ? head.leader : first.memberId;
  const next = { phase: 'syncing', leader, protocol: electProtocol(members) } as const;
  return decided([headRecord(group, next, group.generation + 1)]);
}

/** Stores the leader's assignment. Any other member's request, or a repeated one, changes nothing. */
export function decideSync(group: GroupState, sync: ClassicSync): Decided | Rejection {
  const rejection = checkClassicSender(group, sync);
  if (rejection !== undefined) return rejection;
  const { phase, leader } = classicHead(group);
  // A join just before a downgrade was answered with the member's own choice of protocol.
  if (sync.generation !== group.generation) return rebalanceInProgress;
  const mismatch = checkSyncProtocol(classicHead(group), sync);
  if (mismatch !== undefined) return mismatch;
  if (phase === 'joining') return rebalanceInProgress;
  if (phase === 'stable' || sync.memberId !== leader) return decided([]);
  const bytes = totalLength([...sync.assignments.values()]);
  if (bytes > maxAssignmentBytes)
    return rejected(
      'GROUP_MAX_SIZE_REACHED',
      `the assignments have ${bytes} bytes; expected at most ${maxAssignmentBytes}`,
    );
  const records = [headRecord(group, { phase: 'stable' })];
  const owners = downgradedOwners(group);
  for (const member of group.classicMembers.values()) {
    const assignment = withholdOwned(
      sync.assignments.get(member.memberId) ?? noBytes,
      member,
      owners,
    );
    if (assignment.equals(member.assignment) && member.downgraded === undefined) continue;
    records.push({
      kind: 'classic-member',
      group: group.group,
      member: { ...member, assignment: copyUnpooled(assignment), downgraded: undefined },
    });
  }
  return decided(records);
}

/**
 * Who owns each `topic/partition` in a cooperative group that was just downgraded. Its members report
 * their epochs as generations, and older assignors believe only the claims of the highest generation.
 */
function downgradedOwners(group: GroupState): Map<string, ClassicMember> {
  const owners = new Map<string, ClassicMember>();
  if (classicHead(group).protocol !== 'cooperative-sticky') return owners;
  for (const member of group.classicMembers.values())
    for (const { topic, partitions } of member.downgraded ? reportedPartitions(member) : [])
      for (const partition of partitions) owners.set(`${topic}/${partition}`, member);
  return owners;
}

/** Removes other members' partitions from an assignment. Their owners will release them and rejoin. */
function withholdOwned(
  assignment: Buffer,
  member: ClassicMember,
  owners: ReadonlyMap<string, ClassicMember>,
): Buffer {
  const topics = owners.size > 0 ? decodeAssignment(assignment) : undefined;
  // A name with invalid UTF-8 would grow when it is encoded again.
  if (topics === undefined || topics.some(({ topic }) => topic.includes('\ufffd')))
    return assignment;
  return encodeAssignment(
    topics.map(({ topic, partitions }) => ({
      topic,
      partitions: partitions.filter(
        (index) => (owners.get(`${topic}/${index}`) ?? member) === member,
      ),
    })),
  );
}

export function checkSyncProtocol(
  { protocolType, protocol }: Pick<ClassicHead, 'protocolType' | 'protocol'>,
  sync: Partial<ClassicSync>,
): Rejection | undefined {
  if (
    (sync.protocolType ?? protocolType) === protocolType &&
    (sync.protocol ?? protocol) === protocol
  )
    return undefined;
  return rejected(
    'INCONSISTENT_GROUP_PROTOCOL',
    `the group uses protocol "${protocol}" of type "${protocolType}"`,
  );
}

/** Every member must rejoin during a rebalance. A static one is not removed for being late. */
export function heartbeatStatus(
  group: GroupState,
  sender: ClassicSender,
): HeartbeatStatus | Rejection {
  const rejection = checkClassicSender(group, sender);
  if (rejection !== undefined) return rejection;
  if (classicHead(group).phase !== 'joining') return { rejoinWithinMs: undefined };
  const isStatic = group.classicMembers.get(sender.memberId)?.instanceId !== '';
  return { rejoinWithinMs: isStatic ? Number.POSITIVE_INFINITY : phaseTimeoutMs(group) };
}

/** Removes members that left or timed out. The others must rejoin. */
export function decideClassicRemoval(group: GroupState, members: ReadonlySet<string>): Decided {
  if (members.size === 0) return decided([]);
  const head =
    members.size < group.classicMembers.size
      ? headRecord(group, { phase: 'joining' })
      : headRecord(group, { phase: 'stable', protocol: '', leader: '' }, group.generation + 1);
  const removals = Array.from(
    members,
    (memberId): GroupRecord => ({ kind: 'member-removed', group: group.group, memberId }),
  );
  return decided([head, ...removals]);
}

/** An upper bound on the size of a member's record. */
export function storedBytes(group: string, member: ClassicMember): number {
  return metadataBytes(group, member) + member.assignment.length;
}

/** How long the `joining` and `syncing` phases may each last. */
export function phaseTimeoutMs(group: GroupState): number {
  return Math.max(
    0,
    ...Array.from(group.classicMembers.values(), (member) => member.rebalanceTimeoutMs),
  );
}

/** The members to remove when the current phase has timed out. */
export function lateMembers(group: GroupState, arrived: Arrived): string[] {
  const keepsStatic = classicHead(group).phase === 'joining';
  return [...group.classicMembers.values()]
    .filter(
      ({ memberId, instanceId }) => !arrived.has(memberId) && !(keepsStatic && instanceId !== ''),
    )
    .map(({ memberId }) => memberId);
}

/** Rejects a request unless it comes from a member, in the current generation. */
export function checkClassicSender(
  group: GroupState,
  sender: ClassicSender,
): Rejection | undefined {
  const member = identify(group.classicMembers, sender);
  return 'code' in member ? member : checkGeneration(generationOf(group, member), sender);
}

/** The generation that a member's requests must state. */
export function generationOf({ generation }: GroupState, { downgraded }: ClassicMember): number {
  return downgraded?.generation === generation ? downgraded.epoch : generation;
}

export function checkGeneration(generation: number, sender: ClassicSender): Rejection | undefined {
  if (sender.generation === generation) return undefined;
  return rejected(
    'STALE_GENERATION',
    `the group is in generation ${generation}, not ${sender.generation}; rejoin it`,
  );
}

/** The member's metadata for a protocol, or undefined if it does not support the protocol. */
export function protocolMetadata(
  { protocols }: Pick<ClassicMember, 'protocols'>,
  protocol: string,
): Buffer | undefined {
  return protocols.find(({ name }) => name === protocol)?.metadata;
}

/** The topics of a classic consumer, which are the same for all its protocols. Undefined if unreadable. */
export function classicTopics({
  protocols,
}: Pick<ClassicMember, 'protocols'>): string[] | undefined {
  return decodeSubscription(protocols[0]?.metadata ?? noBytes)?.sort();
}

/** What a consumer still owned when it joined. An eager one has released everything by then. */
export function reportedPartitions({
  protocols,
}: Pick<ClassicMember, 'protocols'>): NamedPartitions[] {
  return decodeOwned(protocols[0]?.metadata ?? noBytes) ?? [];
}

function needsRebalance(
  head: ClassicHead,
  previous: ClassicMember | undefined,
  join: ClassicJoin,
  others: readonly ClassicMember[],
): boolean {
  if (previous === undefined || join.protocolType !== head.protocolType) return true;
  // A leader rejoins to ask for a rebalance, for example when a topic has gained partitions.
  if (!join.isNew)
    return (
      !hasSameProtocols(previous, join) ||
      (head.phase === 'stable' && head.leader === join.memberId)
    );
  // A static member has restarted. An assignment in progress would be for its old member ID.
  if (head.phase !== 'stable') return true;
  // Otherwise a rolling restart of static members would never switch to their new assignor.
  if (electProtocol([...others, join], head.protocol) !== head.protocol) return true;
  // Its metadata always differs after a restart, so only the topics are compared.
  return (
    head.protocolType === consumerProtocolType &&
    (classicTopics(previous)?.join() !== classicTopics(join)?.join() || isReleasing(previous))
  );
}

/** Whether a cooperative member has lost partitions, which get no owner until it starts another rebalance. */
function isReleasing(member: ClassicMember): boolean {
  const assigned = new Map(
    decodeAssignment(member.assignment)?.map(({ topic, partitions }) => [
      topic,
      new Set(partitions),
    ]),
  );
  return reportedPartitions(member).some(({ topic, partitions }) =>
    partitions.some((partition) => !assigned.get(topic)?.has(partition)),
  );
}

function isUnchanged(previous: ClassicMember, join: ClassicJoin): boolean {
  return (
    previous.memberId === join.memberId &&
    previous.sessionTimeoutMs === join.sessionTimeoutMs &&
    previous.rebalanceTimeoutMs === join.rebalanceTimeoutMs &&
    hasSameProtocols(previous, join)
  );
}

function hasSameProtocols(previous: ClassicMember, join: ClassicJoin): boolean {
  return (
    previous.protocols.length === join.protocols.length &&
    previous.protocols.every(
      ({ name, metadata }, index) =>
        name === join.protocols[index]?.name && metadata.equals(join.protocols[index].metadata),
    )
  );
}

function metadataBytes(
  group: string,
  { memberId, instanceId, clientId, protocols }: Omit<ClassicMember, 'assignment'>,
): number {
  let bytes =
    overheadBytes.member +
    Buffer.byteLength(JSON.stringify([group, memberId, instanceId, clientId]));
  for (const { name, metadata } of protocols)
    bytes += overheadBytes.protocol + Buffer.byteLength(name) + metadata.length;
  return bytes;
}

export function checkJoinSettings(join: ClassicJoin): Rejection | undefined {
  const { min, max } = sessionTimeoutRangeMs;
  if (join.sessionTimeoutMs < min || join.sessionTimeoutMs > max)
    return rejected(
      'INVALID_SESSION_TIMEOUT',
      `invalid session timeout ${join.sessionTimeoutMs} ms; expected ${min} to ${max}`,
    );
  if (join.protocols.length > maxProtocols)
    return rejected(
      'INVALID_REQUEST',
      `the member lists ${join.protocols.length} protocols; expected at most ${maxProtocols}`,
    );
  return undefined;
}

function checkLimits(
  { group }: GroupState,
  join: ClassicJoin,
  others: readonly ClassicMember[],
): Rejection | undefined {
  let bytes = 0;
  for (const member of [join, ...others]) bytes += metadataBytes(group, member);
  if (others.length < maxMembers && bytes <= maxMetadataBytes) return undefined;
  return rejected(
    'GROUP_MAX_SIZE_REACHED',
    `the group would have ${others.length + 1} members with ${bytes} bytes of metadata; expected at most ${maxMembers} and ${maxMetadataBytes}`,
  );
}

function checkProtocols(
  group: GroupState,
  join: ClassicJoin,
  others: readonly ClassicMember[],
): Rejection | undefined {
  const isSameType = others.length === 0 || join.protocolType === classicHead(group).protocolType;
  if (join.protocolType !== '' && isSameType && sharedProtocols([join, ...others]).length > 0)
    return undefined;
  return noSharedProtocol(join);
}

export function noSharedProtocol(join: ClassicJoin): Rejection {
  return rejected(
    'INCONSISTENT_GROUP_PROTOCOL',
    `the member has no protocol of type "${join.protocolType}" in common with the group`,
  );
}

function sharedProtocols(members: readonly Pick<ClassicMember, 'protocols'>[]): string[] {
  const names = members[0]?.protocols.map(({ name }) => name) ?? [];
  return names.filter((name) =>
    members.every((member) => protocolMetadata(member, name) !== undefined),
  );
}

/** Each member votes for its favourite among the protocols that all support. `current` wins a tie. */
function electProtocol(
  members: readonly Pick<ClassicMember, 'protocols'>[],
  current?: string,
): string {
  const shared = sharedProtocols(members);
  const votes = members.map(
    ({ protocols }) => protocols.find(({ name }) => shared.includes(name))?.name,
  );
  const count = (name: string): number =>
    votes.filter((vote) => vote === name).length + (name === current ? 0.5 : 0);
  return shared.sort((a, b) => count(b) - count(a))[0] ?? '';
}

function headRecord(
  group: GroupState,
  changes: Partial<ClassicHead>,
  generation = group.generation,
): GroupRecord {
  const classic = { ...classicHead(group), ...changes };
  return { kind: 'head', group: group.group, generation, assignor: group.assignor, classic };
}
