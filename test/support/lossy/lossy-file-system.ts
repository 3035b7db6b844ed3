/**
 * A file system that makes kill -9 of a real process act like a power loss: unsynced bytes exist
 * only in the process's memory, without limit. Creates, renames and removes take effect
 * immediately; use the in-memory disk to lose those too.
 */
import {
  type DirectoryLock,
  type FileHandle,
  type FileStat,
  type FileSystem,
  FileSystemError,
  writeAll,
} from '../../../broker/storage/disk/file-system.ts';

/** Wraps the real file system. All users of the files in this process have to share the wrapper. */
export class LossyFileSystem implements FileSystem {
  readonly #inner: FileSystem;
  /** Files that are open or hold unsynced bytes, by path. */
  readonly #files = new Map<string, Promise<LossyFile>>();

  constructor(inner: FileSystem) {
    this.#inner = inner;
  }

  async open(path: string, mode: 'read' | 'write' | 'create'): Promise<FileHandle> {
    let opening = this.#files.get(path);
    if (opening === undefined) {
      opening = this.#openInner(path, mode);
      this.#files.set(path, opening);
      opening.catch(() => this.#files.delete(path));
    }
    const file = await opening;
    // Its last handle was closed while this call waited.
    if (file.isClosed) return this.open(path, mode);
    file.openCount++;
    const release = async () => {
      file.openCount--;
      // The file may have been renamed or removed since it was opened.
      const [listedAs] = [...this.#files].find(([, other]) => other === opening) ?? [];
      if (file.openCount > 0 || (listedAs !== undefined && file.hasUnsynced)) return;
      if (listedAs !== undefined) this.#files.delete(listedAs);
      await file.close();
    };
    return new LossyFileHandle(file, path, mode !== 'read', release);
  }

  async stat(path: string): Promise<FileStat | undefined> {
    const stat = await this.#inner.stat(path);
    const file = await this.#files.get(path);
    return stat === undefined || file === undefined ? stat : { ...stat, bytes: file.size };
  }

  async rename(from: string, to: string): Promise<void> {
    await this.#inner.rename(from, to);
    const moved = [...this.#files].filter(([path]) => path === from || path.startsWith(`${from}/`));
    this.#files.delete(to);
    for (const [path, file] of moved) {
      this.#files.delete(path);
      this.#files.set(to + path.slice(from.length), file);
    }
  }

  async remove(path: string): Promise<void> {
    await this.#inner.remove(path);
    this.#files.delete(path);
  }

  async removeTree(path: string): Promise<void> {
    await this.#inner.removeTree(path);
    for (const each of this.#files.keys()) {
      if (each === path || each.startsWith(`${path}/`)) this.#files.delete(each);
    }
  }

  list(directory: string): Promise<string[]> {
    return this.#inner.list(directory);
  }

  makeDirectory(path: string): Promise<void> {
    return this.#inner.makeDirectory(path);
  }

  syncDirectory(path: string): Promise<void> {
    return this.#inner.syncDirectory(path);
  }

  freeBytes(path: string): Promise<number> {
    return this.#inner.freeBytes(path);
  }

  totalBytes(path: string): Promise<number> {
    return this.#inner.totalBytes(path);
  }

  lock(path: string): Promise<DirectoryLock | undefined> {
    return this.#inner.lock(path);
  }

  async #openInner(path: string, mode: 'read' | 'write' | 'create'): Promise<LossyFile> {
    const inner = await this.#inner.open(path, mode === 'create' ? 'create' : 'write');
    return new LossyFile(inner, await inner.size());
  }
}

class LossyFileHandle implements FileHandle {
  readonly #file: LossyFile;
  readonly #path: string;
  readonly #isWritable: boolean;
  readonly #release: () => Promise<void>;
  #isClosed = false;

  constructor(file: LossyFile, path: string, isWritable: boolean, release: () => Promise<void>) {
    this.#file = file;
    this.#path = path;
    this.#isWritable = isWritable;
    this.#release = release;
  }

  async read(target: Uint8Array, position: number): Promise<number> {
    this.#check('read', true);
    return this.#file.read(target, position);
  }

  async write(buffers: readonly Uint8Array[], position: number): Promise<number> {
    this.#check('write', this.#isWritable);
    await Promise.resolve();
    return this.#file.write(buffers, position);
  }

  async sync(): Promise<void> {
    this.#check('sync', true);
    return this.#file.sync();
  }

  async truncate(bytes: number): Promise<void> {
    this.#check('truncate', this.#isWritable);
    await Promise.resolve();
    this.#file.resize(bytes);
  }

  async size(): Promise<number> {
    this.#check('size', true);
    await Promise.resolve();
    return this.#file.size;
  }

  async close(): Promise<void> {
    if (this.#isClosed) return;
    this.#isClosed = true;
    await this.#release();
  }

  #check(operation: string, isAllowed: boolean): void {
    if (this.#isClosed || !isAllowed) throw new FileSystemError('EBADF', operation, this.#path);
  }
}

interface UnsyncedChange {
  readonly kind: 'write' | 'resize';
  readonly position: number;
  readonly bytes: Uint8Array;
}

const nothing = new Uint8Array(0);

/** The real file holds the synced data. Later changes are overlaid from memory. */
class LossyFile {
  readonly #inner: FileHandle;
  /** Open handles. The real file is closed with the last one, if everything is synced. */
  openCount = 0;
  isClosed = false;
  #size: number;
  #unsynced: UnsyncedChange[] = [];
  #lastSync: Promise<void> = Promise.resolve();

  constructor(inner: FileHandle, size: number) {
    this.#inner = inner;
    this.#size = size;
  }

  get size(): number {
    return this.#size;
  }

  get hasUnsynced(): boolean {
    return this.#unsynced.length > 0;
  }

  async read(target: Uint8Array, position: number): Promise<number> {
    // Copy first, because a sync may finish during the read. Replaying its changes is harmless.
    const changes = [...this.#unsynced];
    const count = Math.max(0, Math.min(target.length, this.#size - position));
    const view = target.subarray(0, count);
    const read = await this.#inner.read(view, position);
    view.fill(0, read);
    for (const change of changes) replay(view, position, change);
    return count;
  }

  write(buffers: readonly Uint8Array[], position: number): number {
    const bytes = Buffer.concat(buffers);
    if (bytes.length > 0) this.#unsynced.push({ kind: 'write', position, bytes });
    if (bytes.length > 0) this.#size = Math.max(this.#size, position + bytes.length);
    return bytes.length;
  }

  resize(length: number): void {
    this.#unsynced.push({ kind: 'resize', position: length, bytes: nothing });
    this.#size = length;
  }

  /** Writes the changes made so far to disk, in order. */
  sync(): Promise<void> {
    const changes = [...this.#unsynced];
    const previous = this.#lastSync;
    const synced = (async () => {
      await previous;
      for (const change of changes) {
        if (!this.#unsynced.includes(change)) continue; // An earlier sync has written it.
        if (change.kind === 'resize') await this.#inner.truncate(change.position);
        else await writeAll(this.#inner, [change.bytes], change.position);
      }
      await this.#inner.sync();
      const done = new Set(changes);
      this.#unsynced = this.#unsynced.filter((change) => !done.has(change));
    })();
    this.#lastSync = synced;
    return synced;
  }

  close(): Promise<void> {
    this.isClosed = true;
    return this.#inner.close();
  }
}

/** Applies a change to `view`, which holds the file's bytes from position `start`. */
function replay(view: Uint8Array, start: number, change: UnsyncedChange): void {
  if (change.kind === 'resize') {
    view.fill(0, Math.max(0, Math.min(view.length, change.position - start)));
    return;
  }
  const from = Math.max(start, change.position);
  const to = Math.min(start + view.length, change.position + change.bytes.length);
  if (from >= to) return;
  view.set(change.bytes.subarray(from - change.position, to - change.position), from - start);
}
