/**
 * The files of a node that may end while its process goes on. What it has open is closed then, as a machine does
 * for a process, and what is left of the node waits for ever: it neither writes nor hears of a failure.
 */
import type { FileHandle, FileSystem } from '../../../proto/runtime/file-system.ts';

export class EndingFiles {
  readonly fileSystem: FileSystem;
  readonly #open = new Set<FileHandle>();
  readonly #underWay = new Set<Promise<unknown>>();
  #isEnded = false;

  constructor(inner: FileSystem) {
    this.fileSystem = {
      open: (path, mode) => this.#run(async () => this.#kept(await inner.open(path, mode))),
      list: (directory) => this.#run(() => inner.list(directory)),
      stat: (path) => this.#run(() => inner.stat(path)),
      makeDirectory: (path) => this.#run(() => inner.makeDirectory(path)),
      rename: (from, to) => this.#run(() => inner.rename(from, to)),
      remove: (path) => this.#run(() => inner.remove(path)),
      removeTree: (path) => this.#run(() => inner.removeTree(path)),
      syncDirectory: (path) => this.#run(() => inner.syncDirectory(path)),
      freeBytes: (path) => this.#run(() => inner.freeBytes(path)),
      lock: (path) => this.#run(() => inner.lock(path)),
    };
  }

  /** Waits for what is under way first: the number of a closed file may be that of another node's at once. */
  async end(): Promise<void> {
    this.#isEnded = true;
    await Promise.allSettled(this.#underWay);
    await Promise.allSettled(Array.from(this.#open, (handle) => handle.close()));
  }

  #kept(handle: FileHandle): FileHandle {
    this.#open.add(handle);
    return {
      read: (target, position) => this.#run(() => handle.read(target, position)),
      write: (buffers, position) => this.#run(() => handle.write(buffers, position)),
      tryWriteInline: (buffers, position) =>
        this.#isEnded ? 0 : (handle.tryWriteInline?.(buffers, position) ?? 0),
      sync: () => this.#run(() => handle.sync()),
      truncate: (bytes) => this.#run(() => handle.truncate(bytes)),
      size: () => this.#run(() => handle.size()),
      close: () => this.#run(() => handle.close().finally(() => this.#open.delete(handle))),
    };
  }

  #run<Value>(operation: () => Promise<Value>): Promise<Value> {
    if (this.#isEnded) return new Promise(() => undefined);
    const running = operation().finally(() => this.#underWay.delete(running));
    this.#underWay.add(running);
    return running;
  }
}
