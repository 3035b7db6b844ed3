/**
 * Lets compaction and repair replace the files of one log while appends and reads continue. No change
 * here moves the log end. `cleaner/` and `log-repair.ts` prepare the new files.
 */

import type { Offset } from '../../../proto/model/offset.ts';
import { LogChanges } from '../log-store.ts';
import type { SealedSegment } from '../segment/segment.ts';
import type { StatefulLog } from './log-checkpoints.ts';
import { ignoreDamagedLog } from './log-files.ts';
import type { LogOrigin } from './log-integrity.ts';
import { LogPart } from './log-part.ts';
import type { LogTruncation } from './log-truncation.ts';

/** A repair's change to the files of a log. */
export interface FileChange {
  /** Asked once no other operation is running. */
  isWanted(): boolean;
  readonly apply: () => Promise<void>;
  /** The offsets of the segments that change. */
  readonly span?: { readonly baseOffset: Offset; readonly endOffset: Offset };
  /** Starts a new active segment first. */
  readonly seals?: boolean;
  /** Set if the segments come from a replica that was compacted differently. */
  readonly copied?:
    | { readonly hasTransactions: boolean; readonly origin: LogOrigin | undefined }
    | undefined;
}

interface Log extends StatefulLog {
  readonly truncation: LogTruncation;
}

export class LogRewriter extends LogPart<Log> {
  /** The end of the records that this replica has compacted. */
  get cleanedTo(): number {
    return this.context.store.cleanerCheckpoint(this.log.key)?.cleanedTo ?? 0;
  }

  /** Seals the active segment without waiting for an append, so that it can be compacted. */
  roll(): Promise<void> {
    const { fs, handles, fatalError } = this.context;
    const { metadata, files, operations, truncation } = this.log;
    return operations.run(async () => {
      if (operations.isClosed || metadata.damage !== undefined) return;
      await this.writer.waitForWritten(this.log.logEndOffset, 'give-up');
      if (truncation.isRunning || fatalError() !== undefined) return;
      const segments = await files.load();
      await this.writer.roll(segments);
      if (segments.active.baseOffset === metadata.checkpointEnd.segmentBase) return;
      // The new file marks the end of the sealed one, for the scrubber and the offline tools.
      (await handles.lease(segments.active.path, 'create')).release();
      await fs.syncDirectory(files.folder);
      files.moveCheckpointEndToNextSegment(segments);
      await metadata.save();
    });
  }

  /** Installs a compacted segment; see `SegmentSet.swap`. Must run inside an operation. */
  async swapSegments(
    old: readonly SealedSegment[],
    compacted: SealedSegment,
    swapFiles: () => Promise<void>,
  ): Promise<boolean> {
    const { metadata, files } = this.log;
    const segments = await files.load();
    if (!(await files.rewrite(() => segments.swap(old, compacted, swapFiles)))) return false;
    metadata.bytes = segments.bytes;
    // Otherwise a reader could get a deleted record from the cache, then continue in files from
    // which its tombstone has been removed.
    this.writer.tail.dropBelow(compacted.endOffset);
    return true;
  }

  /**
   * Flushes the log, changes its files and loads them again. A log that had failed because of the
   * damage accepts appends again. Returns false if the change was not made.
   */
  changeFiles(change: FileChange): Promise<boolean> {
    const { metadata, files, operations } = this.log;
    const writer = this.writer;
    return operations.run(async () => {
      await writer.waitForWritten(writer.logEndOffset, 'give-up');
      return writer.exclusive(async () => {
        // The journal may have fixed the positions of unwritten batches, and a replay would miss them.
        const isBusy = writer.writtenEnd < writer.logEndOffset;
        if (isBusy && (change.seals === true || change.copied !== undefined)) return false;
        if (!change.isWanted() || this.context.fatalError() !== undefined) return false;
        await writer.flushFiles();
        metadata.checkpointEnd = files.loaded?.end ?? metadata.checkpointEnd;
        await this.#applyChange(change);
        return true;
      });
    });
  }

  async #applyChange({ apply, span, seals, copied }: FileChange): Promise<void> {
    const { metadata, files, integrity, truncation } = this.log;
    if (copied !== undefined) await this.#forgetDerivedState(copied.hasTransactions);
    await (copied === undefined ? apply() : files.rewrite(apply));
    if (copied !== undefined) integrity.origin = copied.origin;
    const end = metadata.checkpointEnd.offset;
    if (seals === true) metadata.checkpointEnd = { offset: end, segmentBase: end, position: 0 };
    this.writer.detach();
    integrity.damagedRanges = [];
    await files.forget(span);
    const segments = await files.load().catch(ignoreDamagedLog);
    if (segments !== undefined) files.recordSizeAndAge(segments);
    await metadata.save();
    if (segments !== undefined && end === this.log.logEndOffset)
      await truncation.resumeAfterFailure(end);
    metadata.markChanged();
  }

  /**
   * Makes the next use replay the whole log. Batches from another replica may belong to aborted
   * transactions that this one has compacted away and forgotten.
   */
  async #forgetDerivedState(hasTransactions: boolean): Promise<void> {
    const { key, metadata, files, producers } = this.log;
    await metadata.markActive();
    files.generation++;
    this.writer.tail.dropBelow(this.log.logEndOffset);
    metadata.hasTransactions ||= hasTransactions;
    await producers.forget(new LogChanges().cleanerCheckpoint(key, undefined));
  }
}
