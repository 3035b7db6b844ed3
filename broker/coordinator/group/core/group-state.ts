/**
 * The state of a consumer group, built by replaying its records in `__groups`. Nothing else about a
 * group is persistent, so a coordinator failover is just a replay.
 *
 * Invariants:
 * 1. At most one member holds a partition.
 * 2. A partition is reassigned only after its holder has released it or has been removed.
 * 3. The generation increases whenever a member's held or target partitions change.
 */

import type { PartitionKey, ProducerId } from '../../../../proto/model/ids.ts';
import { anonymousName } from '../../../../proto/model/limits/client-state.ts';
import type { LeaderEpoch, Offset } from '../../../../proto/model/offset.ts';
import type { ProducerIdentity } from '../../transaction/core/transaction-state.ts';
import { addedBytes, emptyGroupBytes } from './group-size.ts';

export type AssignorName = 'uniform' | 'range';

/** One group. Only `replay` changes it. */
export interface GroupState {
  readonly group: string;
  /** The principal that is charged for the group. */
  owner: string;
  /** The estimated heap use of the whole group. */
  bytes: number;
  /** Increases with each change of membership or assignment. 0 if the group only has offsets. */
  generation: number;
  /**
   * Wall-clock time of the last generation change. For an empty group, when the last member left.
   */
  changedAtMs: number;
  assignor: AssignorName;
  /** The members whose partitions the coordinator assigns. Empty in a classic group. */
  readonly members: Map<string, Member>;
  /** Set if the latest members used the classic protocol. */
  classic: ClassicHead | undefined;
  readonly classicMembers: Map<string, ClassicMember>;
  /** The workers of the queue of this name. Empty while there are other members. */
  readonly shareMembers: Map<string, ShareMember>;
  /** By member ID. It has only the members that a coordinator inherited and is still waiting for. */
  readonly waits: Map<string, MemberWait>;
  readonly offsets: Map<PartitionKey, OffsetRecord>;
  readonly pendingOffsets: Map<ProducerId, PendingOffsets>;
}

/** The offsets of one unfinished transaction. `order` rises with each pending offset of a partition. */
export interface PendingOffsets {
  readonly writer: ProducerIdentity;
  readonly offsets: Map<PartitionKey, { readonly offset: OffsetRecord; readonly order: number }>;
}

/** A group member. Any change rewrites the whole member as one record. */
export interface Member {
  readonly memberId: string;
  /** The static member ID (Kafka's `group.instance.id`). Empty for a dynamic member. */
  readonly instanceId: string;
  readonly clientId: string;
  readonly subscription: Subscription;
  readonly sessionTimeoutMs: number;
  /** Partitions that were assigned to the member and that it has not released yet. */
  readonly held: ReadonlyMap<PartitionKey, Ownership>;
  /** Partitions that the member will hold once the rebalance completes. */
  readonly target: ReadonlySet<PartitionKey>;
  /** Set for a Kafka member, which polls for its assignment instead of keeping a stream open. */
  readonly polling?: PollingState | undefined;
}

export interface PollingState {
  /** The member has been sent no partition that was given after this generation. 0 at first. */
  readonly epoch: number;
  /** Still accepted in a heartbeat, because the response with `epoch` may have been lost. */
  readonly previousEpoch: number;
  /** Whether this static member has shut down. Its partitions wait for its next process. */
  readonly isAway: boolean;
  /** How long the member may take to release revoked partitions. */
  readonly rebalanceTimeoutMs: number;
  readonly clientHost: string;
  /** Set for a classic member of a mixed group. */
  readonly classic?: MixedState | undefined;
}

interface MixedState {
  /** The names of the member's assignors, in order of preference. */
  readonly protocols: readonly string[];
  /** Whether the member must rejoin even if its partitions do not change again. */
  readonly owesJoin: boolean;
}

/** A classic member of a group whose partitions the coordinator assigns. */
export interface MixedMember extends Member {
  readonly polling: PollingState & { readonly classic: MixedState };
}

export function isMixedMember(member: Member): member is MixedMember {
  return member.polling?.classic !== undefined;
}

/** How much of a member's timeouts has been used up. The next coordinator continues from there. */
export interface MemberWait {
  /** Time without a request, which counts towards the session timeout. */
  readonly silentMs: number;
  /** Time since it was told to rejoin or release partitions, which counts towards the rebalance timeout. */
  readonly lateMs: number;
}

/** A classic group waits for all members to join, then for its leader's assignment. */
export const classicPhases = ['joining', 'syncing', 'stable'] as const;

export interface ClassicHead {
  readonly phase: (typeof classicPhases)[number];
  /** What the members coordinate, such as `consumer` or `connect`. */
  readonly protocolType: string;
  /** The protocol chosen for this generation. For consumers, the name of an assignor. */
  readonly protocol: string;
  /** The member that computes this generation's assignment. */
  readonly leader: string;
}

/** A member of Kafka's classic protocol. Its metadata and assignment are opaque. */
export interface ClassicMember
  extends Pick<Member, 'memberId' | 'instanceId' | 'sessionTimeoutMs'> {
  readonly clientId: string;
  readonly clientHost: string;
  /** How long the member may take to rejoin once a rebalance has begun. */
  readonly rebalanceTimeoutMs: number;
  /** In order of preference. */
  readonly protocols: readonly { readonly name: string; readonly metadata: Buffer }[];
  /** From the latest completed rebalance. */
  readonly assignment: Buffer;
  /**
   * Set from the downgrade of a mixed group until the next assignment. While the group is in
   * `generation`, the member still identifies itself by its member `epoch`.
   */
  readonly downgraded?: { readonly generation: number; readonly epoch: number } | undefined;
}

/** A worker of a queue. Its assignment is not stored, because it is not exclusive. */
export interface ShareMember
  extends Pick<ClassicMember, 'memberId' | 'clientId' | 'clientHost' | 'sessionTimeoutMs'> {
  /** Distinct names, in sorted order. */
  readonly topics: readonly string[];
}

export interface Subscription {
  readonly topics: readonly string[];
  /** A regular expression for topic names. Empty if there is none. */
  readonly pattern: string;
  /** If set, the pattern matches only topics that this client may describe. */
  readonly subscriber?: Subscriber | undefined;
}

/** The part of a principal that ACLs depend on, in a form that survives a coordinator failover. */
export interface Subscriber {
  readonly name: string;
  readonly host: string;
  readonly roles: readonly string[];
}

export interface Ownership {
  /** The generation that assigned the partition. Commits from earlier generations are rejected. */
  readonly assignedGeneration: number;
  /** The generation that asked the member to release the partition, if any. */
  readonly revoked: number | undefined;
}

/** A committed offset: the group has processed every record below `offset`. */
export interface OffsetRecord {
  readonly offset: Offset;
  /**
   * What a Kafka client committed instead of `offset`, which is then no position. It is kept because
   * clients give it a meaning: to kafkajs, -2 is the start of the log (rule negative-offsets-are-kept).
   */
  readonly negativeOffset?: number | undefined;
  /** Leader epoch of the record before `offset`, used to detect truncation (rule positions-have-epochs). */
  readonly leaderEpoch: LeaderEpoch;
  readonly metadata: string;
  readonly committedAtMs: number;
  /** The commit's own retention time. It can only make the offset last longer. */
  readonly retentionMs?: number | undefined;
}

/** A record in `__groups`. A `head` holds the group-level fields; `*-removed` are tombstones. */
export type GroupRecord =
  | {
      readonly kind: 'head';
      readonly group: string;
      readonly generation: number;
      readonly assignor: AssignorName;
      readonly classic?: ClassicHead | undefined;
    }
  | { readonly kind: 'head-removed'; readonly group: string }
  | { readonly kind: 'owner'; readonly group: string; readonly owner: string }
  | { readonly kind: 'member'; readonly group: string; readonly member: Member }
  | { readonly kind: 'classic-member'; readonly group: string; readonly member: ClassicMember }
  | { readonly kind: 'share-member'; readonly group: string; readonly member: ShareMember }
  | {
      readonly kind: 'wait';
      readonly group: string;
      readonly memberId: string;
      readonly wait: MemberWait;
    }
  | { readonly kind: 'wait-removed'; readonly group: string; readonly memberId: string }
  | { readonly kind: 'member-removed'; readonly group: string; readonly memberId: string }
  | {
      readonly kind: 'offset';
      readonly group: string;
      readonly partition: PartitionKey;
      readonly offset: OffsetRecord;
    }
  | {
      readonly kind: 'pending-offset';
      readonly group: string;
      readonly partition: PartitionKey;
      readonly writer: ProducerIdentity;
      readonly offset: OffsetRecord;
      readonly order: number;
    }
  | {
      readonly kind: 'pending-offset-removed';
      readonly group: string;
      readonly partition: PartitionKey;
      readonly producerId: ProducerId;
    }
  | {
      readonly kind: 'offset-removed';
      readonly group: string;
      readonly partition: PartitionKey;
    };

/** The groups of one `__groups` partition, by name. */
export type Groups = Map<string, GroupState>;

/**
 * Applies one record. `decidedAtMs` is its wall-clock time: during a load, the record timestamp.
 */
export function replay(groups: Groups, record: GroupRecord, decidedAtMs: number): void {
  if (record.kind === 'head-removed') {
    groups.delete(record.group);
    return;
  }
  const group = groups.getOrInsertComputed(record.group, () => emptyGroup(record.group));
  group.bytes += addedBytes(group, record);
  switch (record.kind) {
    case 'owner':
      group.owner = record.owner;
      break;
    case 'head':
      group.generation = record.generation;
      group.changedAtMs = decidedAtMs;
      group.assignor = record.assignor;
      group.classic = record.classic;
      return;
    case 'member':
      group.classicMembers.delete(record.member.memberId);
      group.members.set(record.member.memberId, record.member);
      return;
    case 'classic-member':
      group.members.delete(record.member.memberId);
      group.classicMembers.set(record.member.memberId, record.member);
      return;
    case 'share-member':
      group.shareMembers.set(record.member.memberId, record.member);
      return;
    case 'member-removed':
      group.members.delete(record.memberId);
      group.classicMembers.delete(record.memberId);
      group.shareMembers.delete(record.memberId);
      break;
    case 'wait':
      group.waits.set(record.memberId, record.wait);
      return;
    case 'wait-removed':
      group.waits.delete(record.memberId);
      break;
    case 'offset':
      group.offsets.set(record.partition, record.offset);
      return;
    case 'pending-offset': {
      const { writer, partition, offset, order } = record;
      const pending = group.pendingOffsets.getOrInsert(writer.producerId, {
        writer,
        offsets: new Map(),
      });
      pending.offsets.set(partition, { offset, order });
      return;
    }
    case 'pending-offset-removed': {
      const offsets = group.pendingOffsets.get(record.producerId)?.offsets;
      offsets?.delete(record.partition);
      if (offsets?.size === 0) group.pendingOffsets.delete(record.producerId);
      break;
    }
    case 'offset-removed':
      group.offsets.delete(record.partition);
  }
  // A tombstone may be replayed after its group was deleted, and must not recreate the group.
  if (isBlank(group) && group.owner === anonymousName) groups.delete(record.group);
}

/** Whether nothing is left of a group, except perhaps its owner. */
export function isBlank(group: GroupState): boolean {
  return (
    memberCount(group) === 0 &&
    group.waits.size === 0 &&
    group.offsets.size === 0 &&
    group.pendingOffsets.size === 0 &&
    group.classic === undefined &&
    group.generation === 0
  );
}

export function emptyGroup(group: string): GroupState {
  return {
    group,
    owner: anonymousName,
    bytes: emptyGroupBytes(group),
    generation: 0,
    changedAtMs: 0,
    assignor: 'uniform',
    members: new Map(),
    classic: undefined,
    classicMembers: new Map(),
    shareMembers: new Map(),
    waits: new Map(),
    offsets: new Map(),
    pendingOffsets: new Map(),
  };
}

/** Counts the members of every protocol. */
export function memberCount(group: GroupState): number {
  return group.members.size + group.classicMembers.size + group.shareMembers.size;
}

export function findStaticMember<Found extends Pick<Member, 'instanceId'>>(
  members: ReadonlyMap<string, Found>,
  instanceId: string,
): Found | undefined {
  if (instanceId === '') return undefined;
  for (const member of members.values()) if (member.instanceId === instanceId) return member;
  return undefined;
}

/** The protocol of the current or latest members. A mixed group has the type `consumer`. */
export type GroupType = 'consumer' | 'classic' | 'share';

export function groupType(group: GroupState): GroupType {
  if (group.shareMembers.size > 0) return 'share';
  return group.classic === undefined ? 'consumer' : 'classic';
}

/** The group's members, whichever type it has. */
export function currentMembers(
  group: GroupState,
): ReadonlyMap<string, Member | ClassicMember | ShareMember> {
  const byType = {
    consumer: group.members,
    classic: group.classicMembers,
    share: group.shareMembers,
  };
  return byType[groupType(group)];
}

/** A group is `reconciling` while a partition is waiting to be released, assigned or sent. */
export type GroupPhase = 'empty' | 'reconciling' | 'stable';

export function groupPhase(group: GroupState): GroupPhase {
  if (memberCount(group) === 0) return 'empty';
  if (group.classic !== undefined)
    return group.classic.phase === 'stable' ? 'stable' : 'reconciling';
  for (const { held, target, polling } of group.members.values()) {
    for (const { assignedGeneration, revoked } of held.values())
      if (revoked !== undefined || assignedGeneration > (polling?.epoch ?? group.generation))
        return 'reconciling';
    for (const key of target) if (!held.has(key)) return 'reconciling';
  }
  return 'stable';
}
