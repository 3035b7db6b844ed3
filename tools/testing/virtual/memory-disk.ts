/**
 * An in-memory disk that outlives the processes that mount it. A simulated power loss leaves one of
 * the states that the FileSystem contract allows.
 *
 * Each start of a node creates a new mount. A kill or crash permanently invalidates all mounts, so
 * leftover code of the dead process cannot touch its successor's files.
 */

import {
  type DirectoryLock,
  type FileHandle,
  type FileStat,
  type FileSystem,
  FileSystemError,
} from '../../../broker/storage/disk/file-system.ts';
import { invariant } from '../../../proto/model/invariant.ts';
import type { Clock } from '../../../proto/runtime/clock.ts';
import type { Random } from '../../../proto/runtime/random.ts';
import {
  DirectoryTree,
  findNode,
  type MemoryDirectory,
  makeDirectory,
  pathNames,
  type TreeEntry,
  type TreeNode,
} from './directory-tree.ts';
import {
  type CombinedFault,
  DiskFaults,
  type FileOperation,
  type FileOperationKind,
} from './disk-faults.ts';
import { type CrashMode, MemoryFile } from './memory-file.ts';

/** The latency of an operation in milliseconds. A non-zero value needs a mount with a clock. */
type DiskLatency = (operation: FileOperation) => number;

/** An unfinished write, which may still reach the disk in a crash. */
interface WriteInFlight {
  readonly file: MemoryFile;
  readonly buffers: readonly Uint8Array[];
  readonly position: number;
}

export class MemoryDisk {
  readonly tree = new DirectoryTree();
  readonly faults = new DiskFaults();
  /**
   * Bytes of all files together, holes included. Growth beyond it is a short write, then ENOSPC.
   */
  capacityBytes = 2 ** 40;
  latency: DiskLatency | undefined;
  /** Decides whether `tryWriteInline` succeeds. Only consulted while no faults are active. */
  allowsInlineWrite: (() => boolean) | undefined;
  /** Decides whether `tryReadInline` succeeds, on the same condition. */
  allowsInlineRead: (() => boolean) | undefined;
  /** Bytes of all visible files. Kept by the mounts. */
  usedBytes = 0;
  /** Paths of held locks, each with a token of its holder. */
  readonly locks = new Map<string, symbol>();
  readonly writesInFlight = new Set<WriteInFlight>();
  readonly #mounts = new Set<MemoryFileSystem>();
  readonly #counts = new Map<FileOperationKind, number>();

  get freeBytes(): number {
    return Math.max(0, this.capacityBytes - this.usedBytes);
  }

  /** The file system as one process sees it, until that process ends. */
  mount(clock?: Clock): MemoryFileSystem {
    const mounted = new MemoryFileSystem(this, clock);
    this.#mounts.add(mounted);
    return mounted;
  }

  /** How many operations of a kind were begun, failed ones included. */
  countOf(kind: FileOperationKind): number {
    return this.#counts.get(kind) ?? 0;
  }

  /** Simulates a process kill. Completed writes stay in the page cache. */
  killProcess(): void {
    for (const mounted of this.#mounts) mounted.end();
    this.#mounts.clear();
    this.locks.clear();
    this.writesInFlight.clear();
  }

  /** Simulates a power loss. Only synced data is certain to survive. */
  crash(random: Random, mode: CrashMode = 'random'): void {
    for (const { file, buffers, position } of this.writesInFlight) {
      file.write(Buffer.concat(buffers), position);
    }
    this.killProcess();
    this.tree.crash(random, mode);
    this.usedBytes = 0;
    for (const file of this.tree.syncedFiles()) {
      file.crash(random, mode);
      file.isLinked = true;
      this.usedBytes += file.size;
    }
  }

  /** Returns a file for inspection or corruption. */
  file(path: string): MemoryFile {
    const node = findNode(this.tree.root, path);
    invariant(node?.kind === 'file', `there is a file at ${path}`);
    return node;
  }

  /** Overwrites the visible and durable content of a file, to simulate corruption. */
  replaceContent(path: string, content: Uint8Array): void {
    const file = this.file(path);
    this.usedBytes += content.length - file.size;
    file.replace(content);
  }

  /** Called by mounts for each operation. */
  count(kind: FileOperationKind): void {
    this.#counts.set(kind, this.countOf(kind) + 1);
  }
}

const noRange = { bytes: 0 };

/**
 * One process's view of a MemoryDisk. Operations take effect on completion, after the disk's
 * latency has passed on the process's clock.
 */
class MemoryFileSystem implements FileSystem {
  readonly #disk: MemoryDisk;
  readonly #clock: Clock | undefined;
  #isEnded = false;

  /** Use `disk.mount(clock)`. */
  constructor(disk: MemoryDisk, clock: Clock | undefined) {
    this.#disk = disk;
    this.#clock = clock;
  }

  get isEnded(): boolean {
    return this.#isEnded;
  }

  /** The process that mounted it is dead. Every operation fails from here on. */
  end(): void {
    this.#isEnded = true;
  }

  async open(path: string, mode: 'read' | 'write' | 'create'): Promise<FileHandle> {
    await this.begin('open', path);
    const found = findNode(this.#disk.tree.root, path);
    if (found?.kind === 'directory') throw new FileSystemError('EISDIR', 'open', path);
    if (found === undefined && mode !== 'create') throw new FileSystemError('ENOENT', 'open', path);
    const file = found ?? this.#create(path);
    const opened = { file, path, isWritable: mode !== 'read' };
    return new MemoryFileHandle(this, this.#disk, opened);
  }

  async list(directory: string): Promise<string[]> {
    await this.begin('list', directory);
    return [...this.#directory('list', directory).entries.keys()].sort();
  }

  async stat(path: string): Promise<FileStat | undefined> {
    await this.begin('stat', path);
    const node = findNode(this.#disk.tree.root, path);
    if (node === undefined) return undefined;
    const isDirectory = node.kind === 'directory';
    return { bytes: isDirectory ? 0 : node.size, isDirectory, modifiedMs: node.modifiedMs };
  }

  async makeDirectory(path: string): Promise<void> {
    const { isSkipped } = await this.begin('make-directory', path);
    if (isSkipped) return;
    let directory = this.#disk.tree.root;
    for (const name of pathNames(path)) {
      let node = directory.entries.get(name);
      if (node?.kind === 'file') throw new FileSystemError('EEXIST', 'make-directory', path);
      if (node === undefined) {
        node = makeDirectory();
        node.modifiedMs = this.wall();
        this.#disk.tree.link({ directory, name }, node);
      }
      directory = node;
    }
  }

  async rename(from: string, to: string): Promise<void> {
    const { isSkipped } = await this.begin('rename', from);
    if (isSkipped) return;
    const source = this.#entry('rename', from);
    const target = this.#entry('rename', to);
    const node = source.directory.entries.get(source.name);
    if (node === undefined) throw new FileSystemError('ENOENT', 'rename', from);
    const replaced = target.directory.entries.get(target.name);
    if (replaced === node) return;
    const errno = replaced === undefined ? undefined : replaceErrno(replaced, node);
    if (errno !== undefined) throw new FileSystemError(errno, 'rename', to);
    if (replaced?.kind === 'file') this.#release(replaced);
    this.#disk.tree.rename(source, target, node);
  }

  async remove(path: string): Promise<void> {
    const { isSkipped } = await this.begin('remove', path);
    const node = findNode(this.#disk.tree.root, path);
    if (isSkipped || node === undefined) return;
    if (node.kind === 'directory') throw new FileSystemError('EISDIR', 'remove', path);
    this.#unlink(this.#entry('remove', path), node);
  }

  async removeTree(path: string): Promise<void> {
    const { isSkipped } = await this.begin('remove', path);
    const node = findNode(this.#disk.tree.root, path);
    if (isSkipped || node === undefined) return;
    this.#unlink(this.#entry('remove', path), node);
  }

  async syncDirectory(path: string): Promise<void> {
    const { isSkipped } = await this.begin('sync-directory', path);
    const directory = this.#directory('sync-directory', path);
    if (!isSkipped) this.#disk.tree.sync(directory);
  }

  async freeBytes(path: string): Promise<number> {
    await this.begin('free-bytes', path);
    return this.#disk.freeBytes;
  }

  totalBytes(): Promise<number> {
    return Promise.resolve(this.#disk.capacityBytes);
  }

  async lock(path: string): Promise<DirectoryLock | undefined> {
    await this.begin('lock', path);
    if (findNode(this.#disk.tree.root, path) === undefined) this.#create(path);
    if (this.#disk.locks.has(path)) return undefined;
    const holder = Symbol(path);
    this.#disk.locks.set(path, holder);
    return {
      release: () => {
        if (this.#disk.locks.get(path) === holder) this.#disk.locks.delete(path);
        return Promise.resolve();
      },
    };
  }

  /**
   * Starts any operation, including those on handles: checks that the process is alive, waits out
   * the latency, and throws an injected error. Returns the fault effects that the caller must
   * apply.
   */
  async begin(
    kind: FileOperationKind,
    path: string,
    range: Pick<FileOperation, 'bytes' | 'position'> = noRange,
  ): Promise<CombinedFault> {
    this.#checkAlive(kind, path);
    const operation: FileOperation = { kind, path, ...range };
    this.#disk.count(kind);
    const fault = this.#disk.faults.match(operation);
    const delayMs = fault.delayMs + (this.#disk.latency?.(operation) ?? 0);
    if (delayMs > 0) await this.#wait(delayMs);
    for (const released of fault.waitFor) await released;
    this.#checkAlive(kind, path);
    if (fault.errno !== undefined) throw new FileSystemError(fault.errno, kind, path);
    return fault;
  }

  /** The wall clock of the process; 0 without one. */
  wall(): number {
    return this.#clock?.wall() ?? 0;
  }

  #checkAlive(kind: FileOperationKind, path: string): void {
    if (this.#isEnded) throw new FileSystemError('EBADF', kind, path);
  }

  #wait(ms: number): Promise<void> {
    const clock = this.#clock;
    invariant(clock !== undefined, 'a slow disk is mounted with a clock');
    return new Promise((resolve) => {
      clock.after(ms, resolve);
    });
  }

  #create(path: string): MemoryFile {
    const at = this.#entry('open', path);
    const file = new MemoryFile();
    file.modifiedMs = this.wall();
    this.#disk.tree.link(at, file);
    return file;
  }

  /** Removes entries one by one, depth first, so that a power loss can leave a partial tree. */
  #unlink(at: TreeEntry, node: TreeNode): void {
    if (node.kind === 'directory') {
      for (const [name, child] of node.entries) this.#unlink({ directory: node, name }, child);
    } else {
      this.#release(node);
    }
    this.#disk.tree.unlink(at, node);
  }

  /** The file's space is free again; open handles still work. */
  #release(file: MemoryFile): void {
    this.#disk.usedBytes -= file.size;
    file.isLinked = false;
  }

  #entry(operation: string, path: string): TreeEntry {
    const names = pathNames(path);
    const name = names.pop();
    if (name === undefined) throw new FileSystemError('EBUSY', operation, path);
    return { directory: this.#directory(operation, `/${names.join('/')}`), name };
  }

  #directory(operation: string, path: string): MemoryDirectory {
    const node = findNode(this.#disk.tree.root, path);
    if (node === undefined) throw new FileSystemError('ENOENT', operation, path);
    if (node.kind === 'file') throw new FileSystemError('ENOTDIR', operation, path);
    return node;
  }
}

function replaceErrno(replaced: TreeNode, by: TreeNode): string | undefined {
  if (replaced.kind === 'file') return by.kind === 'file' ? undefined : 'ENOTDIR';
  if (by.kind === 'file') return 'EISDIR';
  return replaced.entries.size > 0 ? 'ENOTEMPTY' : undefined;
}

interface OpenedFile {
  readonly file: MemoryFile;
  readonly path: string;
  readonly isWritable: boolean;
}

/** An open file on a MemoryDisk. Valid until it is closed or its process dies. */
class MemoryFileHandle implements FileHandle {
  readonly #fileSystem: MemoryFileSystem;
  readonly #disk: MemoryDisk;
  readonly #opened: OpenedFile;
  #isClosed = false;

  constructor(fileSystem: MemoryFileSystem, disk: MemoryDisk, opened: OpenedFile) {
    this.#fileSystem = fileSystem;
    this.#disk = disk;
    this.#opened = opened;
  }

  async read(target: Uint8Array, position: number): Promise<number> {
    const { maxBytes, isSkipped } = await this.#begin('read', target.length, position);
    if (isSkipped) return 0;
    return this.#opened.file.read(target.subarray(0, maxBytes), position);
  }

  tryReadInline(target: Uint8Array, position: number): number {
    const disk = this.#disk;
    if (this.#isClosed || this.#fileSystem.isEnded) return 0;
    if (!disk.faults.isEmpty || disk.allowsInlineRead?.() !== true) return 0;
    return this.#opened.file.read(target, position);
  }

  async write(buffers: readonly Uint8Array[], position: number): Promise<number> {
    const { file, path } = this.#opened;
    const inFlight = { file, position, buffers };
    this.#disk.writesInFlight.add(inFlight);
    try {
      let requested = 0;
      for (const buffer of buffers) requested += buffer.length;
      const { maxBytes, isSkipped } = await this.#begin('write', requested);
      if (isSkipped) return requested;
      const available = file.size + this.#disk.freeBytes - position;
      if (available <= 0 && requested > 0) throw new FileSystemError('ENOSPC', 'write', path);
      const count = Math.min(requested, maxBytes, available);
      // Copy on completion, to expose callers that modify a buffer during the write.
      if (count > 0) this.#change(() => file.write(Buffer.concat(buffers, count), position));
      return count;
    } finally {
      this.#disk.writesInFlight.delete(inFlight);
    }
  }

  tryWriteInline(buffers: readonly Uint8Array[], position: number): number {
    const { file, isWritable } = this.#opened;
    const disk = this.#disk;
    if (this.#isClosed || !isWritable || this.#fileSystem.isEnded) return 0;
    if (!disk.faults.isEmpty || disk.allowsInlineWrite?.() !== true) return 0;
    const available = Math.max(0, file.size + disk.freeBytes - position);
    const bytes = Buffer.concat(buffers).subarray(0, available);
    disk.count('write');
    if (bytes.length > 0) this.#change(() => file.write(bytes, position));
    return bytes.length;
  }

  async sync(): Promise<void> {
    const { file } = this.#opened;
    // Only what was written before the sync began is covered, however late the sync ends.
    const upTo = file.sequence;
    try {
      const { isSkipped } = await this.#begin('sync', 0);
      if (!isSkipped) file.sync(upTo);
    } catch (error) {
      // EBADF means that the sync never reached the disk, so the file is unaffected.
      const reachedDisk = !(error instanceof FileSystemError && error.errno === 'EBADF');
      if (reachedDisk) file.failSync(upTo);
      throw error;
    }
  }

  async truncate(bytes: number): Promise<void> {
    const { file, path } = this.#opened;
    const { isSkipped } = await this.#begin('truncate', 0);
    if (isSkipped) return;
    if (bytes > file.size + this.#disk.freeBytes && bytes > file.size) {
      throw new FileSystemError('ENOSPC', 'truncate', path);
    }
    this.#change(() => file.resize(bytes));
  }

  async size(): Promise<number> {
    await this.#begin('size', 0);
    return this.#opened.file.size;
  }

  async close(): Promise<void> {
    if (this.#isClosed) return;
    await this.#begin('close', 0);
    this.#isClosed = true;
  }

  async #begin(kind: FileOperationKind, bytes: number, position = 0): Promise<CombinedFault> {
    const { path, isWritable } = this.#opened;
    const isAllowed = isWritable || kind === 'read' || kind === 'size' || kind === 'close';
    if (this.#isClosed || !isAllowed) throw new FileSystemError('EBADF', kind, path);
    return this.#fileSystem.begin(kind, path, { bytes, position });
  }

  #change(apply: () => void): void {
    const { file } = this.#opened;
    const before = file.size;
    apply();
    if (file.isLinked) this.#disk.usedBytes += file.size - before;
    file.modifiedMs = this.#fileSystem.wall();
  }
}
