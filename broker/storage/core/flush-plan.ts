/**
 * Chooses how a flush round makes its data durable. A few files are flushed in place, at one
 * fdatasync each. With many, the data is also written to the journal, at one fdatasync in total.
 */

/** Tuned with the `log` benchmark. */
const maxInPlaceFiles = 4;

/** Above this average, writing the data twice costs more than flushing each file. */
const maxJournalBytesPerFile = 256 * 1024;

/** One log's share of a round. */
export interface FlushShare {
  readonly files: number;
  readonly bytes: number;
  /** Earlier bytes are neither flushed nor journaled, so the journal alone would leave a hole. */
  readonly inPlaceOnly: boolean;
  /** False if the bytes are not in their file yet, so that only the journal can store them now. */
  readonly isWritten: boolean;
}

/**
 * How many rounds keep using the journal after one that touched many files. Writes complete one by
 * one, so small rounds occur between large ones. Leaving the journal at each would make every log
 * write separately again.
 */
export const stickyJournalRounds = 16;

/** How a round flushes, and for how many more rounds the journal stays in use. */
export interface FlushPlan {
  readonly method: 'in-place' | 'journal';
  readonly journalRoundsLeft: number;
}

/** `journalRoundsLeft` comes from the previous round's plan, and is initially 0. */
export function planFlush(shares: readonly FlushShare[], journalRoundsLeft: number): FlushPlan {
  let files = 0;
  let bytes = 0;
  for (const share of shares) {
    files += share.files;
    bytes += share.bytes;
  }
  if (bytes > files * maxJournalBytesPerFile) return { method: 'in-place', journalRoundsLeft: 0 };
  if (files > maxInPlaceFiles) return { method: 'journal', journalRoundsLeft: stickyJournalRounds };
  if (journalRoundsLeft > 0) return { method: 'journal', journalRoundsLeft: journalRoundsLeft - 1 };
  return { method: 'in-place', journalRoundsLeft: 0 };
}
