/**
 * Writes the retained records of adjacent segments to one `.cleaned` file. A single segment gets a
 * dry run first, and is not rewritten if nothing would change.
 */
import type { Offset } from '../../../proto/model/offset.ts';
import type { TokenBucket } from '../../../proto/runtime/token-bucket.ts';
import { SparseIndex } from '../core/sparse-index.ts';
import { type FileHandle, FileSystemError, writeAll } from '../disk/file-system.ts';
import type { LogContext } from '../log-context.ts';
import { type SwapFile, swapFileName } from '../segment/segment-files.ts';
import { BatchFilter, type CompactionPass, type EmittedBatch } from './batch-filter.ts';
import {
  type Pausable,
  type ScannedSegment,
  scanThrottled,
  type ThrottledScanOptions,
} from './throttled-scan.ts';

/** Syncing a whole segment at once would delay the flushes that producers are waiting for. */
const maxUnsyncedBytes = 8 * 1024 * 1024;

/** Adjacent segments to merge into one. */
export interface SegmentGroup {
  readonly folder: string;
  readonly segments: readonly (ScannedSegment & {
    readonly baseOffset: Offset;
    readonly endOffset: Offset;
  })[];
  readonly pass: CompactionPass;
  readonly throttle: TokenBucket;
}

export type GroupResult =
  | { readonly kind: 'unchanged'; readonly nextHorizonMs: number }
  | {
      readonly kind: 'written';
      readonly file: SwapFile;
      readonly bytes: number;
      readonly index: SparseIndex;
      readonly nextHorizonMs: number;
      readonly dropped: number;
    }
  | { readonly kind: 'stopped' | 'no-space' }
  | { readonly kind: 'damaged'; readonly path: string; readonly reason: string };

export async function rewriteGroup(context: LogContext, group: SegmentGroup): Promise<GroupResult> {
  const options = {
    handles: context.handles,
    clock: context.clock,
    throttle: group.throttle,
  };
  if (group.segments.length === 1) {
    const dryRun = new BatchFilter(group.pass, () => undefined);
    const end = await filterAll(group, options, dryRun, () => dryRun.hasChanged);
    if (end !== undefined) return end;
    if (!dryRun.hasChanged) return { kind: 'unchanged', nextHorizonMs: dryRun.nextHorizonMs };
  }
  const bytes = group.segments.reduce((sum, segment) => sum + segment.bytes, 0);
  if (!context.space.hasSpace(bytes)) return { kind: 'no-space' };
  const [first, last] = [group.segments[0], group.segments.at(-1)];
  if (first === undefined || last === undefined) return { kind: 'unchanged', nextHorizonMs: -1 };
  const { baseOffset } = first;
  const file: SwapFile = { kind: 'cleaned', baseOffset, endOffset: last.endOffset };
  const path = `${group.folder}/${swapFileName(file)}`;
  try {
    // Reserve the space: a throttled rewrite takes seconds, in which appends could fill the disk.
    return await context.space.withReservation(bytes, (onWritten) =>
      writeCleanedFile(context, group, { options, file, path, onWritten }),
    );
  } catch (error) {
    // The file would otherwise remain until the next restart.
    await context.fs.remove(path).catch(() => undefined);
    if (error instanceof FileSystemError && error.isFull) return { kind: 'no-space' };
    throw error;
  }
}

async function writeCleanedFile(
  context: LogContext,
  group: SegmentGroup,
  target: {
    readonly options: ThrottledScanOptions;
    readonly file: SwapFile;
    readonly path: string;
    readonly onWritten: (bytes: number) => void;
  },
): Promise<GroupResult> {
  const handle = await context.fs.open(target.path, 'create');
  try {
    await handle.truncate(0);
    const output = new BatchOutput(handle, target.onWritten);
    const filter = new BatchFilter(group.pass, (batch) => output.add(batch));
    let syncedBytes = 0;
    const afterStep = async (): Promise<void> => {
      group.throttle.consume(await output.flush());
      if (output.bytes - syncedBytes < maxUnsyncedBytes) return;
      syncedBytes = output.bytes;
      await context.watchdog.watch(handle.sync());
    };
    const options = { ...target.options, afterStep };
    const end = await filterAll(group, options, filter);
    if (end !== undefined) {
      await context.fs.remove(target.path);
      return end;
    }
    filter.finish();
    await output.flush();
    await context.watchdog.watch(handle.sync());
    const { nextHorizonMs, dropped } = filter;
    const { bytes, index } = output;
    return { kind: 'written', file: target.file, bytes, index, nextHorizonMs, dropped };
  } finally {
    await handle.close();
  }
}

/** Feeds the group to the filter until `canStop()`. Returns a result only if the scan failed. */
async function filterAll(
  group: SegmentGroup,
  options: ThrottledScanOptions,
  filter: BatchFilter,
  canStop: () => boolean = () => false,
): Promise<Exclude<GroupResult, { kind: 'unchanged' | 'written' }> | undefined> {
  for (const segment of group.segments) {
    const end = await scanThrottled(segment, options, function* (batch): Pausable<
      'continue' | 'stop'
    > {
      yield* filter.take(batch);
      return canStop() ? 'stop' : 'continue';
    });
    if (canStop()) return undefined;
    if (end.kind === 'stopped') return { kind: 'stopped' };
    if (end.kind === 'bad' || end.nextOffset !== segment.endOffset) {
      return {
        kind: 'damaged',
        path: segment.path,
        reason: end.reason ?? 'unexpected end of file',
      };
    }
  }
  if (filter.hasChanged) return undefined;
  filter.finish();
  return undefined;
}

/** Buffers batches, appends them to a file, and builds its index. */
class BatchOutput {
  readonly index = new SparseIndex();
  /** The file size, including buffered batches. */
  bytes = 0;
  readonly #handle: FileHandle;
  readonly #onWritten: (bytes: number) => void;
  #buffered: Buffer[] = [];
  #written = 0;

  constructor(handle: FileHandle, onWritten: (bytes: number) => void) {
    this.#handle = handle;
    this.#onWritten = onWritten;
  }

  add({ bytes, baseOffset, maxTimestamp }: EmittedBatch): void {
    this.index.add({ baseOffset, position: this.bytes, bytes: bytes.length, maxTimestamp });
    this.bytes += bytes.length;
    // Copy, because the scan reuses its buffer.
    this.#buffered.push(Buffer.from(bytes));
  }

  /** Writes the buffered batches, and resolves to their size. */
  async flush(): Promise<number> {
    const bytes = this.bytes - this.#written;
    if (bytes === 0) return 0;
    await writeAll(this.#handle, this.#buffered, this.#written);
    this.#onWritten(bytes);
    this.#written = this.bytes;
    this.#buffered = [];
    return bytes;
  }
}
