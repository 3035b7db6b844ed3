/**
 * What a read may see here (rule 6.10). Any replica serves below its own watermark; what depends
 * on more is refused or waits, and never waits for something that can no longer come.
 *
 * Invariants: (1) nothing at or above the watermark is served (rule B1.10); (2) a new leader does not
 * say where the log ends until its watermark has reached the start of its epoch, so the end never
 * appears to go back (rule B1.8); (3) a history is judged only where it is below the watermark.
 */
import { type LeaderEpoch, type Offset, offset } from '../../../proto/model/offset.ts';
import { epochEnd } from './divergence.ts';
import { isCoveredByLease } from './lease-cover.ts';
import type { PartitionState } from './state.ts';

/** A place in a history: everything below `offset`, the last of it in `epoch`; 0, which no leader has: not known. */
export interface Position {
  readonly epoch: LeaderEpoch;
  readonly offset: Offset;
}

/** A read at `offset`. */
export interface ReadRequest {
  readonly offset: Offset;
  /** Where the reader's own position is known with its epoch: checked against the history. */
  readonly position: Position | undefined;
  /** The session token: what this session has written or seen. */
  readonly token: Position | undefined;
  /** The end of a bounded read: waited for unless it was cut off. */
  readonly end?: Position | undefined;
}

/**
 * `serve`: records in [from, upTo). `wait`: nothing to serve yet; decide again when the watermark
 * moves, and answer empty (at the watermark) or NOT_CAUGHT_UP (behind it) when the wait ends.
 */
export type ReadVerdict =
  | { readonly kind: 'serve'; readonly from: Offset; readonly upTo: Offset }
  | { readonly kind: 'wait'; readonly isBehind: boolean }
  | {
      readonly kind: 'refused';
      readonly code: 'OFFSET_OUT_OF_RANGE' | 'DAMAGED_LOG' | 'DISK_FULL' | 'SHUTTING_DOWN';
    }
  | { readonly kind: 'position-lost'; readonly divergedAt: Offset };

/** Decides one read. */
export function decideRead(state: PartitionState, request: ReadRequest): ReadVerdict {
  const { log, watermark, role } = state;
  if (role.kind === 'stopped') {
    if (role.why === 'log-failed' && role.isDiskFull) return { kind: 'refused', code: 'DISK_FULL' };
    return { kind: 'refused', code: role.why === 'stop' ? 'SHUTTING_DOWN' : 'DAMAGED_LOG' };
  }
  const lost =
    divergedAt(state, request.position) ??
    divergedAt(state, request.token) ??
    divergedAt(state, request.end) ??
    replacedAt(state, request.token);
  if (lost !== undefined) return { kind: 'position-lost', divergedAt: lost };
  if (request.offset < log.start) return { kind: 'refused', code: 'OFFSET_OUT_OF_RANGE' };
  const isBehind = request.token !== undefined && request.token.offset > watermark;
  if (isBehind && state.rules.awaitsToken) {
    return { kind: 'wait', isBehind: true };
  }
  const upTo = state.rules.servesBelowWatermark ? watermark : log.end;
  if (request.offset < upTo) return { kind: 'serve', from: request.offset, upTo };
  if (request.offset === watermark) return { kind: 'wait', isBehind: false };
  return request.offset > log.end && knowsEnd(state, request)
    ? { kind: 'refused', code: 'OFFSET_OUT_OF_RANGE' }
    : { kind: 'wait', isBehind: true };
}

/**
 * Only a leader whose watermark has passed its epoch's start knows that nothing lies further on, and not one
 * whose lease is over, that has handed over, or that is told of an epoch after its own: its place may be taken.
 */
function knowsEnd(state: PartitionState, { position, token, end }: ReadRequest): boolean {
  const { role } = state;
  if (role.kind !== 'leader' || !isSettled(state) || !isCoveredByLease(state)) return false;
  return [position, token, end].every((place) => place === undefined || place.epoch <= role.epoch);
}

/** Where reading "from the latest" begins; undefined: a new leader does not know (rule B1.8). */
export function latestOffset(state: PartitionState): Offset | undefined {
  const isUnsettled = state.role.kind === 'leader' && !isSettled(state);
  if (isUnsettled && state.rules.awaitsOwnStart) return undefined;
  return state.watermark;
}

/**
 * True once the watermark has reached the start of the epoch. Until then earlier leaders may have acknowledged
 * more: after a restart it is the one from the disk, and stays so while too few are in sync.
 */
export function isSettled({ role, watermark }: PartitionState): boolean {
  if (role.kind !== 'leader' && role.kind !== 'follower') return false;
  return role.epochStart !== undefined && watermark >= role.epochStart;
}

/**
 * Where the committed history ends the position's epoch below its offset: what lay between was cut.
 * Above the watermark the history may itself be cut, so it proves nothing there.
 */
function divergedAt(state: PartitionState, position: Position | undefined): Offset | undefined {
  if (position === undefined || position.epoch === 0 || !state.rules.checksHistory)
    return undefined;
  const { log, role, watermark } = state;
  const { history } = log;
  const isLater = role.kind === 'leader' || role.kind === 'follower';
  let { endOffset } = epochEnd(log, position.epoch);
  // An epoch without records still ends the one before it, where it began.
  if (isLater && role.epochStart !== undefined && role.epoch > position.epoch) {
    // The history may name later epochs all the same: led here before a restart, or with all their records deleted.
    // A leader does not wait until its first records are committed: it would call the position out of range meanwhile.
    const isOpenEnded = endOffset >= (role.kind === 'leader' ? watermark : log.end);
    // Not where this log ends: a follower that still copies has not come to it yet.
    if (isOpenEnded) endOffset = role.epochStart;
    if (isOpenEnded && endOffset <= watermark && endOffset < position.offset) return endOffset;
  }
  const isClosed = history.some((entry) => entry.epoch > position.epoch);
  return isClosed && endOffset < watermark && endOffset < position.offset ? endOffset : undefined;
}

/**
 * Where an older record is committed in the place of the token's last one: the leader of its epoch was lost
 * with all that it wrote, and one that had never heard of it had as many records. Only a token names the
 * epoch of its record exactly; a position or an end may name a later one, which this replica has yet to copy.
 */
function replacedAt(state: PartitionState, token: Position | undefined): Offset | undefined {
  const { log, watermark, rules } = state;
  if (token === undefined || token.epoch === 0 || !rules.checksHistory) return undefined;
  const isKept = token.offset > log.start && token.offset <= watermark;
  const isReplaced = isKept && !log.history.some(({ epoch }) => epoch === token.epoch);
  return isReplaced ? offset(token.offset - 1) : undefined;
}
