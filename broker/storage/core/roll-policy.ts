/** When the active segment is closed for writing and the next one begins. */

/** Settings of a topic that govern its segments. */
export interface RollSettings {
  readonly segmentBytes: number;
  readonly segmentMs: number;
}

/** The active segment as far as rolling is concerned. */
export interface ActiveSegmentInfo {
  readonly bytes: number;
  /** When this process wrote to it first, by the clock that never jumps; undefined before that. */
  readonly firstWriteMs: number | undefined;
  /** Of its first batch; -1 if it has none, or none is known. */
  readonly firstTimestamp: number;
}

/** What comes next. */
export interface NextBatch {
  readonly bytes: number;
  readonly timestamp: number;
  readonly nowMs: number;
}

/**
 * True if the next batch belongs into a fresh segment. An empty one never rolls.
 *
 * Until this process writes to it, as after a start or a rest of the log, only records tell its age. They
 * are compared with each other, not with the clock: all of them may be old. From then on the clock alone
 * counts, or a producer whose records lie far apart would begin a segment with each batch.
 */
export function shouldRoll(
  settings: RollSettings,
  active: ActiveSegmentInfo,
  next: NextBatch,
): boolean {
  if (active.bytes === 0) return false;
  if (active.bytes + next.bytes > settings.segmentBytes) return true;
  if (active.firstWriteMs !== undefined)
    return next.nowMs - active.firstWriteMs >= settings.segmentMs;
  return active.firstTimestamp >= 0 && next.timestamp - active.firstTimestamp >= settings.segmentMs;
}
