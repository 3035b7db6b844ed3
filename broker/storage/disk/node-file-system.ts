/**
 * The FileSystem port on `node:fs`. Per-batch and per-log operations use raw descriptors and
 * callbacks, which are cheapest. Rare operations use `node:fs/promises`.
 */

import * as fs from 'node:fs';
import * as files from 'node:fs/promises';
import { dirname } from 'node:path';
import { promisify } from 'node:util';
import { Semaphore } from '../../../proto/runtime/concurrency.ts';
import { nodeClock } from '../../../proto/runtime/node/node-clock.ts';
import { lockFile } from './directory-lock.ts';
import {
  type DirectoryLock,
  type FileHandle,
  type FileStat,
  type FileSystem,
  FileSystemError,
} from './file-system.ts';
import { InlineIo } from './inline-io.ts';
import { readCached } from './linux-calls.ts';

interface NodeFileSystemOptions {
  /** Threads of libuv's pool, as set by UV_THREADPOOL_SIZE when the process started. */
  readonly threadPoolSize?: number | undefined;
  /** The largest write that may run on the event loop (see inline-io.ts). Defaults to 0. */
  readonly maxInlineBytes?: number;
}

const open = promisify(fs.open);
const close = promisify(fs.close);
const fsync = promisify(fs.fsync);
const readdir = promisify(fs.readdir);
const stat = promisify(fs.stat);

/** libuv's default. */
const defaultThreadPoolSize = 4;

/**
 * Create only one per process, because it limits concurrent fsyncs to half the thread pool. Each
 * fsync blocks a thread, and the rest must stay free for reads, writes and DNS (rule hung-flush-is-fatal).
 */
export function nodeFileSystem(options: NodeFileSystemOptions = {}): FileSystem {
  const { threadPoolSize = defaultThreadPoolSize, maxInlineBytes = 0 } = options;
  const syncPermits = new Semaphore(Math.max(1, Math.floor(threadPoolSize / 2)));
  return new NodeFileSystem(syncPermits, new InlineIo(nodeClock, maxInlineBytes));
}

class NodeFileSystem implements FileSystem {
  readonly #syncPermits: Semaphore;
  readonly #inline: InlineIo;

  constructor(syncPermits: Semaphore, inline: InlineIo) {
    this.#syncPermits = syncPermits;
    this.#inline = inline;
  }

  async open(path: string, mode: 'read' | 'write' | 'create'): Promise<FileHandle> {
    const { O_RDONLY, O_RDWR, O_CREAT } = fs.constants;
    const flags = { read: O_RDONLY, write: O_RDWR, create: O_RDWR | O_CREAT }[mode];
    const descriptor = await withErrorContext('open', path, () => open(path, flags, 0o644));
    return new NodeFileHandle(descriptor, path, this.#syncPermits, this.#inline);
  }

  list(directory: string): Promise<string[]> {
    return withErrorContext('list', directory, async () => (await readdir(directory)).sort());
  }

  async stat(path: string): Promise<FileStat | undefined> {
    try {
      const found = await stat(path);
      const isDirectory = found.isDirectory();
      return { bytes: isDirectory ? 0 : found.size, isDirectory, modifiedMs: found.mtimeMs };
    } catch (error) {
      const { code } = error as NodeJS.ErrnoException;
      if (code === 'ENOENT' || code === 'ENOTDIR') return undefined;
      throw toFileSystemError(error, 'stat', path);
    }
  }

  makeDirectory(path: string): Promise<void> {
    return makeDirectories(path);
  }

  rename(from: string, to: string): Promise<void> {
    return withErrorContext('rename', from, () => files.rename(from, to));
  }

  async remove(path: string): Promise<void> {
    try {
      await files.unlink(path);
    } catch (error) {
      const failure = toFileSystemError(error, 'remove', path);
      // macOS says EPERM for a directory where Linux says EISDIR.
      if (failure.errno === 'EPERM' && (await this.stat(path))?.isDirectory === true) {
        throw new FileSystemError('EISDIR', 'remove', path, error);
      }
      if (failure.errno !== 'ENOENT') throw failure;
    }
  }

  removeTree(path: string): Promise<void> {
    // Retry, because a concurrent writer may create a file in the tree while it is being removed.
    const options = { recursive: true, force: true, maxRetries: 5, retryDelay: 10 };
    return withErrorContext('remove', path, () => files.rm(path, options));
  }

  syncDirectory(path: string): Promise<void> {
    return this.#syncPermits.run(() =>
      withErrorContext('sync-directory', path, async () => {
        const directory = await open(path, fs.constants.O_RDONLY | fs.constants.O_DIRECTORY);
        try {
          await fsync(directory);
        } finally {
          await close(directory);
        }
      }),
    );
  }

  totalBytes(path: string): Promise<number> {
    return withErrorContext('total-bytes', path, async () => {
      const disk = await files.statfs(path);
      return disk.blocks * disk.bsize;
    });
  }

  freeBytes(path: string): Promise<number> {
    return withErrorContext('free-bytes', path, async () => {
      const disk = await files.statfs(path);
      return disk.bavail * disk.bsize;
    });
  }

  /** Blocks the event loop for a few milliseconds, so use it only at start-up. */
  async lock(path: string): Promise<DirectoryLock | undefined> {
    const directory = await this.stat(dirname(path));
    if (directory === undefined) throw new FileSystemError('ENOENT', 'lock', path);
    return lockFile(path);
  }
}

function toFileSystemError(error: unknown, operation: string, path: string): FileSystemError {
  const { code } = error as NodeJS.ErrnoException;
  return new FileSystemError(code ?? 'EIO', operation, path, error);
}

async function withErrorContext<Value>(
  operation: string,
  path: string,
  run: () => Promise<Value>,
): Promise<Value> {
  try {
    return await run();
  } catch (error) {
    throw toFileSystemError(error, operation, path);
  }
}

type Callback<Value> = (error: NodeJS.ErrnoException | null, value: Value) => void;

/** Most operations cost one promise and one thread-pool call. */
class NodeFileHandle implements FileHandle {
  /** Cleared on close, because the OS may reuse the number for another file. */
  #descriptor: number | undefined;
  readonly #path: string;
  readonly #syncPermits: Semaphore;
  readonly #inline: InlineIo;
  /** The sequence number of this file's last inline write attempt. */
  #lastWrite: number | undefined;

  constructor(descriptor: number, path: string, syncPermits: Semaphore, inline: InlineIo) {
    this.#descriptor = descriptor;
    this.#path = path;
    this.#syncPermits = syncPermits;
    this.#inline = inline;
  }

  read(target: Uint8Array, position: number): Promise<number> {
    return this.#call<number>('read', (descriptor, done) => {
      fs.read(descriptor, target, 0, target.length, position, done);
    });
  }

  tryReadInline(target: Uint8Array, position: number): number {
    const descriptor = this.#descriptor;
    const { reads } = this.#inline;
    if (descriptor === undefined || reads.isActive) return 0;
    return reads.timed(() => readCached(descriptor, target, position));
  }

  write(buffers: readonly Uint8Array[], position: number): Promise<number> {
    const coalesced = coalesceForWritev(buffers);
    return this.#call<number>('write', (descriptor, done) => {
      const [first] = coalesced;
      if (first === undefined) done(null, 0);
      else if (coalesced.length > 1) fs.writev(descriptor, coalesced, position, done);
      else fs.write(descriptor, first, 0, first.length, position, done);
    });
  }

  tryWriteInline(buffers: readonly Uint8Array[], position: number): number {
    const descriptor = this.#descriptor;
    const sequence = this.#inline.nextWrite();
    const distance = sequence - (this.#lastWrite ?? sequence);
    this.#lastWrite = sequence;
    if (descriptor === undefined || !this.#inline.allowsWrite(buffers, distance)) return 0;
    try {
      return this.#inline.writes.timed(() =>
        fs.writevSync(descriptor, coalesceForWritev(buffers), position),
      );
    } catch {
      return 0;
    }
  }

  sync(): Promise<void> {
    return this.#syncPermits.run(() =>
      this.#call<void>('sync', (descriptor, done) => {
        fs.fdatasync(descriptor, (error) => done(error));
      }),
    );
  }

  truncate(bytes: number): Promise<void> {
    return this.#call<void>('truncate', (descriptor, done) => {
      fs.ftruncate(descriptor, bytes, (error) => done(error));
    });
  }

  async size(): Promise<number> {
    const stat = await this.#call<fs.Stats>('size', (descriptor, done) => {
      fs.fstat(descriptor, done);
    });
    return stat.size;
  }

  async close(): Promise<void> {
    const descriptor = this.#descriptor;
    if (descriptor === undefined) return;
    await this.#call<void>('close', (openDescriptor, done) => {
      this.#descriptor = undefined;
      fs.close(openDescriptor, (error) => done(error ?? null));
    });
  }

  #call<Value>(
    operation: string,
    call: (descriptor: number, done: Callback<Value>) => void,
  ): Promise<Value> {
    return new Promise<Value>((resolve, reject) => {
      if (this.#descriptor === undefined) {
        reject(new FileSystemError('EBADF', operation, this.#path));
        return;
      }
      call(this.#descriptor, (error, value) => {
        if (error === null) resolve(value);
        else reject(new FileSystemError(error.code ?? 'EIO', operation, this.#path, error));
      });
    });
  }
}

/** The kernel's limit on buffers per `writev` (IOV_MAX). */
const maxVectors = 1024;
/** Below this size, copying a buffer is cheaper than passing it as a separate vector. */
const tinyBytes = 4 * 1024;
const maxJoinedBytes = 64 * 1024;

const isLarge = (buffer: Uint8Array): boolean => buffer.length >= tinyBytes;

/**
 * Prepares buffers for one `writev` by joining adjacent tiny ones. Buffers beyond the vector limit
 * are left out, which results in a short write.
 */
export function coalesceForWritev(buffers: readonly Uint8Array[]): readonly Uint8Array[] {
  if (buffers.length === 1 && buffers[0]?.length !== 0) return buffers;
  if (buffers.length <= maxVectors && buffers.every(isLarge)) return buffers;
  const coalesced: Uint8Array[] = [];
  let tiny: Uint8Array[] = [];
  let tinyTotal = 0;
  const join = () => {
    const [first] = tiny;
    if (first !== undefined) coalesced.push(tiny.length === 1 ? first : Buffer.concat(tiny));
    tiny = [];
    tinyTotal = 0;
  };
  for (const buffer of buffers) {
    // One joined run may still be open, so stop one below the limit.
    if (coalesced.length >= maxVectors - 1) break;
    if (isLarge(buffer) || tinyTotal + buffer.length > maxJoinedBytes) join();
    if (isLarge(buffer)) coalesced.push(buffer);
    else if (buffer.length > 0) {
      tiny.push(buffer);
      tinyTotal += buffer.length;
    }
  }
  join();
  return coalesced;
}

/**
 * Creates a directory and its parents. They are accessible only to the owner, since reading the
 * files would bypass authentication.
 *
 * Node's recursive `mkdir` is avoided because it loops forever below a dangling symlink, such as a
 * link to an unmounted disk.
 */
export async function makeDirectories(path: string): Promise<void> {
  if ((await makeOneDirectory(path)) === 'made') return;
  await makeDirectories(dirname(path));
  if ((await makeOneDirectory(path)) !== 'made')
    throw new FileSystemError('ENOENT', 'make-directory', path);
}

async function makeOneDirectory(path: string): Promise<'made' | 'lacks-parent'> {
  try {
    await files.mkdir(path, 0o700);
  } catch (error) {
    const { code = 'EIO' } = error as NodeJS.ErrnoException;
    if (code === 'ENOENT' && dirname(path) !== path) return 'lacks-parent';
    if (code !== 'EEXIST') throw new FileSystemError(code, 'make-directory', path, error);
    await expectDirectory(path);
  }
  return 'made';
}

async function expectDirectory(path: string): Promise<void> {
  const found = await files.stat(path).catch((error: unknown) => {
    const { code = 'EIO' } = error as NodeJS.ErrnoException;
    throw new FileSystemError(code, 'follow-link', path, error);
  });
  if (!found.isDirectory()) throw new FileSystemError('EEXIST', 'make-directory', path);
}
