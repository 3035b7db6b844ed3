/**
 * The state of a consumer group, built by replaying its records in `__groups`. Nothing else about a
 * group is persistent, so a coordinator failover is just a replay.
 *
 * Invariants:
 * 1. At most one member holds a partition.
 * 2. A partition is reassigned only after its holder has released it or has been removed.
 * 3. The generation increases whenever a member's held or target partitions change.
 */
import type { PartitionNumber, TopicId } from '../../../../proto/model/ids.ts';
import { partitionNumber } from '../../../../proto/model/ids.ts';
import type { LeaderEpoch, Offset } from '../../../../proto/model/offset.ts';

export type AssignorName = 'uniform' | 'range';

/** A partition as the key of a map: `<topic id>/<number>`. */
export type PartitionKey = `${TopicId}/${number}`;

export interface PartitionId {
  readonly topicId: TopicId;
  readonly partition: PartitionNumber;
}

/** One group. Only `replay` changes it. */
export interface GroupState {
  readonly group: string;
  /** Increases with each change of membership or assignment. 0 if the group only has offsets. */
  generation: number;
  /**
   * Wall-clock time of the last generation change. For an empty group, when the last member left.
   */
  changedAtMs: number;
  assignor: AssignorName;
  readonly members: Map<string, Member>;
  readonly offsets: Map<PartitionKey, OffsetRecord>;
}

/** A group member. Any change rewrites the whole member as one record. */
export interface Member {
  readonly member: string;
  /** The static member ID (Kafka's `group.instance.id`). Empty for a dynamic member. */
  readonly instance: string;
  readonly clientHost: string;
  readonly subscription: Subscription;
  readonly sessionTimeoutMs: number;
  /** Partitions that were assigned to the member and that it has not released yet. */
  readonly held: ReadonlyMap<PartitionKey, Ownership>;
  /** Partitions that the member will hold once the rebalance completes. */
  readonly target: ReadonlySet<PartitionKey>;
}

export interface Subscription {
  readonly topics: readonly string[];
  /** A regular expression for topic names. Empty if there is none. */
  readonly pattern: string;
}

export interface Ownership {
  /** The generation that assigned the partition. Commits from earlier generations are rejected. */
  readonly given: number;
  /** The generation that asked the member to release the partition, if any. */
  readonly revoked: number | undefined;
}

/** A committed offset: the group has processed every record below `offset`. */
export interface OffsetRecord {
  readonly offset: Offset;
  /** Leader epoch of the record before `offset`, used to detect truncation (rule B6.8). */
  readonly leaderEpoch: LeaderEpoch;
  readonly note: string;
  readonly committedAtMs: number;
}

/** A record in `__groups`. A `head` holds the group-level fields; `*-removed` are tombstones. */
export type GroupRecord =
  | {
      readonly kind: 'head';
      readonly group: string;
      readonly generation: number;
      readonly assignor: AssignorName;
    }
  | { readonly kind: 'head-removed'; readonly group: string }
  | { readonly kind: 'member'; readonly group: string; readonly member: Member }
  | { readonly kind: 'member-removed'; readonly group: string; readonly member: string }
  | {
      readonly kind: 'offset';
      readonly group: string;
      readonly partition: PartitionKey;
      readonly offset: OffsetRecord;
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
  let group = groups.get(record.group);
  if (group === undefined) {
    group = emptyGroup(record.group);
    groups.set(record.group, group);
  }
  switch (record.kind) {
    case 'head':
      group.generation = record.generation;
      group.changedAtMs = decidedAtMs;
      group.assignor = record.assignor;
      return;
    case 'member':
      group.members.set(record.member.member, record.member);
      return;
    case 'member-removed':
      group.members.delete(record.member);
      break;
    case 'offset':
      group.offsets.set(record.partition, record.offset);
      return;
    case 'offset-removed':
      group.offsets.delete(record.partition);
  }
  // A tombstone may be replayed after its group was deleted, and must not recreate the group.
  const isBlank = group.members.size === 0 && group.offsets.size === 0 && group.generation === 0;
  if (isBlank) groups.delete(record.group);
}

export function emptyGroup(group: string): GroupState {
  return {
    group,
    generation: 0,
    changedAtMs: 0,
    assignor: 'uniform',
    members: new Map(),
    offsets: new Map(),
  };
}

export function partitionKey(topicId: TopicId, partition: number): PartitionKey {
  return `${topicId}/${partition}`;
}

export function parsePartitionKey(key: PartitionKey): PartitionId {
  const slash = key.lastIndexOf('/');
  return {
    topicId: key.slice(0, slash) as TopicId,
    partition: partitionNumber(Number(key.slice(slash + 1))),
  };
}

/** A group is `reconciling` while a partition is waiting to be released or assigned. */
export type GroupPhase = 'empty' | 'reconciling' | 'stable';

export function groupPhase(group: GroupState): GroupPhase {
  if (group.members.size === 0) return 'empty';
  for (const { held, target } of group.members.values()) {
    for (const { revoked } of held.values()) if (revoked !== undefined) return 'reconciling';
    for (const key of target) if (!held.has(key)) return 'reconciling';
  }
  return 'stable';
}
