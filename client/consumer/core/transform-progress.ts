/**
 * Decides how much of a transform's transaction may commit. Part of a transaction cannot be rolled
 * back, and a committed offset covers every record before it. Hence rule transform-commits-one-attempt: a
 * transaction commits the offsets of its leading finished records, and only if it holds no other output.
 */

/** The progress of one input record in the current transaction. */
export interface RecordProgress {
  /** Its handler has succeeded, or its dead letter was sent. */
  readonly isFinished: boolean;
  /** Something was sent or staged on its behalf. */
  readonly hasOutput: boolean;
}

/** Returns how many records to commit, or `abort`. The records are in the order of delivery. */
export function committableCount(records: readonly RecordProgress[]): number | 'abort' {
  const count = records.findIndex(({ isFinished }) => !isFinished);
  if (count < 0) return records.length;
  return records.slice(count).some(({ hasOutput }) => hasOutput) ? 'abort' : count;
}

/** A transaction holds back its readers, so it waits no longer than this for retries. */
const maxOpenMs = 500;

/**
 * Whether a failed record's retry or dead letter can follow in the same transaction, which would have
 * been open for `openMs` by then.
 */
export function canContinue(
  { hasOutput }: RecordProgress,
  delayMs: number,
  openMs: number,
): boolean {
  return !hasOutput && (delayMs === 0 || openMs <= maxOpenMs);
}
