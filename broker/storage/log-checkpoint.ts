/**
 * Brings the record of a log up to its files: flushed in place, then recovery point, epochs,
 * watermark and a snapshot of producer state in one commit. What lies below the recovery point is
 * not looked at after a crash.
 */
import type { Semaphore } from '../../proto/runtime/concurrency.ts';
import type { LogLifecycle } from './log-lifecycle.ts';
import { bytesBelow, writtenPlace } from './log-places.ts';
import type { LogPosition } from './log-record.ts';
import type { LogState } from './log-state.ts';
import { LogChanges } from './log-store.ts';
import type { SegmentSet } from './segment-set.ts';
import { unlessDamaged } from './short-end.ts';

/**
 * An object: flushed only if so many bytes lie above the recovery point, and without what finds no room
 * on a full disk: others wait behind this that may make room. `idle`: flushed in any case, all of it, and
 * unloaded if nothing more has arrived, so that only the record remains.
 */
export type CheckpointWish = { readonly unflushedBytesMax: number } | 'idle';

/** An operation of the log. Its flush takes turns with those of others, where `turns` are given. */
export async function checkpointLog(
  life: LogLifecycle,
  wish: CheckpointWish,
  turns?: Semaphore,
): Promise<void> {
  const { state, writer, context } = life;
  if (context.fatalError() !== undefined || life.isAbandoned) return;
  const hasChanged = life.takeChanged();
  if (!life.isMarked && writer.unstoredBytes === 0) {
    if (hasChanged) await life.saveRecord();
    if (wish === 'idle') await unload(life);
    return;
  }
  // It may have been deleted while it waited to be opened.
  const segments = await life
    .segments()
    .catch((error: unknown) => (life.isAbandoned ? undefined : unlessDamaged(error)));
  // The files are not what the record says: it stays as it is until a cut or the next start.
  if (segments === undefined) return;
  if (
    typeof wish === 'object' &&
    bytesAbove(segments, state.recoveryPoint) < wish.unflushedBytesMax
  ) {
    if (hasChanged) await life.saveRecord();
    return;
  }
  // Taken with the log end it covers; that end is flushed before the snapshot is kept.
  const snapshot = life.producers()?.snapshot(state.logEndOffset);
  await writer.reached(state.logEndOffset, typeof wish === 'object' ? 'tried' : 'written');
  // Not where the flush will find it: after a crash producers are replayed from the snapshot on, and a
  // batch below the recovery point is found only by reading its segment from the beginning.
  const reached = writtenPlace(segments);
  const flush = (): Promise<void> => writer.flushInPlace();
  if (context.rules.flushesBelowPoint) await (turns === undefined ? flush() : turns.run(flush));
  state.recoveryPoint = reached;
  noteFiles(state, segments);

  const changes = new LogChanges();
  if (snapshot !== undefined && snapshot.endOffset <= state.recoveryPoint.offset) {
    changes.producers(life.key, snapshot, keepFrom(life));
  }
  if (wish !== 'idle') {
    await life.saveRecord(changes);
    return;
  }
  await writer.exclusive(async () => {
    const isQuiet = state.logEndOffset === state.recoveryPoint.offset && writer.unstoredBytes === 0;
    if (isQuiet && snapshot?.endOffset === state.logEndOffset) {
      await life.saveRecord(changes.markIdle(life.key));
      life.unmarked();
      // An append that came meanwhile waits for this work to end, and then marks the log again.
      if (state.logEndOffset === state.recoveryPoint.offset) life.becomeIdle();
    } else {
      await life.saveRecord(changes);
    }
  });
}

/** What is known of the log while it rests: how much it holds, and how old the oldest of it is. */
export function noteFiles(state: LogState, segments: SegmentSet): void {
  state.bytes = segments.bytes;
  state.oldestTimestamp = segments.oldestTimestamp ?? state.oldestTimestamp;
}

/** What lies behind a place: at the recovery point, what recovery would read. */
export function bytesAbove(segments: SegmentSet, point: LogPosition): number {
  let bytes = 0;
  for (const segment of segments.all()) bytes += segment.bytes - bytesBelow(segment, point);
  return bytes;
}

/** A log that was only read: nothing of it needs to be kept in memory. */
async function unload(life: LogLifecycle): Promise<void> {
  await life.writer.exclusive(() =>
    // A reader may just be opening it: let go now it would be opened a second time beside that.
    life.whenLoaded(() => {
      if (!life.isMarked && life.writer.unstoredBytes === 0) life.becomeIdle();
    }),
  );
}

/** One snapshot at or below the watermark stays: nothing is ever truncated below that. */
function keepFrom(life: LogLifecycle): number {
  let keep = 0;
  for (const end of life.context.store.snapshotEnds(life.key)) {
    if (end <= life.state.highWatermark) keep = end;
  }
  return keep;
}
