/** Decisions about committed offsets: commit, group deletion and expiry. */

import type { MetadataImage } from '../../../../proto/metadata/image.ts';
import type { ErrorCode } from '../../../../proto/model/errors.ts';
import { type PartitionKey, parsePartitionKey, type TopicId } from '../../../../proto/model/ids.ts';
import type { ProducerIdentity } from '../../transaction/core/transaction-state.ts';
import { checkClassicSender, checkGeneration } from './classic.ts';
import {
  type GroupRecord,
  type GroupState,
  memberCount,
  type OffsetRecord,
} from './group-state.ts';
import { type Decided, identify, type Rejection } from './membership.ts';
import { discardPending, holdOffsets } from './pending-offsets.ts';

export interface Commit {
  /** Empty for a commit from outside the group, such as an offset reset. */
  readonly memberId: string;
  /** The static member ID, if a Kafka client sent one. */
  readonly instanceId?: string | undefined;
  /**
   * The group's generation as the member knows it, or a KIP-848 member's epoch. Negative for a
   * commit from outside the group.
   */
  readonly generation: number;
  /** The producer of the transaction that the offsets belong to. Its epoch fences them too. */
  readonly transaction?: ProducerIdentity | undefined;
  /** Increases with each commit of a member, so that a delayed retry can be detected. */
  readonly sequence?: number | undefined;
  /** When a Kafka member's connection was accepted. It orders Kafka commits, which have no `sequence`. */
  readonly connectedMs?: number | undefined;
  /** Set for offsets from a backup. Like a replay, they are charged but never refused. */
  readonly isRestore?: boolean | undefined;
  readonly offsets: readonly CommitEntry[];
}

interface CommitEntry extends OffsetRecord {
  readonly partition: PartitionKey;
  /** Removes the partition's committed offset instead of setting it. A transaction ignores it. */
  readonly isRemoval?: boolean | undefined;
  /** Set if the metadata lacks the partition. Only a member that holds it may then commit it. */
  readonly lookupError?: ErrorCode | undefined;
}

export interface CommitDecision {
  /** One entry per offset of the request, in order. Undefined means accepted. */
  readonly errors: readonly (ErrorCode | undefined)[];
  readonly records: readonly GroupRecord[];
}

/** Commits the offsets that pass `commitFence`. */
export function decideCommit(group: GroupState, commit: Commit): CommitDecision {
  const fence = commitFence(group, commit);
  const held = group.members.get(commit.memberId)?.held;
  const errors = commit.offsets.map(
    ({ partition, lookupError }) =>
      fence(partition) ?? (held?.has(partition) ? undefined : lookupError),
  );
  // If a partition appears several times, only its last offset is written.
  const records = new Map<PartitionKey, GroupRecord>();
  commit.offsets.forEach((entry, index) => {
    if (errors[index] !== undefined) return;
    const { partition, offset, negativeOffset, leaderEpoch, metadata, committedAtMs, retentionMs } =
      entry;
    const key = { group: group.group, partition };
    const value = { offset, negativeOffset, leaderEpoch, metadata, committedAtMs, retentionMs };
    records.set(
      partition,
      entry.isRemoval
        ? { kind: 'offset-removed', ...key }
        : { kind: 'offset', ...key, offset: value },
    );
  });
  if (commit.transaction !== undefined)
    return { errors, records: holdOffsets(group, [...records.values()], commit.transaction) };
  return {
    errors,
    records: [...records].flatMap(([partition, record]) => [
      record,
      ...discardPending(group, partition),
    ]),
  };
}

/** Deletes committed and pending offsets, except in topics that the group's members subscribe to. */
export function decideOffsetDeletion(
  group: GroupState,
  partitions: readonly PartitionKey[],
  subscribed: ReadonlySet<TopicId>,
): CommitDecision {
  const errors = partitions.map((key) =>
    subscribed.has(parsePartitionKey(key).topicId) ? 'GROUP_SUBSCRIBED_TO_TOPIC' : undefined,
  );
  const records: GroupRecord[] = [];
  for (const partition of new Set(partitions.filter((_, index) => errors[index] === undefined))) {
    if (group.offsets.has(partition))
      records.push({ kind: 'offset-removed', group: group.group, partition });
    records.push(...discardPending(group, partition));
  }
  return { errors, records };
}

/** Deletes an empty group together with its offsets. */
export function decideDelete(group: GroupState): Decided | Rejection {
  if (memberCount(group) > 0) {
    const message = `cannot delete group "${group.group}" while it has ${memberCount(group)} members; stop its consumers first`;
    return { kind: 'rejected', code: 'GROUP_NOT_EMPTY', message };
  }
  if (group.pendingOffsets.size > 0) {
    const message = `cannot delete group "${group.group}" while an unfinished transaction commits its offsets`;
    return { kind: 'rejected', code: 'GROUP_NOT_EMPTY', message };
  }
  const name = group.group;
  const records = Array.from(
    group.offsets.keys(),
    (partition): GroupRecord => ({ kind: 'offset-removed', group: name, partition }),
  );
  return { kind: 'decided', records: [...records, { kind: 'head-removed', group: name }] };
}

/**
 * Returns the check that keeps a partition's former owner from committing (rule commits-are-fenced).
 *
 * - A native member may commit the partitions it holds, from the generation that assigned them.
 * - A KIP-848 member may do the same, and commit any partition in its current epoch.
 * - A classic member may commit any partition in the current generation, once that is assigned. In
 *   a mixed group, its generation is its member epoch.
 * - A commit without a generation is accepted while the group is empty. It may have a member ID,
 *   which a KIP-848 consumer chooses even if it never joins.
 * - A transaction may commit if it names no member, instance or generation, as producers from before
 *   KIP-447 do. An empty member ID is not enough: librdkafka clears only that when it is evicted.
 */
function commitFence(
  group: GroupState,
  commit: Commit,
): (partition: PartitionKey) => ErrorCode | undefined {
  if (commit.generation < 0 && memberCount(group) === 0) return () => undefined;
  if (commit.generation < 0 && commit.memberId === '' && !commit.instanceId) {
    const isBlocked = commit.transaction === undefined;
    return () => (isBlocked ? 'GROUP_NOT_EMPTY' : undefined);
  }
  if (group.classic !== undefined) {
    const isEarly = group.classic.phase === 'syncing' && commit.transaction === undefined;
    const rejection = checkClassicSender(group, commit);
    return () => rejection?.code ?? (isEarly ? 'REBALANCE_IN_PROGRESS' : undefined);
  }
  const member = identify(group.members, commit);
  if ('code' in member) return () => member.code;
  const { polling } = member;
  if (polling?.classic !== undefined) {
    const rejection = checkGeneration(polling.epoch, commit);
    // Before an upgrade, it may have released partitions at the barrier without a new generation.
    const isReleased = (partition: PartitionKey) =>
      polling.classic?.owesJoin && !member.held.has(partition);
    return (partition) =>
      rejection?.code ?? (isReleased(partition) ? 'STALE_GENERATION' : undefined);
  }
  return (partition) => {
    const held = member.held.get(partition);
    const isStale = held === undefined || commit.generation < held.assignedGeneration;
    if (polling === undefined) return isStale ? 'STALE_GENERATION' : undefined;
    const isValid =
      commit.generation < polling.epoch ? !isStale : commit.generation === polling.epoch;
    return isValid && !polling.isAway ? undefined : 'STALE_MEMBER_EPOCH';
  };
}

export interface ExpiryClock {
  /** Wall-clock time, comparable with commit timestamps. */
  readonly nowMs: number;
  readonly retentionMs: number;
}

/** Keeps one decision within one batch. The remaining offsets expire in the next run. */
const maxExpiredPerRun = 1_000;

/**
 * Expires committed offsets as Kafka does (KIP-211), and removes the group with its last offset.
 *
 * - A group with members keeps its offsets, however old: consumers of a quiet topic rarely commit.
 * - In an empty group, an offset expires one retention period after its commit or after the last
 *   member left, whichever is later. It also outlasts the retention time of its commit
 *   (rule offsets-outlast-retention).
 * - An offset of a deleted topic expires by its commit time alone. It is not removed at once,
 *   because this broker's metadata may just be behind.
 */
export function decideExpiry(
  group: GroupState,
  topics: MetadataImage['topics'],
  { nowMs, retentionMs }: ExpiryClock,
): readonly GroupRecord[] {
  const hasExpired = (sinceMs: number): boolean => nowMs - sinceMs > retentionMs;
  const isAbandoned =
    memberCount(group) === 0 && group.pendingOffsets.size === 0 && hasExpired(group.changedAtMs);
  const records: GroupRecord[] = [];
  for (const [partition, { committedAtMs, retentionMs: ownMs = 0 }] of group.offsets) {
    if (!hasExpired(committedAtMs)) continue;
    const isWanted = !isAbandoned || nowMs - committedAtMs <= ownMs;
    if (isWanted && topics.has(parsePartitionKey(partition).topicId)) continue;
    records.push({ kind: 'offset-removed', group: group.group, partition });
    if (records.length === maxExpiredPerRun) break;
  }
  if (isAbandoned && records.length === group.offsets.size)
    records.push({ kind: 'head-removed', group: group.group });
  return records;
}
