/**
 * Decides how a damaged range of a log is repaired with another replica's batches (rule repair-from-any-replica).
 *
 * Two logs that have the same epoch at an offset were given the same batch there, so a copy needs
 * neither a leader nor a replica in the ISR. It is *spliced* in, over the damaged bytes alone.
 *
 * Compacted logs are the exception, because each replica rewrites its own. A batch from a replica
 * that is compacted less may hold a value whose tombstone this log has dropped, or a record whose
 * abort marker it has dropped. One that is compacted further may lack the tombstone of a value that
 * this log still has. If a copy cannot be spliced, whole segments are *replaced* from one replica.
 */
import type { NodeId } from '../../../proto/model/ids.ts';
import { type Offset, offset } from '../../../proto/model/offset.ts';
import { type BatchHeader, nextBatch } from '../../../proto/records/batch-header.ts';
import { layout } from '../../../proto/records/batch-layout.ts';
import { isTransactional } from '../../../proto/records/control-batch.ts';
import {
  emptyBatch,
  hasDroppedTombstones,
  replacesMarkers,
} from '../../../proto/records/empty-batch.ts';
import type { DamagedRange } from '../../storage/core/damaged-ranges.ts';
import { type EpochHistory, epochAt } from '../../storage/core/epoch-history.ts';

/** Consecutive batches from another replica, verified against this log's epoch history. */
export interface Copy {
  readonly bytes: Buffer;
  readonly headers: readonly BatchHeader[];
  readonly from: Offset;
  readonly to: Offset;
}

/** Returns the leading batches that belong at [from, to) in this log. The outer ones may overlap it. */
export function verifyCopy(
  bytes: Buffer,
  { from, to }: Pick<DamagedRange, 'from' | 'to'>,
  epochs: EpochHistory,
): Copy | undefined {
  const headers: BatchHeader[] = [];
  let [at, next] = [0, from];
  while (next < to) {
    const header = nextBatch(bytes, at);
    if (header.kind !== 'batch' || header.lastOffset < next) break;
    if (at === 0 ? header.baseOffset > next : header.baseOffset !== next) break;
    if (header.leaderEpoch !== epochAt(epochs, header.lastOffset)) break;
    headers.push(header);
    [at, next] = [at + header.byteLength, offset(header.lastOffset + 1)];
  }
  const [first] = headers;
  return first && { bytes: bytes.subarray(0, at), headers, from: first.baseOffset, to: next };
}

export interface SpliceEvidence {
  /** The bytes that the copy would overwrite. Shorter than the copy if the file ends early. */
  readonly damagedBytes: Buffer;
  /** This log or the copy's is compacted, or has been. */
  readonly isCompacted: boolean;
  /** From this offset on, apart from the range itself, this log is known to have every record. */
  readonly completeFrom: number;
  /** The other replica has a different batch next to the range. */
  readonly hasOtherNeighbour: boolean;
}

/** Whether the copy may be written over the start of the range. */
export function maySplice(range: DamagedRange, copy: Copy, evidence: SpliceEvidence): boolean {
  if (!fits(range, copy) || leavesOnlySurplus(range, copy, evidence.damagedBytes)) return false;
  // Damage may have put valid batches of another log next to the range. Splicing would hide them.
  if (!evidence.isCompacted) return !evidence.hasOtherNeighbour;
  if (copy.headers.every((header) => isRemnantOf(header, copy, evidence.damagedBytes))) return true;
  // Neither side has dropped anything from here on, so both had the batches as they were written.
  const isOriginal = range.from >= evidence.completeFrom && copy.headers.every(hasAllRecords);
  // Only its size shows that this log had not emptied an aborted batch, and forgotten the abort.
  const hasSameSize = copy.to === range.to && range.endPosition !== undefined;
  if (!hasSameSize && copy.headers.some(isTransactional)) return false;
  return isOriginal && !evidence.hasOtherNeighbour;
}

/** The copy must reach the next intact batch in its offsets and its bytes together, or in neither. */
function fits({ from, to, position, endPosition }: DamagedRange, copy: Copy): boolean {
  if (copy.from !== from || copy.to > to) return false;
  if (endPosition === undefined) return true;
  const end = position + copy.bytes.length;
  return copy.to === to ? end === endPosition : end < endPosition;
}

/**
 * Whether the range already has the copy's bytes, and is damaged only by those that follow in its file.
 * A splice would change nothing, and be repeated for ever. Only a replacement removes them.
 */
function leavesOnlySurplus(range: DamagedRange, copy: Copy, damaged: Buffer): boolean {
  const isLast = range.endPosition === undefined && copy.to === range.to;
  const hasSurplus = range.position + copy.bytes.length < range.segment.bytes;
  return isLast && hasSurplus && damaged.equals(copy.bytes);
}

/**
 * Compares the batches before damage in a log's first block with the other replicas' copies of those
 * offsets. They may be a misplaced block of another log, and so may a copy that is doubtful.
 */
export function judgeFirstBlock(
  own: Buffer,
  copies: readonly (Copy & { readonly isDoubtful: boolean })[],
): 'confirmed' | 'foreign' | 'disputed' | 'unconfirmed' {
  const differing = copies.filter(({ bytes }) => !bytes.equals(own.subarray(0, bytes.length)));
  if (copies.some(({ bytes, isDoubtful }) => !isDoubtful && bytes.equals(own))) return 'confirmed';
  if (differing.some(({ isDoubtful }) => !isDoubtful)) return 'foreign';
  return differing.length > 0 ? 'disputed' : 'unconfirmed';
}

/** Whether the damaged bytes still have this batch's checksum, or all that the checksum covers. */
function isRemnantOf({ at, byteLength }: BatchHeader, { bytes }: Copy, damaged: Buffer): boolean {
  const agree = (from: number, to: number): boolean =>
    bytes.subarray(at + from, at + to).equals(damaged.subarray(at + from, at + to));
  return agree(layout.crc, layout.attributes) || agree(layout.attributes, byteLength);
}

/** False if compaction has removed a record or a marker from the batch. */
export function hasAllRecords({ recordCount, lastOffsetDelta }: BatchHeader): boolean {
  return recordCount === lastOffsetDelta + 1;
}

/**
 * Whether a follower's older records may include a value whose tombstone was in this batch of its
 * leader's (rule deleted-keys-stay-deleted). Tombstones are dropped only once every replica has them, so
 * such a follower has lost records, whether or not it knows. A suspect one may have lost them long ago,
 * when batches did not yet say that they had tombstones.
 */
export function mayHideTombstone(header: BatchHeader, isSuspect: boolean): boolean {
  return hasDroppedTombstones(header) || (isSuspect && !hasAllRecords(header));
}

/**
 * Returns the bytes with which a copy continues a new segment that so far ends at `from`, and that
 * must end at `to`. Undefined if a batch with records crosses either offset.
 */
export function trimCopy(copy: Copy, from: Offset, to: Offset): Buffer[] | undefined {
  const parts: Buffer[] = [];
  for (const header of copy.headers) {
    const { at, byteLength, baseOffset, lastOffset } = header;
    // Offsets below the log start need no records, but a segment has no gaps.
    if (at === 0 && baseOffset > from)
      parts.push(emptyBatch({ ...header, baseOffset: from, lastOffset: baseOffset - 1 }));
    const span = {
      baseOffset: Math.max(baseOffset, from),
      lastOffset: Math.min(lastOffset, to - 1),
      hadMarkers: replacesMarkers(header),
      hadTombstones: hasDroppedTombstones(header),
    };
    if (span.baseOffset === baseOffset && span.lastOffset === lastOffset)
      parts.push(copy.bytes.subarray(at, at + byteLength));
    else if (header.recordCount > 0) return undefined;
    else parts.push(emptyBatch({ ...header, ...span }));
  }
  return parts;
}

/** A replica's response about the first offset of a range. */
export interface Reply {
  readonly status: 'intact' | 'damaged' | 'absent' | 'unspecified';
  readonly highWatermark: number;
}

/**
 * Why a range is still damaged:
 * - `not-on-leader`: the leader has deleted it or never had it, so this log is of no use from there on.
 * - `uncommitted`: no replica knows that it was committed, or its end if only a replacement could repair it.
 * - `unusable`: a replica has it, but that copy cannot be spliced, and no replacement succeeded.
 * - `unreachable`: a replica that may have it has not responded.
 * - `lost`: it was committed, and no replica has it.
 */
export type Obstacle = 'not-on-leader' | 'uncommitted' | 'unusable' | 'unreachable' | 'lost';

/** `replies` has an entry for each of the other replicas. */
export function findObstacle(
  from: Offset,
  local: { readonly highWatermark: number; readonly leader: NodeId | undefined },
  replies: ReadonlyMap<NodeId, Reply>,
): Obstacle {
  const all = [...replies.values()];
  const has = (status: Reply['status']): boolean => all.some((reply) => reply.status === status);
  if (has('intact')) return 'unusable';
  // The high watermark of a log with another history says nothing about these records.
  const sameHistory = all.filter(({ status }) => status === 'damaged');
  const isCommitted = [local, ...sameHistory].some(({ highWatermark }) => highWatermark > from);
  if (local.leader !== undefined && replies.get(local.leader)?.status === 'absent')
    return 'not-on-leader';
  if (!isCommitted) return 'uncommitted';
  return has('unspecified') ? 'unreachable' : 'lost';
}

export interface UnrepairedRange extends DamagedRange {
  readonly obstacle: Obstacle;
}

export interface DamagedReplica {
  /** The replica takes no role until its log is repaired. */
  readonly isSuspended: boolean;
  /** The log cannot be appended to. */
  readonly hasFailed: boolean;
  /** Another replica can take over if this one becomes suspect. */
  readonly isReplaceable: boolean;
}

/**
 * - `whole`: nothing is damaged any more.
 * - `keep`: the replica carries on with its intact records.
 * - `suspend`: it reports as suspect and takes no role, but keeps its log until the next attempt.
 * - `truncate`: it reports as suspect, and discards its log from `at` on once it is dispensable.
 */
export type NextStep =
  | { readonly kind: 'whole' | 'keep' }
  | { readonly kind: 'suspend' | 'truncate'; readonly at: Offset };

/**
 * Decides what becomes of a replica after an attempt at repair. Damage to committed records does not
 * make it suspect: its log still ends where it did, and may be the only copy of the other records.
 * But nothing may be able to replace uncommitted ones, and a leader with those would stall for good.
 */
export function decideNextStep(
  replica: DamagedReplica,
  ranges: readonly UnrepairedRange[],
): NextStep {
  if (ranges.length === 0) return { kind: 'whole' };
  const isOutOfService = replica.isSuspended || replica.hasFailed;
  const range = ranges.find(({ obstacle }) => isOutOfService || obstacle === 'uncommitted');
  if (range === undefined || (!isOutOfService && !replica.isReplaceable)) return { kind: 'keep' };
  return { kind: range.obstacle === 'not-on-leader' ? 'truncate' : 'suspend', at: range.from };
}
