/**
 * A segment as recovery reads it: what was not known to be flushed is written to its place again.
 *
 * After a flush that failed the kernel goes on showing bytes that it will never write, and tells the next process
 * that all is flushed (rule B5.2). Only bytes that are written anew are covered by its flush. Whether the last
 * process met such a failure cannot be known: a disk that fails may take no mark of it.
 *
 * Invariant: the bytes that are written are the very ones that are checked.
 */
import { type FileHandle, writeAll } from '../../proto/runtime/file-system.ts';

/** The disk takes stretches of this length while the next are checked. */
const flushedAtOnce = 32 * 1024 * 1024;

export class RewrittenFile implements Pick<FileHandle, 'read'> {
  readonly #file: FileHandle;
  #writtenTo: number;
  #unflushedBytes = 0;
  #flushing: Promise<void> = Promise.resolve();

  /** Bytes below `flushedTo` are only read. */
  constructor(file: FileHandle, flushedTo: number) {
    this.#file = file;
    this.#writtenTo = flushedTo;
  }

  async read(target: Uint8Array, position: number): Promise<number> {
    const count = await this.#file.read(target, position);
    const from = Math.max(position, this.#writtenTo);
    const end = position + count;
    if (from >= end) return count;
    await writeAll(this.#file, [target.subarray(from - position, count)], from);
    this.#writtenTo = end;
    this.#unflushedBytes += end - from;
    if (this.#unflushedBytes >= flushedAtOnce) await this.#flushStored();
    return count;
  }

  /** The flush under way has ended; rejects if it failed. The last stretch is the caller's to flush. */
  settled(): Promise<void> {
    return this.#flushing;
  }

  async #flushStored(): Promise<void> {
    await this.#flushing;
    this.#unflushedBytes = 0;
    this.#flushing = this.#file.sync();
    // Whoever waits for it next is told.
    this.#flushing.catch(() => undefined);
  }
}
