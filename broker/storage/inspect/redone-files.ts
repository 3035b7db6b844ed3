/**
 * The files of a stopped node as its next start will find them: what that writes from the flush journal
 * back into the segments lies in memory here, over what the disk has. Nothing on the disk is changed.
 */
import {
  type FileHandle,
  type FileStat,
  type FileSystem,
  FileSystemError,
} from '../../../proto/runtime/file-system.ts';
import { readFully } from '../segment-scan.ts';

/** Bytes that were written over a file. */
interface Piece {
  readonly position: number;
  readonly bytes: Uint8Array;
}

export class OverlayFileSystem implements FileSystem {
  readonly rename = refuse;
  readonly remove = refuse;
  readonly removeTree = refuse;
  readonly syncDirectory = refuse;
  readonly freeBytes = refuse;
  readonly lock = refuse;
  readonly #disk: FileSystem;
  /** By path, the later ones over the earlier. */
  readonly #written = new Map<string, Piece[]>();

  constructor(disk: FileSystem) {
    this.#disk = disk;
  }

  async open(path: string, mode: 'read' | 'write' | 'create'): Promise<FileHandle> {
    const written = this.#written.get(path) ?? [];
    if (mode === 'create') this.#written.set(path, written);
    const isNew = this.#written.has(path) && (await this.#disk.stat(path)) === undefined;
    return new RedoneFile(isNew ? undefined : await this.#disk.open(path, 'read'), written);
  }

  async list(directory: string): Promise<string[]> {
    const isThere = (await this.#disk.stat(directory)) !== undefined;
    const names = isThere ? await this.#disk.list(directory) : [];
    return [...new Set([...names, ...this.#writtenIn(directory)])].sort();
  }

  async stat(path: string): Promise<FileStat | undefined> {
    const stat = await this.#disk.stat(path);
    const written = this.#written.get(path);
    if (written !== undefined)
      return { isDirectory: false, modifiedMs: 0, ...stat, bytes: endOf(written, stat?.bytes) };
    if (stat !== undefined || this.#writtenIn(path).length === 0) return stat;
    return { isDirectory: true, modifiedMs: 0, bytes: 0 };
  }

  /** A directory is there with its first file. */
  makeDirectory(): Promise<void> {
    return Promise.resolve();
  }

  #writtenIn(directory: string): string[] {
    const paths = [...this.#written.keys()].filter((path) => path.startsWith(`${directory}/`));
    return paths.map((path) => path.slice(directory.length + 1));
  }
}

class RedoneFile implements FileHandle {
  readonly sync = refuse;
  readonly truncate = refuse;
  readonly #disk: FileHandle | undefined;
  readonly #written: Piece[];

  constructor(disk: FileHandle | undefined, written: Piece[]) {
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
    return endOf(this.#written, await this.#disk?.size());
  }

  async close(): Promise<void> {
    await this.#disk?.close();
  }
}

function endOf(written: readonly Piece[], diskBytes = 0): number {
  let end = diskBytes;
  for (const { position, bytes } of written) end = Math.max(end, position + bytes.length);
  return end;
}

function refuse(): Promise<never> {
  return Promise.reject(new FileSystemError('EROFS', 'change', 'a directory that is looked at'));
}
