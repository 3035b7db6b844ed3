/**
 * The file operations with which a log's damaged batches are found, read around and repaired.
 *
 * A crash at any step leaves no less intact data than before (rule repair-from-any-replica). A splice overwrites only
 * damaged bytes, and a replacement is flushed to files of its own before it is swapped in.
 */
import { type Offset, offset } from '../../../proto/model/offset.ts';
import type { BatchHeader } from '../../../proto/records/batch-header.ts';
import { layout } from '../../../proto/records/batch-layout.ts';
import {
  type BatchRun,
  type DamagedRange,
  damagedRanges,
  type ExpectedSegment,
  intactRuns,
  isDoubtful,
} from '../core/damaged-ranges.ts';
import { type FileHandle, FileSystemError, writeAll } from '../disk/file-system.ts';
import type { LogContext } from '../log-context.ts';
import { LogChanges } from '../log-store.ts';
import {
  listSegmentFiles,
  type SwapFile,
  segmentFileName,
  swapFileName,
} from '../segment/segment-files.ts';
import { checkEpoch, readFully } from '../segment/segment-scan.ts';
import { type FoundBatch, findRuns, zeroIfUnreadable } from '../segment/segment-survey.ts';
import { removeCopies, swapInCopies } from '../segment/segment-swap.ts';
import { ignoreDamagedLog } from './log-files.ts';
import type { FileChange } from './log-rewriter.ts';
import type { PartitionLog } from './partition-log.ts';

export interface IntactBatches {
  readonly batches: Buffer;
  readonly isDoubtful: boolean;
}

interface NewSegment {
  readonly baseOffset: Offset;
  bytes: number;
}

const noWrite = (): Promise<void> => Promise.resolve();

/** One view of a log's files. Its changes are refused once the log has been truncated or compacted. */
export class LogRepair {
  readonly log: PartitionLog;
  /** Oldest first, including a first or last segment whose file is missing. */
  readonly segments: readonly ExpectedSegment[];
  readonly #context: LogContext;
  readonly #rewrites: number;

  private constructor(
    context: LogContext,
    log: PartitionLog,
    segments: readonly ExpectedSegment[],
  ) {
    this.#context = context;
    this.log = log;
    this.segments = segments;
    this.#rewrites = log.files.rewrites;
  }

  static async open(context: LogContext, log: PartitionLog): Promise<LogRepair> {
    // The first load deletes unfinished replacements, so it must not come later.
    await log.files.load().catch(ignoreDamagedLog);
    await log.checkpoints.flush();
    return log.operations.run(
      async () => new LogRepair(context, log, await listExpected(context, log)),
    );
  }

  /** False if the log has changed in a way that makes this view useless. */
  get isCurrent(): boolean {
    return !this.log.isClosed && this.log.files.rewrites === this.#rewrites;
  }

  /** Returns the segment's damaged ranges, and visits its valid batches. */
  async survey(
    segment: ExpectedSegment,
    visit: (header: BatchHeader) => void,
  ): Promise<DamagedRange[]> {
    return damagedRanges(segment, await this.#findIntact(segment, ({ header }) => visit(header)));
  }

  /**
   * Reads from the batch that contains `from`, even if damage before it defeats an ordinary read. If that
   * batch is damaged, returns the offset at which the damage or its segment ends.
   */
  async readIntact(from: Offset, maxBytes: number): Promise<IntactBatches | Offset | undefined> {
    const segment = this.segments.find(({ endOffset }) => from < endOffset);
    if (segment === undefined) return undefined;
    const candidates: FoundBatch[] = [];
    const runs = await this.#findIntact(segment, (batch) => {
      if (batch.header.baseOffset <= from && from <= batch.header.lastOffset)
        candidates.push(batch);
    });
    for (const { position, header } of candidates) {
      const run = runs.find((each) => each.position <= position && position < each.endPosition);
      if (run === undefined) continue;
      const bytes = Math.min(run.endPosition - position, Math.max(maxBytes, header.byteLength));
      const batches = await this.readBytes({ segment, position }, bytes);
      return { batches, isDoubtful: isDoubtful(segment, run) };
    }
    return runs.find(({ first }) => first.baseOffset > from)?.first.baseOffset ?? segment.endOffset;
  }

  /** Reads bytes as they are, up to the end of the file. */
  async readBytes(
    { segment, position }: Pick<DamagedRange, 'segment' | 'position'>,
    bytes: number,
  ): Promise<Buffer> {
    const buffer = Buffer.alloc(bytes);
    const count = await this.#read(segment, (file) =>
      readFully(zeroIfUnreadable(file), buffer, position),
    );
    return buffer.subarray(0, count ?? 0);
  }

  /** Durably writes batches over the start of a range. Returns false if the log has changed. */
  splice({ segment, position }: DamagedRange, batches: Buffer): Promise<boolean> {
    const { fs, space } = this.#context;
    return this.#change(segment, async () => {
      const growth = position + batches.length - ((await fs.stat(segment.path))?.bytes ?? 0);
      if (growth > 0 && !space.mayUseReserve(growth)) throw noSpace(segment.path);
      space.use(Math.max(0, growth));
      await this.#changeFile(segment.path, (file) => writeAll(file, [batches], position));
    });
  }

  /** Has a log that failed try its files again. */
  reload(): Promise<boolean> {
    return this.log.rewriter.changeFiles({ isWanted: () => this.isCurrent, apply: noWrite });
  }

  /** Seals the active segment, so that it can be replaced while appends continue. */
  seal(): Promise<boolean> {
    const { log } = this;
    return log.rewriter.changeFiles({
      isWanted: () => this.isCurrent,
      seals: true,
      apply: () => this.#changeFile(segmentPath(log, log.metadata.checkpointEnd.offset), noWrite),
    });
  }

  /**
   * Writes a replacement for the sealed segments that span these offsets, and calls `install` once it
   * is durable. `next` returns its batches piece by piece, then an empty list, or undefined to give up.
   */
  async replace(
    span: Omit<SwapFile, 'kind'>,
    next: () => Promise<readonly Buffer[] | undefined>,
    install: (swap: (copied: FileChange['copied']) => Promise<boolean>) => Promise<boolean>,
  ): Promise<boolean> {
    const { fs, handles, onFatal } = this.#context;
    const { log } = this;
    const folder = { fs, handles, folder: log.files.folder };
    const segments: NewSegment[] = [];
    const replaced = { from: span.baseOffset, to: span.endOffset };
    const apply = async (): Promise<void> => {
      // After a crash, the saved sizes would make new segments look old. Without them, nothing
      // would show an old copy for what it is.
      for (const { path, baseOffset, isOldCopy } of this.segments)
        if (isOldCopy && replaced.from <= baseOffset && baseOffset < replaced.to)
          await this.#changeFile(path, (file) => file.truncate(0));
      await log.metadata.save(new LogChanges().segmentSizes(log.key, replaced));
      await swapInCopies(folder, span).catch((error: unknown) => {
        onFatal(error);
        throw error;
      });
      await log.metadata.save(new LogChanges().segmentSizes(log.key, replaced, segments));
    };
    try {
      await removeCopies(folder);
      for (let batches = await next(); batches?.length !== 0; batches = await next()) {
        if (batches === undefined || !this.isCurrent) return false;
        await this.#appendCopies(segments, batches, span.endOffset);
      }
      return segments.length > 0 && (await install((copied) => this.#change(span, apply, copied)));
    } finally {
      await removeCopies(folder).catch(() => undefined);
    }
  }

  /** Durably adds batches to a replacement, and starts a new segment whenever one is full. */
  async #appendCopies(
    segments: NewSegment[],
    batches: readonly Buffer[],
    endOffset: Offset,
  ): Promise<void> {
    const { files, metadata } = this.log;
    const writes = new Map<NewSegment, { position: number; batches: Buffer[] }>();
    for (const batch of batches) {
      let last = segments.at(-1);
      if (last === undefined || last.bytes + batch.length > metadata.config.segmentBytes) {
        last = { baseOffset: offset(Number(batch.readBigInt64BE(layout.baseOffset))), bytes: 0 };
        segments.push(last);
      }
      if (!writes.has(last)) writes.set(last, { position: last.bytes, batches: [] });
      writes.get(last)?.batches.push(batch);
      last.bytes += batch.length;
    }
    for (const [{ baseOffset }, write] of writes) {
      const path = `${files.folder}/${swapFileName({ kind: 'copied', baseOffset, endOffset })}`;
      const bytes = Buffer.concat(write.batches);
      if (!this.#context.space.hasSpace(bytes.length)) throw noSpace(path);
      this.#context.space.use(bytes.length);
      await this.#write(path, (output) => writeAll(output, [bytes], write.position));
    }
  }

  #change(
    span: Omit<SwapFile, 'kind'>,
    apply: () => Promise<void>,
    copied?: FileChange['copied'],
  ): Promise<boolean> {
    // A deleted segment must not come back.
    const isWanted = (): boolean => this.isCurrent && span.endOffset > this.log.logStartOffset;
    return this.log.rewriter.changeFiles({ isWanted, apply, span, copied });
  }

  /** Writes part of a replacement. As an operation, it cannot overlap the removal of the log's folder. */
  #write(path: string, write: (file: FileHandle) => Promise<void>): Promise<void> {
    return this.log.operations.run(async () => {
      if (!this.log.isClosed) await this.#changeFile(path, write);
    });
  }

  /** Changes a file, which may have to be created, and makes it durable. */
  async #changeFile(path: string, write: (file: FileHandle) => Promise<void>): Promise<void> {
    const { fs, folders, watchdog, onFatal, repairWrites } = this.#context;
    const { folder } = this.log.files;
    if ((await fs.stat(folder)) === undefined) await folders.make(folder);
    await repairWrites.run(async () => {
      const file = await fs.open(path, 'create');
      try {
        await write(file);
        const flushes = [file.sync(), fs.syncDirectory(folder), folders.flush()];
        await watchdog.watch(Promise.all(flushes)).catch((error: unknown) => {
          onFatal(error); // Rule failed-flush-is-fatal.
          throw error;
        });
      } finally {
        await file.close();
      }
    });
  }

  async #findIntact(
    segment: ExpectedSegment,
    visit: (batch: FoundBatch) => void,
  ): Promise<readonly BatchRun[]> {
    const belongs = (header: BatchHeader): boolean =>
      header.baseOffset >= segment.baseOffset &&
      header.lastOffset < segment.endOffset &&
      checkEpoch(header, this.log.epochs) === undefined;
    const search = { from: 0, to: segment.bytes, belongs };
    const runs = await this.#read(segment, (file) => findRuns(file, search, visit));
    return intactRuns(segment, runs ?? []);
  }

  /** Opens the file anew, because a pooled handle may be that of a deleted one. */
  async #read<Result>(
    { path }: ExpectedSegment,
    read: (file: FileHandle) => Promise<Result>,
  ): Promise<Result | undefined> {
    const file = await this.#context.fs.open(path, 'read').catch((error: unknown) => {
      if (error instanceof FileSystemError && (error.isMissing || error.isUnreadable))
        return undefined;
      throw error;
    });
    try {
      return file && (await read(file));
    } finally {
      await file?.close();
    }
  }
}

/** The offsets of a missing file between two others count as missing from the one before it. */
async function listExpected(
  { fs, store }: LogContext,
  log: PartitionLog,
): Promise<ExpectedSegment[]> {
  const { checkpointEnd: end, logStartOffset } = log.metadata;
  const at = (baseOffset: Offset, bytes: number) => ({
    baseOffset,
    bytes,
    path: segmentPath(log, baseOffset),
  });
  const listed = store.markOldCopies(log.key, await listSegmentFiles(fs, log.files.folder));
  const files = listed.filter(({ baseOffset }) => baseOffset < end.segmentBase);
  files.push(at(end.segmentBase, end.position));
  if (files.every(({ baseOffset }) => baseOffset > logStartOffset))
    files.unshift(at(logStartOffset, 0));
  return files.map((file, index) => {
    const next = files[index + 1];
    return { ...file, endOffset: next?.baseOffset ?? end.offset, isActive: next === undefined };
  });
}

function segmentPath({ files }: PartitionLog, baseOffset: Offset): string {
  return `${files.folder}/${segmentFileName(baseOffset)}`;
}

function noSpace(path: string): FileSystemError {
  return new FileSystemError('ENOSPC', 'write', path);
}
