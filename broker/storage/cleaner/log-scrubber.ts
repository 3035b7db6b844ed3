/**
 * Slowly re-reads a log's segments to detect corruption: bad framing or checksums, gaps in offsets,
 * and leader epochs that contradict the epoch history (rule verify-every-batch).
 *
 * A segment may be swapped, truncated or deleted during the scan. Corruption is therefore reported
 * only after a second scan, run as an operation of the log, has confirmed it.
 */
import { type Offset, offset } from '../../../proto/model/offset.ts';
import { TokenBucket } from '../../../proto/runtime/token-bucket.ts';
import { FileSystemError } from '../disk/file-system.ts';
import type { PartitionLog } from '../log/partition-log.ts';
import type { LogContext } from '../log-context.ts';
import { hasBytes } from '../log-metadata.ts';
import { endsBefore, listSegmentFiles, type SegmentFile } from '../segment/segment-files.ts';
import { checkEpoch } from '../segment/segment-scan.ts';
import { scanThrottled } from './throttled-scan.ts';

export interface FoundDamage {
  /** The offset of the first invalid or missing batch. */
  readonly at: Offset;
  readonly path: string;
  readonly position: number;
  readonly reason: string;
}

export interface ScrubReport {
  readonly bytes: number;
  /** The last damage that was found. */
  readonly damage: FoundDamage | undefined;
}

export interface ScrubScope {
  /** Checks only the segment at this path. */
  readonly path?: string | undefined;
  /** Skips the segments that end at or below this offset. */
  readonly from?: Offset | undefined;
  readonly onDamage?: (damage: FoundDamage) => void;
  /** Called with the end offset and the size of each segment that has been checked. */
  readonly onChecked?: (endOffset: Offset, bytes: number) => void;
}

/** A sealed segment, or the flushed prefix of the active one. */
interface StableFile extends SegmentFile {
  readonly endOffset: Offset;
}

/** False for an empty log. Most logs of a node may be empty, and these cost no I/O. */
export function mayScrub(log: PartitionLog): boolean {
  return log.logEndOffset !== log.logStartOffset;
}

export class LogScrubber {
  readonly #context: LogContext;

  constructor(context: LogContext) {
    this.#context = context;
  }

  /**
   * Checks the log until `throttle` closes. It goes on with the next
   * segment after damage, since damage that cannot be repaired must not hide damage that can.
   */
  async scrub(
    log: PartitionLog,
    throttle: TokenBucket,
    { path, from = offset(0), onDamage, onChecked }: ScrubScope,
  ): Promise<ScrubReport> {
    let bytes = 0;
    let last: FoundDamage | undefined;
    const report = (damage: FoundDamage | undefined): void => {
      last = damage ?? last;
      if (damage !== undefined) onDamage?.(damage);
    };
    if (!mayScrub(log)) return { bytes, damage: undefined };
    // The scan ends at the checkpoint end, which can stay put for days in a log that is written slowly.
    if (path !== undefined || log.files.unflushedBytes > 0) await log.checkpoints.flush();
    const files = await this.#listFiles(log);
    if (checkLogStart(log, files) !== undefined) {
      const damage = await log.operations.run(async () =>
        checkLogStart(log, await this.#listFiles(log)),
      );
      report(damage);
    }
    const onlyPath = path === undefined ? undefined : resolveSuspectPath(log, files, path);
    for (const file of stableFiles(log, files)) {
      if (onlyPath !== undefined && file.path !== onlyPath) continue;
      if (file.baseOffset < from && file.endOffset <= from) continue;
      if (throttle.isClosed || log.isClosed) break;
      const corruption = await this.#checkFile(log, file, throttle).catch(ignoreMissing);
      bytes += file.bytes;
      if (corruption !== undefined)
        report(await log.operations.run(() => this.#confirm(log, file)));
      if (!throttle.isClosed) onChecked?.(file.endOffset, file.bytes);
    }
    return { bytes, damage: last };
  }

  async #listFiles({ key, files }: PartitionLog): Promise<SegmentFile[]> {
    const { fs, store } = this.#context;
    return store.markOldCopies(key, await listSegmentFiles(fs, files.folder));
  }

  async #checkFile(
    log: PartitionLog,
    file: StableFile,
    throttle: TokenBucket,
  ): Promise<FoundDamage | undefined> {
    const { handles, clock } = this.#context;
    const { path, endOffset } = file;
    if (file.isOldCopy)
      return { at: file.baseOffset, path, position: 0, reason: 'old copy of a compacted segment' };
    let epochMismatch: FoundDamage | undefined;
    const options = { handles, clock, throttle };
    const end = await scanThrottled(file, options, ({ header, position }) => {
      const isRetained = header.lastOffset >= log.logStartOffset;
      const reason = isRetained ? checkEpoch(header, log.epochs) : undefined;
      if (reason === undefined) return 'continue';
      epochMismatch = { at: header.baseOffset, position, path, reason };
      return 'stop';
    });
    if (epochMismatch !== undefined) return epochMismatch;
    if (end.kind === 'stopped') return undefined;
    if (end.kind === 'whole' && end.nextOffset === endOffset) return undefined;
    const at = offset(end.nextOffset ?? file.baseOffset);
    return { at, path, position: end.position, reason: end.reason ?? 'unexpected end of file' };
  }

  /** Rescans a file. Unthrottled, as it blocks other operations. */
  async #confirm(log: PartitionLog, suspect: StableFile): Promise<FoundDamage | undefined> {
    if (log.isClosed) return undefined;
    const files = stableFiles(log, await this.#listFiles(log));
    const file = files.find(({ baseOffset }) => baseOffset === suspect.baseOffset);
    // The file was swapped or truncated. Growth is fine, since it may be the active segment.
    if (file === undefined || file.bytes < suspect.bytes) return undefined;
    // Reopen the file, in case the old handle remembers a transient disk error.
    await this.#context.handles.invalidate(file.path);
    const unthrottled = new TokenBucket(this.#context.clock, Number.POSITIVE_INFINITY);
    return this.#checkFile(log, file, unthrottled).catch(ignoreMissing);
  }
}

/**
 * Maps the path of a failed read to the file to check. A missing segment is detected at the end of
 * the previous one, and a missing last segment may be reported with the folder's path.
 */
function resolveSuspectPath(
  log: PartitionLog,
  files: readonly SegmentFile[],
  path: string,
): string {
  return files.findLast((file) => path === log.files.folder || file.path <= path)?.path ?? path;
}

/** Detects a missing first segment. */
function checkLogStart(log: PartitionLog, files: readonly SegmentFile[]): FoundDamage | undefined {
  if (log.isClosed) return undefined;
  // Read this after listing the files, because deletion raises it before removing any.
  const at = log.logStartOffset;
  const [first] = files;
  if (first === undefined ? !hasBytes(log.metadata) : first.baseOffset <= at) return undefined;
  const reason =
    first === undefined ? 'all segment files are missing' : 'the preceding segment is missing';
  return { at, path: first?.path ?? log.files.folder, position: 0, reason };
}

/** Returns every file but the last, plus the last one up to the checkpoint end. */
function stableFiles(log: PartitionLog, files: readonly SegmentFile[]): StableFile[] {
  const { checkpointEnd } = log.metadata;
  const { offset: endOffset, position: bytes, segmentBase } = checkpointEnd;
  const last = files.at(-1);
  const sealed = files.flatMap((file, index) => {
    const next = files[index + 1];
    return next === undefined ? [] : [{ ...file, endOffset: next.baseOffset }];
  });
  if (last === undefined) return sealed;
  if (endsBefore(files, checkpointEnd)) return [...sealed, { ...last, endOffset }];
  return last.baseOffset === segmentBase ? [...sealed, { ...last, bytes, endOffset }] : sealed;
}

/** A file that has disappeared was swapped or deleted. */
function ignoreMissing(error: unknown): undefined {
  if (error instanceof FileSystemError && error.isMissing) return undefined;
  throw error;
}
