/**
 * Writes entries of the journal to their places, those that follow each other in a segment at once. The journal
 * may hold a million of them, each for another file than the one before.
 */

import { forEachConcurrent } from '../../proto/runtime/concurrency.ts';
import { type FileSystem, FileSystemError, writeAll } from '../../proto/runtime/file-system.ts';
import type { HandleLease, HandlePool } from './handle-pool.ts';
import type { JournalEntry } from './journal-format.ts';
import { segmentFileName } from './segment.ts';

/** Entries keep their blocks in memory: behind so many bytes of these they are written. */
const heldBytesMax = 16 * 1024 * 1024;
const logsAtOnce = 8;

interface Stretch {
  readonly segmentBase: number;
  readonly position: number;
  readonly buffers: Uint8Array[];
  bytes: number;
}

export class RedoWriter {
  readonly #fs: FileSystem;
  readonly #handles: HandlePool;
  /** By the folder of their log, in the order of the journal. */
  readonly #waiting = new Map<string, Stretch[]>();
  #heldBytes = 0;

  constructor(fs: FileSystem, handles: HandlePool) {
    this.#fs = fs;
    this.#handles = handles;
  }

  add(folder: string, { segmentBase, position, buffers, bytes }: JournalEntry): void {
    const stretches = this.#waiting.get(folder) ?? [];
    this.#waiting.set(folder, stretches);
    const last = stretches.at(-1);
    if (last?.segmentBase === segmentBase && last.position + last.bytes === position) {
      last.buffers.push(...buffers);
      last.bytes += bytes;
    } else {
      stretches.push({ segmentBase, position, buffers: [...buffers], bytes });
    }
  }

  /** The entries of a block of so many bytes have been added. */
  async endBlock(bytes: number): Promise<void> {
    this.#heldBytes += bytes;
    if (this.#heldBytes >= heldBytesMax) await this.write();
  }

  /** Everything that was added is in its file when it resolves, and not flushed. */
  async write(): Promise<void> {
    await forEachConcurrent(this.#waiting, logsAtOnce, async ([folder, stretches]) => {
      for (const { segmentBase, buffers, position } of stretches) {
        const lease = await this.#lease(folder, segmentBase);
        await writeAll(lease.handle, buffers, position).finally(() => lease.release());
      }
    });
    this.#waiting.clear();
    this.#heldBytes = 0;
  }

  /** A power loss may have taken the folder. Nearly all are there, and to be told so costs two calls for each. */
  async #lease(folder: string, segmentBase: number): Promise<HandleLease> {
    const path = `${folder}/${segmentFileName(segmentBase)}`;
    try {
      return await this.#handles.lease(path, 'create');
    } catch (error) {
      if (!(error instanceof FileSystemError && error.isMissing)) throw error;
      await this.#fs.makeDirectory(folder);
      return this.#handles.lease(path, 'create');
    }
  }
}
