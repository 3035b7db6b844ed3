/**
 * A file system that keeps writes in memory, layered over a disk that it never modifies. Offline
 * tools use it to redo the flush journal without touching the data directory.
 */
import {
  type FileHandle,
  type FileStat,
  type FileSystem,
  FileSystemError,
} from '../disk/file-system.ts';
import { readFully } from '../segment/segment-scan.ts';

interface OverlayWrite {
  readonly position: number;
  readonly bytes: Uint8Array;
}

export class OverlayFileSystem implements FileSystem {
  readonly rename = rejectReadOnly;
  readonly remove = rejectReadOnly;
  readonly removeTree = rejectReadOnly;
  readonly syncDirectory = rejectReadOnly;
  readonly freeBytes = rejectReadOnly;
  readonly totalBytes = rejectReadOnly;
  readonly lock = rejectReadOnly;
  readonly #disk: FileSystem;
  /** Writes by path. Later ones take precedence. */
  readonly #written = new Map<string, OverlayWrite[]>();

  constructor(disk: FileSystem) {
    this.#disk = disk;
  }

  async open(path: string, mode: 'read' | 'write' | 'create'): Promise<FileHandle> {
    const written = this.#written.get(path) ?? [];
    if (mode === 'create') this.#written.set(path, written);
    const isNew = this.#written.has(path) && (await this.#disk.stat(path)) === undefined;
    return new OverlayFile(isNew ? undefined : await this.#disk.open(path, 'read'), written);
  }

  async list(directory: string): Promise<string[]> {
    const exists = (await this.#disk.stat(directory)) !== undefined;
    const names = exists ? await this.#disk.list(directory) : [];
    return [...new Set([...names, ...this.#writtenIn(directory)])].sort();
  }

  async stat(path: string): Promise<FileStat | undefined> {
    const stat = await this.#disk.stat(path);
    const written = this.#written.get(path);
    if (written !== undefined)
      return { isDirectory: false, modifiedMs: 0, ...stat, bytes: fileSize(written, stat?.bytes) };
    if (stat !== undefined || this.#writtenIn(path).length === 0) return stat;
    return { isDirectory: true, modifiedMs: 0, bytes: 0 };
  }

  /** Directories exist implicitly once they contain a file. */
  makeDirectory(): Promise<void> {
    return Promise.resolve();
  }

  #writtenIn(directory: string): string[] {
    const paths = [...this.#written.keys()].filter((path) => path.startsWith(`${directory}/`));
    return paths.map((path) => path.slice(directory.length + 1));
  }
}

class OverlayFile implements FileHandle {
  readonly sync = rejectReadOnly;
  readonly truncate = rejectReadOnly;
  readonly #disk: FileHandle | undefined;
  readonly #written: OverlayWrite[];

  constructor(disk: FileHandle | undefined, written: OverlayWrite[]) {
    this.#disk = disk;
    this.#written = written;
  }

  async read(target: Uint8Array, position: number): Promise<number> {
    if (this.#written.length === 0) return this.#disk?.read(target, position) ?? 0;
    const count = Math.min(target.length, (await this.size()) - position);
    if (count <= 0) return 0;
    const found = Buffer.from(target.buffer, target.byteOffset, count);
    found.fill(0, this.#disk === undefined ? 0 : await readFully(this.#disk, found, position));
    for (const chunk of this.#written) {
      const from = Math.max(position, chunk.position);
      const to = Math.min(position + count, chunk.position + chunk.bytes.length);
      if (from >= to) continue;
      found.set(chunk.bytes.subarray(from - chunk.position, to - chunk.position), from - position);
    }
    return count;
  }

  write(buffers: readonly Uint8Array[], position: number): Promise<number> {
    let at = position;
    for (const bytes of buffers) {
      this.#written.push({ position: at, bytes });
      at += bytes.length;
    }
    return Promise.resolve(at - position);
  }

  async size(): Promise<number> {
    return fileSize(this.#written, await this.#disk?.size());
  }

  async close(): Promise<void> {
    await this.#disk?.close();
  }
}

function fileSize(written: readonly OverlayWrite[], diskBytes = 0): number {
  let end = diskBytes;
  for (const { position, bytes } of written) end = Math.max(end, position + bytes.length);
  return end;
}

function rejectReadOnly(): Promise<never> {
  return Promise.reject(
    new FileSystemError('EROFS', 'change', 'a data directory opened read-only'),
  );
}
