/**
 * A segment is a file of consecutive record batches, named after its base offset. Only the last,
 * active segment is appended to. A sealed segment is immutable, unless truncation makes it the
 * active one again.
 */

import { HighwaterError } from '../../../proto/model/errors.ts';
import { type Offset, offset } from '../../../proto/model/offset.ts';
import type { Clock } from '../../../proto/runtime/clock.ts';
import type { SparseIndex } from '../core/sparse-index.ts';
import { FileSystemError, writeAll } from '../disk/file-system.ts';
import type { IoWatchdog } from '../flush/io-watchdog.ts';
import type { LogPosition } from '../log-metadata.ts';
import type { HandleLease, HandlePool, LeaseHolder } from './handle-pool.ts';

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

/**
 * The segment that is appended to. Owned by the log's writer.
 *
 * The handle pool may take its file back at any time, whatever the log is doing. Two flushes of one
 * handle never overlap, because only one of them would report an error.
 */
export class ActiveSegment implements LeaseHolder {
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
  /** Whether the leased file has changed since its last flush began. */
  #isDirty = false;
  /** Whether a failed write may have left bytes beyond the last whole batch. */
  #mayHavePartialWrite = false;
  /** The write or truncation in flight. */
  #changing: Promise<void> | undefined;
  #syncing: Promise<void> | undefined;
  /** The flushes of the files that were given back. It stays set if one has failed. */
  #closing: Promise<void> | undefined;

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

  /** Whether the next write needs no further file descriptor. */
  get isOpen(): boolean {
    return this.#lease !== undefined;
  }

  get isDirty(): boolean {
    return this.#isDirty;
  }

  /** Appends synchronously if the file handle allows it. On false, the caller must use `write`. */
  tryWriteSync(group: WriteGroup): boolean {
    if (this.#lease?.handle.tryWriteInline?.(group.buffers, this.#bytes) !== group.bytes)
      return false;
    this.#addToIndex(group);
    this.#advanceEnd(group);
    this.#isDirty = true;
    this.#lease.offer(this);
    return true;
  }

  /** Appends a group. After a failure, the caller must call `discardPartialWrite`. */
  async write(group: WriteGroup, { watchdog, clock }: WriteContext): Promise<void> {
    this.#isWriting = true;
    let operation: number | undefined;
    try {
      this.#lease ??= await this.#handles.lease(this.path, 'create');
      // Waiting for a descriptor is no sign of a hung disk.
      operation = watchdog.begin();
      this.#firstWriteMs ??= clock.now();
      this.#mayHavePartialWrite = true;
      const writing = writeAll(this.#lease.handle, group.buffers, this.#bytes, group.bytes);
      this.#onChangeStarted(writing);
      // Index while the disk is busy. Doing it afterwards would delay the next write.
      this.#addToIndex(group);
      await writing;
      this.#mayHavePartialWrite = false;
    } catch (error) {
      this.index.truncate(this.#bytes);
      throw error;
    } finally {
      this.#isWriting = false;
      this.#changing = undefined;
      if (operation !== undefined) watchdog.end(operation);
    }
    this.#advanceEnd(group);
  }

  #onChangeStarted(change: Promise<void>): void {
    this.#changing = change;
    this.#isDirty = true;
    this.#lease?.offer(this);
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

  /** Truncates the file to its last whole batch (rule disk-reserve). */
  async discardPartialWrite(): Promise<void> {
    if (!this.#mayHavePartialWrite) return;
    this.#lease ??= await this.#handles.lease(this.path, 'create');
    const truncating = this.#lease.handle.truncate(this.#bytes);
    this.#onChangeStarted(truncating);
    await truncating;
    this.#changing = undefined;
    this.#mayHavePartialWrite = false;
  }

  /** Flushes everything that was written before the call. Calls must not overlap. */
  async sync(): Promise<void> {
    while (this.#closing !== undefined) await this.#closing;
    // The pool may take the segment's own lease back meanwhile.
    const lease = this.#lease?.share();
    if (lease === undefined) return;
    this.#isDirty = this.#changing !== undefined;
    try {
      this.#syncing = lease.handle.sync();
      await this.#syncing;
    } finally {
      this.#syncing = undefined;
      lease.release();
    }
  }

  async giveBack(): Promise<void> {
    const lease = this.#lease;
    if (lease === undefined || !this.#isDirty) return this.release();
    this.#lease = undefined;
    this.#isDirty = false;
    const closing = this.#flushAndRelease(lease);
    this.#closing = closing;
    await closing;
    if (this.#closing === closing) this.#closing = undefined;
  }

  async #flushAndRelease(lease: HandleLease): Promise<void> {
    try {
      // A failed write is the writer's to handle.
      await Promise.all([this.#changing?.catch(() => undefined), this.#syncing, this.#closing]);
      await lease.handle.sync();
    } finally {
      lease.release();
    }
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

/** Maps unreadable-disk errors to CORRUPT_LOG, including those from merely opening a file. */
export function asLogError(caught: unknown): HighwaterError {
  if (!(caught instanceof FileSystemError) || !caught.isUnreadable)
    return HighwaterError.from(caught);
  const { message, path } = caught;
  return new HighwaterError('CORRUPT_LOG', message, { cause: caught, details: { path } });
}
