/** Decisions about committed offsets: commit, group deletion and expiry. */

import type { MetadataImage } from '../../../../proto/metadata/image.ts';
import type { ErrorCode } from '../../../../proto/model/errors.ts';
import {
  type GroupRecord,
  type GroupState,
  type OffsetRecord,
  type PartitionKey,
  parsePartitionKey,
} from './group-state.ts';
import type { Decided, Rejection } from './membership.ts';

export interface Commit {
  /** Empty for a commit from outside the group, such as an offset reset. */
  readonly member: string;
  readonly generation: number;
  /** Increases with each commit of a member, so that a delayed retry can be detected. */
  readonly sequence?: number | undefined;
  readonly offsets: readonly (OffsetRecord & { readonly partition: PartitionKey })[];
}

export interface CommitDecision {
  /** One entry per offset of the request, in order. Undefined means accepted. */
  readonly errors: readonly (ErrorCode | undefined)[];
  readonly records: readonly GroupRecord[];
}

/**
 * Fences each offset by generation (rule B6.7). A member may commit only partitions it holds, and
 * only with a generation at or after the one that assigned them. A non-member may commit only while
 * the group is empty.
 */
export function decideCommit(group: GroupState, commit: Commit): CommitDecision {
  const errors = commit.offsets.map(({ partition }) => commitError(group, commit, partition));
  // If a partition appears several times, only its last offset is written.
  const records = new Map<PartitionKey, GroupRecord>();
  commit.offsets.forEach(({ partition, offset, leaderEpoch, note, committedAtMs }, index) => {
    if (errors[index] !== undefined) return;
    const value = { offset, leaderEpoch, note, committedAtMs };
    records.set(partition, { kind: 'offset', group: group.group, partition, offset: value });
  });
  return { errors, records: [...records.values()] };
}

/** Deletes an empty group together with its offsets. */
export function decideDelete(group: GroupState): Decided | Rejection {
  if (group.members.size > 0) {
    const message = `cannot delete group "${group.group}" while it has ${group.members.size} members; stop its consumers first`;
    return { kind: 'rejected', code: 'GROUP_NOT_EMPTY', message };
  }
  const name = group.group;
  const records = Array.from(
    group.offsets.keys(),
    (partition): GroupRecord => ({ kind: 'offset-removed', group: name, partition }),
  );
  return { kind: 'decided', records: [...records, { kind: 'head-removed', group: name }] };
}

function commitError(
  group: GroupState,
  commit: Commit,
  partition: PartitionKey,
): ErrorCode | undefined {
  if (commit.member === '') {
    return group.members.size > 0 ? 'GROUP_NOT_EMPTY' : undefined;
  }
  const member = group.members.get(commit.member);
  if (member === undefined) return 'UNKNOWN_MEMBER';
  const held = member.held.get(partition);
  const isStale = held === undefined || commit.generation < held.given;
  return isStale ? 'STALE_GENERATION' : undefined;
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
 *   member left, whichever is later.
 * - An offset of a deleted topic expires by its commit time alone. It is not removed at once,
 *   because this broker's metadata may just be behind.
 */
export function decideExpiry(
  group: GroupState,
  topics: MetadataImage['topics'],
  { nowMs, retentionMs }: ExpiryClock,
): readonly GroupRecord[] {
  const hasExpired = (sinceMs: number): boolean => nowMs - sinceMs > retentionMs;
  const isAbandoned = group.members.size === 0 && hasExpired(group.changedAtMs);
  const records: GroupRecord[] = [];
  for (const [partition, { committedAtMs }] of group.offsets) {
    if (!hasExpired(committedAtMs)) continue;
    if (!isAbandoned && topics.has(parsePartitionKey(partition).topicId)) continue;
    records.push({ kind: 'offset-removed', group: group.group, partition });
    if (records.length === maxExpiredPerRun) break;
  }
  if (isAbandoned && records.length === group.offsets.size)
    records.push({ kind: 'head-removed', group: group.group });
  return records;
}
