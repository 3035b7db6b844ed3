/**
 * Makes file operations wait while the process or the machine has no file descriptor left, instead of
 * failing (rule descriptor-budget). A node's own budget prevents this, but not if other processes fill the
 * machine's table, or if several nodes share a process.
 *
 * Repeating an operation is safe, because it failed to open its file and so has flushed nothing.
 */
import type { Clock } from '../../proto/runtime/clock.ts';
import type { Logger } from '../../proto/runtime/logger.ts';
import { sleep } from '../../proto/runtime/sleep.ts';
import { type FileSystem, FileSystemError } from './disk/file-system.ts';

const retryMs = { first: 10, max: 500 };
/** A shortage counts as over after this long without a failure. */
const quietMs = 30_000;

export class DescriptorShortage {
  /** Called after each failure, so that the owner of open files can close one. */
  onFailure: (() => void) | undefined;
  readonly #clock: Clock;
  readonly #logger: Logger;
  #endsMs: number | undefined;

  constructor(clock: Clock, logger: Logger) {
    this.#clock = clock;
    this.#logger = logger;
  }

  get isActive(): boolean {
    return this.#endsMs !== undefined && this.#clock.now() < this.#endsMs;
  }

  guard(fs: FileSystem): FileSystem {
    return {
      open: (path, mode) => this.#retry(() => fs.open(path, mode)),
      list: (path) => this.#retry(() => fs.list(path)),
      removeTree: (path) => this.#retry(() => fs.removeTree(path)),
      syncDirectory: (path) => this.#retry(() => fs.syncDirectory(path)),
      stat: (path) => fs.stat(path),
      makeDirectory: (path) => fs.makeDirectory(path),
      rename: (from, to) => fs.rename(from, to),
      remove: (path) => fs.remove(path),
      freeBytes: (path) => fs.freeBytes(path),
      totalBytes: (path) => fs.totalBytes(path),
      lock: (path) => fs.lock(path),
    };
  }

  async #retry<Result>(operation: () => Promise<Result>): Promise<Result> {
    for (let delayMs = retryMs.first; ; delayMs = Math.min(2 * delayMs, retryMs.max)) {
      try {
        return await operation();
      } catch (error) {
        if (!(error instanceof FileSystemError && error.lacksDescriptor)) throw error;
        this.#report(error);
      }
      await sleep(this.#clock, delayMs);
    }
  }

  #report({ message: error }: FileSystemError): void {
    const message =
      'No file descriptor is left. Disk operations wait, and logs keep fewer files open.';
    if (!this.isActive) this.#logger.warn('file-descriptors-exhausted', message, { error });
    this.#endsMs = this.#clock.now() + quietMs;
    this.onFailure?.();
  }
}
