/**
 * Changes of a log's bounds: truncation of its end, a fresh start, deletion of its beginning.
 *
 * The decision is committed first, with epochs, recovery point and snapshots as they will be, and
 * only then are files touched; recovery carries out a decision that was not finished (rule B2.8).
 * Nothing is appended meanwhile, so carrying it out twice does no harm.
 */
import { HighwaterError } from '../../proto/model/errors.ts';
import { type Offset, offset } from '../../proto/model/offset.ts';
import { FileSystemError } from '../../proto/runtime/file-system.ts';
import { trimEpochs, truncateEpochs } from './core/epoch-history.ts';
import { noProducers } from './core/packed-producers.ts';
import type { ProducerSnapshot } from './core/producer-state.ts';
import { bytesAbove, checkpointLog } from './log-checkpoint.ts';
import { keepCopyFrom, type LogBounds, trimFiles } from './log-files.ts';
import { logName } from './log-key.ts';
import type { LogLifecycle } from './log-lifecycle.ts';
import { findPosition } from './log-places.ts';
import { LogChanges, subtractCleanBytes, truncateCleanerCheckpoint } from './log-store.ts';
import { replayProducers } from './producer-replay.ts';
import type { SegmentSet } from './segment-set.ts';
import { segmentsToCut } from './short-end.ts';

/** Cuts the end of the log; resolves to the new end. */
export async function cutLog(
  life: LogLifecycle,
  to: Offset,
  options: { readonly keepCopy: boolean },
): Promise<Offset> {
  const { state, writer, context } = life;
  if (to < state.highWatermark && !options.keepCopy) {
    throw new HighwaterError(
      'POSSIBLE_LOSS',
      `The log would be cut to ${to}, below its watermark ${state.highWatermark}.`,
      { facts: { to, highWatermark: state.highWatermark } },
    );
  }
  // What goes anyway is not waited for: on a full disk it may find no room, and hold up who would make it.
  const isNeeded = options.keepCopy || to > state.logEndOffset;
  await writer.reached(isNeeded ? state.logEndOffset : to);
  return writer.exclusive(async () => {
    const wanted = to < state.logEndOffset ? to : state.logEndOffset;
    const from = wanted < state.logStartOffset ? state.logStartOffset : wanted;
    const segments = await segmentsToCut(life, from);
    await writer.files.flush(writer.written);
    const isDamaged = state.damage !== undefined;
    const end = await findPosition(context.handles, segments, from, isDamaged);
    if (options.keepCopy) {
      const { space, keptPath } = context;
      const bytes = bytesAbove(segments, end);
      // The cut gives as much back. Until then the commits of the node need room too.
      if (bytes > 0 && !space.mayUseReserve(bytes))
        throw new FileSystemError('ENOSPC', 'write', keptPath);
      const name = `${logName(life.key)}-${context.clock.wall()}`;
      await space.withReservation(bytes, () =>
        keepCopyFrom(filesOf(life), end, { keptPath, name }),
      );
    } else if (end.offset < state.recoveredEnd && !isDamaged) {
      await context.tailQuarantine?.keep(life.key, life.folder, end);
    }
    await prepareCut(life);
    if (context.rules.cutsEpochs) state.epochs = truncateEpochs(state.epochs, end.offset);
    if (state.logStartOffset > end.offset) state.logStartOffset = end.offset;
    const changes = new LogChanges();
    if (context.rules.cutsSnapshots) changes.truncateProducers(life.key, end.offset);
    truncateCleanerCheckpoint(changes, context.store, { key: life.key, end: end.offset });
    // What lies below the start is still among the loaded segments: it goes when they are loaded anew.
    await carryOut(life, { removeTo: offset(0), end }, changes);
    segments.truncateTo(end);
    life.goOnWith(segments);
    await context.indexes.remove(life.key, end.segmentBase);
    const request = { key: life.key, segments, config: life.config, end: end.offset };
    // The files are cut, and memory has to follow. Who needs the producers next reads them again, and tells a failure.
    if (context.rules.cutsProducers)
      state.producers = await replayProducers(context, request).catch(() => undefined);
    life.resetMemory(end.offset);
    return end.offset;
  });
}

/** Drops all records; the log begins anew and empty at `start`. */
export async function restartAt(life: LogLifecycle, start: Offset): Promise<void> {
  const { state, writer, context } = life;
  await writer.exclusive(async () => {
    const segments = await segmentsToCut(life, 'all');
    await writer.files.flush(writer.written);
    await prepareCut(life);
    state.epochs = [];
    state.logStartOffset = start;
    state.highWatermark = start;
    const end = { offset: start, segmentBase: start, position: 0 };
    const changes = new LogChanges();
    // Nobody is known here: what is known of the old log may never have been in the one that begins.
    changes.truncateProducers(life.key, start).producers(life.key, nobody(start), start);
    truncateCleanerCheckpoint(changes, context.store, { key: life.key, end: 0 });
    await carryOut(life, { removeTo: start, end }, changes);
    segments.restart(end);
    life.goOnWith(segments);
    await context.indexes.remove(life.key);
    state.producers = undefined;
    life.tail.clear();
    life.resetMemory(start);
  });
}

function nobody(endOffset: Offset): ProducerSnapshot {
  return { endOffset, largestTimestamp: -1, producers: noProducers };
}

/** What the decision rests on is durable before it. */
async function prepareCut(life: LogLifecycle): Promise<void> {
  const { fs } = life.context;
  // A process that died may have removed files of a log at rest, which no recovery flushes: they would come back.
  if ((await fs.stat(life.folder)) !== undefined) await fs.syncDirectory(life.folder);
  await life.mark(); // As it was: half of the decision would be no log that ever was.
}

/** Decision, files, and the end of the decision; the log is marked as active. */
async function carryOut(life: LogLifecycle, left: LogBounds, changes: LogChanges): Promise<void> {
  const { state, context } = life;
  const { end } = left;
  state.recoveryPoint = end;
  state.verifiedEnd = offset(0);
  if (state.recoveredEnd > end.offset) state.recoveredEnd = end.offset;
  state.oldestTimestamp = -1; // It may have been that of a batch that goes.
  state.compactedBeyond = undefined;
  if (state.highWatermark > end.offset) state.highWatermark = end.offset;
  state.journalFence = context.journal.nextSequence;
  state.isTruncating = context.rules.decidesCutFirst;
  if (state.isTruncating) await life.saveRecord(changes);
  await trimFiles(filesOf(life), left).catch((error: unknown) => {
    // Also for want of room: the log is not as it was, and the next start would cut what it stored from here on.
    context.onFatal(error);
    throw error;
  });
  state.isTruncating = false;
  await life.saveRecord(context.rules.decidesCutFirst ? new LogChanges() : changes);
}

/** Raises the log start; whole segments below it go. Resolves to the log start. */
export async function deleteBelow(life: LogLifecycle, to: Offset): Promise<Offset> {
  const { state, writer } = life;
  if (to > state.highWatermark && life.context.rules.deletesBelowWatermark) {
    throw new HighwaterError('OFFSET_OUT_OF_RANGE', `Offset ${to} is above the watermark.`, {
      facts: { to, highWatermark: state.highWatermark },
    });
  }
  if (to <= state.logStartOffset) {
    if (life.loadedSegments !== undefined && !life.isAbandoned)
      await removeDropped(life, life.loadedSegments);
    return state.logStartOffset;
  }
  await checkpointBelow(life, to);
  const { written } = writer;
  if (to > written) {
    // What is written goes at least, which may make the room.
    await deleteBelow(life, written);
    throw new HighwaterError(
      'DISK_FULL',
      `Records from ${written} on wait for room in their file.`,
      {
        facts: { to, written },
      },
    );
  }
  const segments = await life.segments();
  if (to === segments.active.endOffset) {
    // All of it goes: the active segment is sealed, so that it can go like the others.
    await writer.exclusive(() => {
      const isAllWritten = writer.stored <= writer.written;
      if (segments.active.bytes > 0 && isAllWritten) writer.files.onSealed(segments.roll());
      return Promise.resolve();
    });
  }
  // A segment that ends at the recovery point may go: then recovery begins in the one that comes next.
  const point = state.recoveryPoint.offset;
  if (segments.floor(point)?.baseOffset === point) {
    state.recoveryPoint = { offset: point, segmentBase: point, position: 0 };
  }
  const { baseOffset } = segments.active;
  // What is written to now stays, though it may be sealed by the time that the others go: recovery
  // begins in it, and no snapshot was made for its producers.
  const removeTo = to < baseOffset ? to : baseOffset;
  const changes = await keepProducers(life, segments, removeTo);
  const bytes = bytesBelow(segments, removeTo);
  subtractCleanBytes(changes, life.context.store, { key: life.key, bytes });
  state.logStartOffset = to;
  state.epochs = trimEpochs(state.epochs, to);
  // After a crash nothing would correct the time of a segment that is gone, and retention would wait for it.
  if (bytes > 0) state.oldestTimestamp = -1;
  // The new start is durable before a byte goes; what a crash in between leaves is removed when the
  // log is opened again.
  await life.saveRecord(changes);
  segments.dropBelow(removeTo);
  if (bytes > 0) state.bytes = segments.bytes;
  await removeDropped(life, segments).finally(() => life.changed());
  return offset(state.logStartOffset);
}

async function removeDropped(life: LogLifecycle, segments: SegmentSet): Promise<void> {
  const { context, state } = life;
  const last = await segments.removeDropped();
  if (last === undefined) return;
  void context.indexes.remove(life.key, 0, last.endOffset);
  await context.fs.syncDirectory(life.folder).catch((error: unknown) => {
    // The next flush might succeed without the name of a segment that was begun meanwhile (rule B5.2).
    if (error instanceof FileSystemError && error.errno === 'EIO') context.onFatal(error);
    throw error;
  });
  // Not read for it: where nobody has looked yet, retention will.
  state.oldestTimestamp = segments.oldestTimestamp ?? -1;
}

/** Recovery never begins in a segment that is gone: its point is brought up to `to`, as far as that is written. */
async function checkpointBelow(life: LogLifecycle, to: Offset): Promise<void> {
  const { state, writer, context } = life;
  if (state.recoveryPoint.offset <= to) await checkpointLog(life, { unflushedBytesMax: 0 });
  // Room may have come during that flush, and with it the records that had found none.
  if (state.recoveryPoint.offset < to && to <= writer.written)
    await checkpointLog(life, { unflushedBytesMax: 0 });
  // After a failure a checkpoint does nothing.
  if (context.fatalError() !== undefined)
    throw new HighwaterError('STORAGE_ERROR', 'Storage has failed: nothing is deleted any more.');
}

/**
 * Producers whose batches go with their segments must stay known: there has to be a snapshot that
 * covers those segments, and no truncation may ever need an older one.
 */
async function keepProducers(
  life: LogLifecycle,
  segments: SegmentSet,
  to: Offset,
): Promise<LogChanges> {
  const { state, context } = life;
  const changes = new LogChanges();
  if (!context.rules.keepsProducers) return changes;
  let end = 0;
  for (const segment of segments.all()) {
    if (segment.kind === 'sealed' && segment.endOffset <= to) end = segment.endOffset;
  }
  const ends = context.store.snapshotEnds(life.key);
  if (end === 0 || ends.some((at) => at >= end && at <= state.highWatermark)) return changes;
  const request = { key: life.key, segments, config: life.config, end };
  const producers = await replayProducers(context, request);
  return changes.producers(life.key, producers.snapshot(end), 0);
}

/** Bytes of the segments that go. */
function bytesBelow(segments: SegmentSet, to: Offset): number {
  let bytes = 0;
  for (const segment of segments.all()) {
    if (segment.kind === 'sealed' && segment.endOffset <= to) bytes += segment.bytes;
  }
  return bytes;
}

function filesOf(life: LogLifecycle): Parameters<typeof trimFiles>[0] {
  return { fs: life.context.fs, handles: life.context.handles, folder: life.folder };
}
