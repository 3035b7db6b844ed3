/** Removes records from the start of one log: when they expire, and when a client deletes them. */

import { HighwaterError } from '../../../proto/model/errors.ts';
import { minOffset, type Offset, offset } from '../../../proto/model/offset.ts';
import { trimEpochs } from '../core/epoch-history.ts';
import { type QueueHold, retentionStart } from '../core/log-policies.ts';
import { LogChanges } from '../log-store.ts';
import { sumBytes } from '../segment/segment.ts';
import { describeForRetention } from '../segment/segment-lookup.ts';
import type { SegmentSet } from '../segment/segment-set.ts';
import type { LogCheckpoints, StatefulLog } from './log-checkpoints.ts';
import { LogPart } from './log-part.ts';

interface Log extends StatefulLog {
  readonly checkpoints: LogCheckpoints;
}

interface QueuedDeletion {
  to: Offset;
  readonly done: Promise<Offset>;
  /** Its position among the log's operations. */
  readonly number: number;
}

export class LogRetention extends LogPart<Log> {
  /** The latest deletion, until it starts. */
  #queued: QueuedDeletion | undefined;

  /**
   * Durably raises the log start offset to `to`, which must not exceed the high watermark, and
   * returns the resulting log start offset.
   *
   * Consecutive queued deletions are coalesced. Each costs several flushes, so they would otherwise
   * pile up ahead of truncations and checkpoints, and keep running through a pause (rule join-isr-when-caught-up).
   */
  async deleteRecords(to: Offset): Promise<Offset> {
    const { metadata, operations } = this.log;
    // This request may be rejected, and must not fail others with it.
    if (to > metadata.highWatermark) return operations.run(() => this.#deleteBelow(to));
    const wasAlreadyDeleted = to <= metadata.logStartOffset;
    if (this.#queued?.number !== operations.count) this.#queued = this.#queueDeletion(to);
    const deletion = this.#queued;
    if (to > deletion.to) deletion.to = to;
    try {
      return await deletion.done;
    } catch (error) {
      const { logStartOffset } = metadata;
      // On a full disk the written records are still deleted, which may satisfy this request.
      const isFull = error instanceof HighwaterError && error.code === 'DISK_FULL';
      if (wasAlreadyDeleted || (isFull && to <= logStartOffset)) return logStartOffset;
      throw error;
    }
  }

  /**
   * Deletes expired segments below the last stable offset and, in a tiered log, below `uploadedEnd`.
   * Returns the log start offset.
   */
  apply(uploadedEnd = 0, hold?: QueueHold): Promise<Offset> {
    const { metadata, files, transactions, operations } = this.log;
    return operations.run(async () => {
      const nowMs = this.context.expiryTime();
      const { config } = metadata;
      files.markUsed();
      const segments = await files.load();
      const start = retentionStart(config, {
        // A queue can read a tiered log's records from the bucket.
        hold: config.isTiered ? undefined : hold,
        segments: await describeForRetention(this.context.fs, segments, config.retentionMs, nowMs),
        highWatermark: Math.min(
          transactions.lastStableOffset ?? metadata.logStartOffset,
          config.isTiered ? uploadedEnd : Infinity,
        ),
        logStartOffset: metadata.logStartOffset,
        nowMs,
      });
      if (start <= metadata.logStartOffset && files.recordSizeAndAge(segments))
        metadata.markChanged();
      // Even if nothing has expired, an earlier attempt may have left files below the start.
      return this.#deleteBelow(offset(start));
    });
  }

  #queueDeletion(to: Offset): QueuedDeletion {
    const { operations } = this.log;
    const done = operations.run(() => {
      if (this.#queued === deletion) this.#queued = undefined;
      return this.#deleteBelow(deletion.to);
    });
    const deletion: QueuedDeletion = { to, done, number: operations.count };
    return deletion;
  }

  async #deleteBelow(to: Offset): Promise<Offset> {
    const { metadata, files, operations } = this.log;
    const { highWatermark } = metadata;
    if (to > highWatermark) {
      const message = `cannot delete records up to offset ${to}, above the high watermark ${highWatermark}`;
      throw new HighwaterError('OFFSET_OUT_OF_RANGE', message, { details: { to, highWatermark } });
    }
    if (to <= metadata.logStartOffset) {
      const { loaded } = files;
      if (loaded !== undefined && !operations.isAbandoned) await files.removeDropped(loaded);
      return metadata.logStartOffset;
    }
    await this.#advanceCheckpointEnd(to);
    const written = this.writer.writtenEnd;
    if (to > written) {
      // Delete at least the written records, which may free enough space for the rest.
      await this.#deleteBelow(written);
      const message = `records were deleted only up to offset ${written}, not ${to}: the rest are waiting for disk space; retry later`;
      throw new HighwaterError('DISK_FULL', message, { details: { to, written } });
    }
    await this.#advanceLogStart(to);
    return metadata.logStartOffset;
  }

  /** Recovery must never start in a deleted segment, so checkpoint up to `to` if it is written. */
  async #advanceCheckpointEnd(to: Offset): Promise<void> {
    const { metadata, checkpoints } = this.log;
    const checkpoint = () => checkpoints.takeInOperation({ minUnflushedBytes: 0 });
    if (metadata.checkpointEnd.offset <= to) await checkpoint();
    // Writes that were blocked by a full disk may have completed during that flush.
    if (metadata.checkpointEnd.offset < to && to <= this.writer.writtenEnd) await checkpoint();
    // After a fatal error, the checkpoints above did nothing.
    if (this.context.fatalError() !== undefined)
      throw new HighwaterError(
        'STORAGE_ERROR',
        'cannot delete records after a fatal storage error',
      );
  }

  async #advanceLogStart(to: Offset): Promise<void> {
    const { key, metadata, files, transactions } = this.log;
    const segments = await files.load();
    // Only sealed segments can be deleted.
    if (to === segments.active.endOffset) await this.writer.roll(segments);
    // A segment that ends at the checkpoint end may be deleted, so point at the next one instead.
    files.moveCheckpointEndToNextSegment(segments);
    // Keep the current active segment even if it is sealed in the meantime: recovery starts in it,
    // and no snapshot covers its producers.
    const removeTo = minOffset(to, segments.active.baseOffset);
    const deleted = segments.sealed().filter(({ endOffset }) => endOffset <= removeTo);
    const changes = await this.#snapshotProducersBelow(segments, deleted.at(-1)?.endOffset ?? 0);
    const bytes = sumBytes(deleted);
    this.context.store.subtractCleanBytes(changes, key, bytes);
    metadata.logStartOffset = to;
    transactions.removeAbortsBelow(changes, to);
    metadata.epochs = trimEpochs(metadata.epochs, to);
    // After a crash, retention would otherwise go by the timestamp of a deleted segment.
    if (bytes > 0) metadata.oldestTimestamp = -1;
    // Commit before deleting files. If a crash leaves some behind, the next load removes them.
    await metadata.save(changes);
    segments.dropBelow(removeTo);
    if (bytes > 0) metadata.bytes = segments.bytes;
    await files.removeDropped(segments).finally(() => metadata.markChanged());
  }

  /**
   * Producers must stay known when their batches below `end` are deleted. That takes a snapshot
   * between `end` and the high watermark, where ordinary truncation cannot invalidate it.
   */
  async #snapshotProducersBelow(segments: SegmentSet, end: number): Promise<LogChanges> {
    const { key, metadata, producers } = this.log;
    const changes = new LogChanges();
    if (this.context.store.latestSnapshotEnd(key, metadata.highWatermark) >= end) return changes;
    const state = await producers.replay(segments, end);
    state.transactions?.onHighWatermark(end);
    return changes.producers(key, state.snapshot(end), 0);
  }
}
