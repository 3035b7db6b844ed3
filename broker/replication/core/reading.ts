/**
 * Decides what a read may see (rule follower-reads). Any replica serves records below its own high watermark.
 * Other reads wait or fail, but never wait for a position that has been truncated away.
 *
 * Invariants:
 * - Nothing at or above the high watermark is served (rule election-commits-nothing).
 * - A new leader reports no latest offset until its high watermark reaches the start of its epoch,
 *   so that offset never appears to go backwards (rule new-leader-withholds-end).
 * - Positions are validated only against the committed part of the epoch history.
 */
import { type LeaderEpoch, type Offset, offset } from '../../../proto/model/offset.ts';
import { epochEnd } from './divergence.ts';
import { isCoveredByLease } from './leadership-transfer.ts';
import type { ReplicaState } from './state.ts';

/** An exclusive end offset and the epoch of the record before it. Epoch 0 means unknown. */
export interface Position {
  readonly epoch: LeaderEpoch;
  readonly offset: Offset;
}

export interface ReadRequest {
  readonly offset: Offset;
  /** The reader's position, if it knows the epoch. Used to detect truncation. */
  readonly position: Position | undefined;
  /** The session token: what this session has written or seen. */
  readonly token: Position | undefined;
  /** The end of a bounded read. The read fails if it has been truncated away. */
  readonly end?: Position | undefined;
  /** For a committed read: nothing at or above this offset is served. */
  readonly lastStableOffset?: Offset | undefined;
}

/**
 * `serve` returns the records in [from, upTo). `wait` means deciding again when the high watermark
 * moves; on timeout the response is NOT_CAUGHT_UP if `isBehind`, and otherwise empty.
 */
export type ReadVerdict =
  | { readonly kind: 'serve'; readonly from: Offset; readonly upTo: Offset }
  | { readonly kind: 'wait'; readonly isBehind: boolean }
  | {
      readonly kind: 'rejected';
      readonly code: 'OFFSET_OUT_OF_RANGE' | 'CORRUPT_LOG' | 'DISK_FULL' | 'SHUTTING_DOWN';
    }
  | { readonly kind: 'position-lost'; readonly divergedAt: Offset };

export function decideRead(state: ReplicaState, request: ReadRequest): ReadVerdict {
  const { log, highWatermark, role } = state;
  if (role.kind === 'stopped') {
    if (role.reason === 'log-failed' && role.isDiskFull)
      return { kind: 'rejected', code: 'DISK_FULL' };
    return { kind: 'rejected', code: role.reason === 'stop' ? 'SHUTTING_DOWN' : 'CORRUPT_LOG' };
  }
  const lost =
    divergedAt(state, request.position) ??
    divergedAt(state, request.token) ??
    divergedAt(state, request.end) ??
    replacedAt(state, request.token);
  if (lost !== undefined) return { kind: 'position-lost', divergedAt: lost };
  if (request.offset < log.logStartOffset) return { kind: 'rejected', code: 'OFFSET_OUT_OF_RANGE' };
  // Serving from behind the session token would hide what the client has already seen (rule follower-reads).
  const isBehind = request.token !== undefined && request.token.offset > highWatermark;
  if (isBehind) return { kind: 'wait', isBehind: true };
  const upTo = offset(Math.min(highWatermark, request.lastStableOffset ?? Infinity));
  if (request.offset < upTo) return { kind: 'serve', from: request.offset, upTo };
  if (request.offset <= highWatermark) return { kind: 'wait', isBehind: false };
  return request.offset > log.logEndOffset && knowsEnd(state, request)
    ? { kind: 'rejected', code: 'OFFSET_OUT_OF_RANGE' }
    : { kind: 'wait', isBehind: true };
}

/**
 * True if this replica can be sure that no records exist beyond its log end. It must be a leader
 * with a current high watermark and a valid lease, and the request must name no later epoch.
 */
function knowsEnd(state: ReplicaState, { position, token, end }: ReadRequest): boolean {
  const { role } = state;
  if (role.kind !== 'leader' || !isWatermarkCurrent(state) || !isCoveredByLease(state))
    return false;
  return [position, token, end].every(
    (candidate) => candidate === undefined || candidate.epoch <= role.epoch,
  );
}

/**
 * The offset for "latest", or undefined on a new leader that does not know it yet
 * (rule new-leader-withholds-end).
 */
export function latestOffset(state: ReplicaState): Offset | undefined {
  const isStale = state.role.kind === 'leader' && !isWatermarkCurrent(state);
  return isStale ? undefined : state.highWatermark;
}

/**
 * Where `epoch` ends on the leader, for consumers that detect truncation themselves (KIP-320).
 * Undefined for a future epoch. It is never capped at the high watermark, which would rewind them.
 */
export function endOfEpoch({ role, log }: ReplicaState, epoch: LeaderEpoch): Position | undefined {
  if (role.kind !== 'leader' || epoch > role.epoch) return undefined;
  if (epoch === role.epoch) return { epoch, offset: log.logEndOffset };
  const end = epochEnd(log, epoch);
  // An epoch older than the history is echoed, because "unknown" makes a consumer reset its position.
  return { epoch: end.epoch ?? epoch, offset: end.endOffset };
}

/**
 * True once the high watermark has reached the start of the epoch. Until then, earlier leaders may
 * have acknowledged more: after a restart it comes from a checkpoint, and stays there below min
 * ISR.
 */
export function isWatermarkCurrent({ role, highWatermark }: ReplicaState): boolean {
  if (role.kind !== 'leader' && role.kind !== 'follower') return false;
  return role.epochStart !== undefined && highWatermark >= role.epochStart;
}

/**
 * Returns the offset at which the position's epoch ended, if the position lies beyond it and so was
 * truncated. History above the high watermark may itself be truncated and proves nothing.
 */
function divergedAt(state: ReplicaState, position: Position | undefined): Offset | undefined {
  if (position === undefined || position.epoch === 0) return undefined;
  const { log, role, highWatermark } = state;
  const { epochs } = log;
  const hasLeader = role.kind === 'leader' || role.kind === 'follower';
  let { endOffset } = epochEnd(log, position.epoch);
  // An epoch without records still ends the previous one at its start offset.
  if (hasLeader && role.epochStart !== undefined && role.epoch > position.epoch) {
    // The history can list later epochs that have no records: led here before a restart, or fully
    // deleted. A leader compares with its high watermark, or it would report the position as out of
    // range until its first records are committed.
    const isOpenEnded = endOffset >= (role.kind === 'leader' ? highWatermark : log.logEndOffset);
    // Use the epoch start, not the log end, which is still short on a follower catching up.
    if (isOpenEnded) endOffset = role.epochStart;
    if (isOpenEnded && endOffset <= highWatermark && endOffset < position.offset) return endOffset;
  }
  const isClosed = epochs.some((entry) => entry.epoch > position.epoch);
  return isClosed && endOffset < highWatermark && endOffset < position.offset
    ? endOffset
    : undefined;
}

/**
 * Detects that the token's record was replaced by one of an older epoch. That happens when its
 * leader is lost with everything it wrote, and a replica that never saw that epoch has as long a
 * log. Only a token names its record's epoch exactly; other positions may name one not yet copied.
 */
function replacedAt(state: ReplicaState, token: Position | undefined): Offset | undefined {
  const { log, highWatermark } = state;
  if (token === undefined || token.epoch === 0) return undefined;
  const isKept = token.offset > log.logStartOffset && token.offset <= highWatermark;
  const isReplaced = isKept && !log.epochs.some(({ epoch }) => epoch === token.epoch);
  return isReplaced ? offset(token.offset - 1) : undefined;
}
