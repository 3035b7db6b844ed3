/**
 * The start offset of each leader epoch in a log, like Kafka's leader epoch cache. Truncation is
 * decided by this history, never by the high watermark (rule find-divergence-by-epoch). It is saved with each
 * checkpoint, and recovery rebuilds the later part from the batches.
 *
 * Epochs strictly increase. Start offsets never decrease and never exceed the log end offset. An
 * epoch without records stays in the history when a newer one starts at the same offset, because a
 * follower may know of it.
 */
import { invariant } from '../../../proto/model/invariant.ts';
import type { LeaderEpoch, Offset } from '../../../proto/model/offset.ts';

/** One epoch and the log end offset of its leader at its election. */
export interface EpochStart {
  readonly epoch: LeaderEpoch;
  readonly startOffset: Offset;
}

/** Oldest first. */
export type EpochHistory = readonly EpochStart[];

/**
 * Returns the history with `epoch` starting at `startOffset`, unchanged if it has already started.
 *
 * A leader that wrote nothing may later follow another, and receive records of an older epoch at
 * that offset. Its own empty epoch is then dropped.
 */
export function beginEpoch(
  history: EpochHistory,
  epoch: LeaderEpoch,
  startOffset: Offset,
): EpochHistory {
  const last = history.at(-1);
  if (last !== undefined && last.epoch > epoch && last.startOffset === startOffset)
    return beginEpoch(history.slice(0, -1), epoch, startOffset);
  if (last !== undefined) {
    if (last.epoch === epoch) return history;
    invariant(
      last.epoch < epoch,
      `leader epochs must increase, but ${epoch} follows ${last.epoch}`,
    );
    invariant(last.startOffset <= startOffset, 'epoch start offsets must not decrease');
  }
  return [...history, { epoch, startOffset }];
}

/** The last epoch, even if it has no records. Undefined for a new log. */
export function latestEpoch(history: EpochHistory): LeaderEpoch | undefined {
  return history.at(-1)?.epoch;
}

/** The epoch that contains an offset, or undefined if the history starts above it. */
export function epochAt(history: EpochHistory, at: Offset): LeaderEpoch | undefined {
  for (let index = history.length - 1; index >= 0; index--) {
    const entry = history[index];
    if (entry !== undefined && entry.startOffset <= at) return entry.epoch;
  }
  return undefined;
}

/** Drops the epochs that start at or above `end`, even if no records are truncated (rule truncation-trims-state). */
export function truncateEpochs(history: EpochHistory, end: Offset): EpochHistory {
  const kept = history.filter((entry) => entry.startOffset < end);
  return kept.length === history.length ? history : kept;
}

/** Drops the history below a new log start offset. The epoch containing it then starts there. */
export function trimEpochs(history: EpochHistory, start: Offset): EpochHistory {
  let first = 0;
  for (let index = 1; index < history.length; index++) {
    const entry = history[index];
    if (entry !== undefined && entry.startOffset <= start) first = index;
  }
  const head = history[first];
  if (head === undefined || (first === 0 && head.startOffset >= start)) return history;
  const startOffset = head.startOffset > start ? head.startOffset : start;
  return [{ epoch: head.epoch, startOffset }, ...history.slice(first + 1)];
}
