/**
 * A segment is a file of consecutive record batches, named after its base offset. Only the last,
 * active segment is appended to. A sealed segment is immutable, unless truncation makes it the
 * active one again.
 */

import { HighwaterError } from '../../../proto/model/errors.ts';
import { type Offset, offset } from '../../../proto/model/offset.ts';
import type { Clock } from '../../../proto/runtime/clock.ts';
import { writeAll } from '../../../proto/runtime/file-system.ts';
import type { SparseIndex } from '../core/sparse-index.ts';
import type { IoWatchdog } from '../flush/io-watchdog.ts';
import type { LogPosition } from '../log-metadata.ts';
import type { HandleLease, HandlePool } from './handle-pool.ts';

export interface SealedSegment {
  readonly kind: 'sealed';
  readonly baseOffset: Offset;
  /** Exclusive: the base of the next segment. */
  readonly endOffset: Offset;
  readonly bytes: number;
  readonly path: string;
  /** Loaded on first lookup, and evicted by the `IndexStore`. */
  index: SparseIndex | undefined;
}

export type Segment = SealedSegment | ActiveSegment;

/** An accepted batch in memory. The write queue and the tail cache share this object. */
export interface LogBatch {
  /** May be replaced by a copy while the batch waits for write-behind. */
  bytes: Buffer;
  readonly baseOffset: number;
  /** Exclusive. */
  readonly endOffset: number;
  readonly maxTimestamp: number;
}

interface WriteContext {
  readonly watchdog: IoWatchdog;
  readonly clock: Clock;
}

/** The batches of a single write. */
export interface WriteGroup {
  readonly buffers: readonly Buffer[];
  readonly batches: readonly LogBatch[];
  readonly bytes: number;
}

/** The segment that is appended to. Owned by the log's writer. */
export class ActiveSegment {
  readonly kind = 'active';
  readonly baseOffset: Offset;
  readonly path: string;
  readonly index: SparseIndex;
  #isWriting = false;
  #firstWriteMs: number | undefined;
  #bytes: number;
  #endOffset: Offset;
  readonly #handles: HandlePool;
  #lease: HandleLease | undefined;

  constructor(
    handles: HandlePool,
    file: { readonly path: string; readonly baseOffset: Offset },
    content: { readonly bytes: number; readonly endOffset: Offset; readonly index: SparseIndex },
  ) {
    this.#handles = handles;
    this.path = file.path;
    this.baseOffset = file.baseOffset;
    this.#bytes = content.bytes;
    this.#endOffset = content.endOffset;
    this.index = content.index;
  }

  /** The written size, and so the position of the next batch. */
  get bytes(): number {
    return this.#bytes;
  }

  /** The exclusive end of the written batches. */
  get endOffset(): Offset {
    return this.#endOffset;
  }

  /** While true, the file may contain bytes that `bytes` does not count yet. */
  get isWriting(): boolean {
    return this.#isWriting;
  }

  /** The monotonic time of the first write since the segment was loaded. */
  get firstWriteMs(): number | undefined {
    return this.#firstWriteMs;
  }

  get firstTimestamp(): number {
    return this.index.firstTimestamp;
  }

  /** Appends synchronously if the file handle allows it. On false, the caller must use `write`. */
  tryWriteSync(group: WriteGroup): boolean {
    if (this.#lease?.handle.tryWriteInline?.(group.buffers, this.#bytes) !== group.bytes)
      return false;
    this.#addToIndex(group);
    this.#advanceEnd(group);
    return true;
  }

  /** Appends a group. After a failure, the caller must call `discardPartialWrite`. */
  async write(group: WriteGroup, { watchdog, clock }: WriteContext): Promise<void> {
    this.#isWriting = true;
    const operation = watchdog.begin();
    try {
      this.#lease ??= await this.#handles.lease(this.path, 'create');
      this.#firstWriteMs ??= clock.now();
      const writing = writeAll(this.#lease.handle, group.buffers, this.#bytes, group.bytes);
      // Index while the disk is busy. Doing it afterwards would delay the next write.
      this.#addToIndex(group);
      await writing;
    } catch (error) {
      this.index.truncate(this.#bytes);
      throw error;
    } finally {
      this.#isWriting = false;
      watchdog.end(operation);
    }
    this.#advanceEnd(group);
  }

  #advanceEnd(group: WriteGroup): void {
    this.#bytes += group.bytes;
    this.#endOffset = offset(group.batches.at(-1)?.endOffset ?? this.#endOffset);
  }

  /** Safe before the write completes, because readers only look up written offsets. */
  #addToIndex(group: WriteGroup): void {
    let position = this.#bytes;
    for (const { bytes, baseOffset, maxTimestamp } of group.batches) {
      this.index.add({ baseOffset, position, bytes: bytes.length, maxTimestamp });
      position += bytes.length;
    }
  }

  /** Truncates the file to its last whole batch (rule B5.3). */
  async discardPartialWrite(): Promise<void> {
    // Without a lease the file was never opened, so nothing was written.
    await this.#lease?.handle.truncate(this.#bytes);
  }

  async sync(): Promise<void> {
    if (this.#lease !== undefined) await this.#lease.handle.sync();
  }

  /** Releases the file handle. Call only after flushing. */
  release(): void {
    this.#lease?.release();
    this.#lease = undefined;
  }

  /** The read-only segment that this one becomes when the log rolls. */
  seal(): SealedSegment {
    return {
      kind: 'sealed',
      baseOffset: this.baseOffset,
      endOffset: this.#endOffset,
      bytes: this.#bytes,
      path: this.path,
      index: this.index,
    };
  }
}

export function sumBytes(segments: readonly { readonly bytes: number }[]): number {
  let total = 0;
  for (const segment of segments) total += segment.bytes;
  return total;
}

/** How many of the segment's bytes lie below `point`. */
export function bytesBelow(
  segment: Pick<Segment, 'baseOffset' | 'bytes'>,
  point: LogPosition,
): number {
  if (segment.baseOffset === point.segmentBase) return point.position;
  return segment.baseOffset < point.segmentBase ? segment.bytes : 0;
}

export function corruptionError(
  { path }: Pick<Segment, 'path'>,
  position: number,
  reason: string,
): HighwaterError {
  const message = `segment ${path} is corrupt at byte ${position}: ${reason}`;
  return new HighwaterError('CORRUPT_LOG', message, { details: { path, position } });
}
