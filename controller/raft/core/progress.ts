/**
 * The leader's view of one follower or learner. The modes correspond to etcd's:
 *
 * - `probe`: the point where the logs diverge is unknown. One message is in flight at a time.
 * - `replicate`: entries are pipelined, up to a limit on the bytes in flight.
 * - `snapshot`: the next entry was compacted away. One snapshot chunk is in flight at a time.
 *
 * Invariant: `0 <= match < next`. `match` is reset when the stream is lost, because the follower
 * may come back with a damaged, shorter log.
 */
import { type LogIndex, logIndex } from '../../../proto/model/offset.ts';
import type { LogPosition } from './log.ts';
import type { AppendAccepted, AppendRejected } from './messages.ts';

export interface Progress {
  readonly mode: 'probe' | 'replicate' | 'snapshot';
  /** The highest index that the follower has confirmed as flushed. */
  readonly match: LogIndex;
  /** The next entry to send. */
  readonly next: LogIndex;
  /** A probe or chunk is in flight. The next one waits for its response or for a heartbeat. */
  readonly isPaused: boolean;
  /** Unacknowledged batches, oldest first. */
  readonly inFlight: readonly { readonly last: LogIndex; readonly bytes: number }[];
  readonly inFlightBytes: number;
  /** When the follower last responded in this term. */
  readonly lastContactAt: number;
  /** The highest heartbeat round that the follower has acknowledged. */
  readonly ackedRound: number;
  /** Set only in `snapshot` mode. */
  readonly snapshot: SentSnapshot | undefined;
}

/** The follower's offset in the snapshot, and the time and round of the last chunk sent. */
interface SentSnapshot {
  readonly index: LogIndex;
  readonly offset: number;
  readonly sentAt: number;
  readonly round: number;
}

export function createProgress(next: LogIndex, now: number): Progress {
  return {
    mode: 'probe',
    match: logIndex(0),
    next,
    isPaused: false,
    inFlight: [],
    inFlightBytes: 0,
    lastContactAt: now,
    ackedRound: 0,
    snapshot: undefined,
  };
}

/** Records a response of any kind: the follower is alive and recognizes this leader. */
export function recordContact(
  progress: Progress,
  response: { readonly now: number; readonly round: number },
): Progress {
  return {
    ...progress,
    lastContactAt: response.now,
    ackedRound: Math.max(progress.ackedRound, response.round),
  };
}

/** Records a successful append. A late response never lowers `match`. */
export function recordAccepted(progress: Progress, { matchIndex }: AppendAccepted): Progress {
  const match = logIndex(Math.max(progress.match, matchIndex));
  if (progress.mode === 'snapshot') return { ...progress, match };
  const inFlight = progress.inFlight.filter(({ last }) => last > match);
  return {
    ...progress,
    mode: 'replicate',
    match,
    next: logIndex(Math.max(progress.next, match + 1)),
    isPaused: false,
    inFlight,
    inFlightBytes: inFlight.reduce((sum, { bytes }) => sum + bytes, 0),
  };
}

/**
 * Moves `next` back after a failed consistency check, unless the rejection is stale.
 *
 * A follower that rejects an acknowledged index in a new round has lost data and restarted before
 * the leader saw its stream close. Its `match` is reset to 0.
 */
export function recordRejected(
  progress: Progress,
  response: AppendRejected,
  agreement: LogPosition,
): Progress {
  const { rejectedIndex, round } = response;
  const isForOlderProbe = progress.mode === 'probe' && rejectedIndex !== progress.next - 1;
  const wasAcknowledged = rejectedIndex <= progress.match;
  const isStale = isForOlderProbe || (wasAcknowledged && round <= progress.ackedRound);
  if (isStale || progress.mode === 'snapshot') return progress;
  const match = wasAcknowledged ? logIndex(0) : progress.match;
  const next = Math.max(Math.min(agreement.index + 1, rejectedIndex), match + 1);
  return becomeProbe({ ...progress, match, next: logIndex(next) });
}

/** Forgets the messages in flight and the match index, and probes again. */
export function resetProgress(progress: Progress): Progress {
  return becomeProbe({ ...progress, match: logIndex(0) });
}

/** Records that the entries through `batch.last` were sent. */
export function recordSent(
  progress: Progress,
  batch: { readonly last: LogIndex; readonly bytes: number },
): Progress {
  if (progress.mode === 'probe') return { ...progress, isPaused: true };
  return {
    ...progress,
    next: logIndex(batch.last + 1),
    inFlight: [...progress.inFlight, batch],
    inFlightBytes: progress.inFlightBytes + batch.bytes,
  };
}

function becomeProbe(progress: Progress): Progress {
  return {
    ...progress,
    mode: 'probe',
    isPaused: false,
    inFlight: [],
    inFlightBytes: 0,
    snapshot: undefined,
  };
}
