/**
 * Files of the real machine. What is done for each batch or each log uses descriptors and callbacks, the
 * cheapest way there is; the rest is rare and uses `node:fs/promises`.
 */
import * as fs from 'node:fs';
import * as files from 'node:fs/promises';
import { dirname } from 'node:path';
import { promisify } from 'node:util';
import { Semaphore } from '../concurrency.ts';
import {
  type DirectoryLock,
  type FileHandle,
  type FileStat,
  type FileSystem,
  FileSystemError,
} from '../file-system.ts';
import { lockFile } from './directory-lock.ts';
import { InlineWrites } from './inline-writes.ts';
import { makeDirectories } from './make-directories.ts';
import { nodeClock } from './node-clock.ts';
import { NodeFileHandle } from './node-file-handle.ts';

export interface NodeFileSystemOptions {
  /** Threads of libuv's pool, as set by UV_THREADPOOL_SIZE when the process started. */
  readonly threadPoolSize?: number | undefined;
  /** Largest write that the event loop may make itself (`inline-writes.ts`); by default it makes none. */
  readonly maxInlineBytes?: number;
}

const open = promisify(fs.open);
const close = promisify(fs.close);
const fsync = promisify(fs.fsync);
const readdir = promisify(fs.readdir);
const stat = promisify(fs.stat);

/** libuv's default. */
const threadPoolSizeDefault = 4;

/**
 * The file system of this machine. One for each process, since it bounds its fsyncs: each holds a thread of the
 * pool for as long as the disk takes, so half of them stay free for reads, writes and DNS (rule B5.9).
 */
export function nodeFileSystem(options: NodeFileSystemOptions = {}): FileSystem {
  const { threadPoolSize = threadPoolSizeDefault, maxInlineBytes: inlineBytesMax = 0 } = options;
  const gate = new Semaphore(Math.max(1, Math.floor(threadPoolSize / 2)));
  return new NodeFileSystem(gate, new InlineWrites(nodeClock, inlineBytesMax));
}

class NodeFileSystem implements FileSystem {
  readonly #gate: Semaphore;
  readonly #inline: InlineWrites;

  constructor(gate: Semaphore, inline: InlineWrites) {
    this.#gate = gate;
    this.#inline = inline;
  }

  async open(path: string, mode: 'read' | 'write' | 'create'): Promise<FileHandle> {
    const { O_RDONLY, O_RDWR, O_CREAT } = fs.constants;
    const flags = { read: O_RDONLY, write: O_RDWR, create: O_RDWR | O_CREAT }[mode];
    const descriptor = await attempt('open', path, () => open(path, flags, 0o644));
    return new NodeFileHandle(descriptor, path, this.#gate, this.#inline);
  }

  list(directory: string): Promise<string[]> {
    return attempt('list', directory, async () => (await readdir(directory)).sort());
  }

  async stat(path: string): Promise<FileStat | undefined> {
    try {
      const found = await stat(path);
      const isDirectory = found.isDirectory();
      return { bytes: isDirectory ? 0 : found.size, isDirectory, modifiedMs: found.mtimeMs };
    } catch (error) {
      const { code } = error as NodeJS.ErrnoException;
      if (code === 'ENOENT' || code === 'ENOTDIR') return undefined;
      throw fileSystemError(error, 'stat', path);
    }
  }

  makeDirectory(path: string): Promise<void> {
    return makeDirectories(path);
  }

  rename(from: string, to: string): Promise<void> {
    return attempt('rename', from, () => files.rename(from, to));
  }

  async remove(path: string): Promise<void> {
    try {
      await files.unlink(path);
    } catch (error) {
      const failure = fileSystemError(error, 'remove', path);
      // macOS says EPERM for a directory where Linux says EISDIR.
      if (failure.errno === 'EPERM' && (await this.stat(path))?.isDirectory === true) {
        throw new FileSystemError('EISDIR', 'remove', path, error);
      }
      if (failure.errno !== 'ENOENT') throw failure;
    }
  }

  removeTree(path: string): Promise<void> {
    // Somebody who does not know yet that it goes may make a file in it: then it is looked through again.
    const options = { recursive: true, force: true, maxRetries: 5, retryDelay: 10 };
    return attempt('remove', path, () => files.rm(path, options));
  }

  syncDirectory(path: string): Promise<void> {
    return this.#gate.run(() =>
      attempt('sync-directory', path, async () => {
        const directory = await open(path, fs.constants.O_RDONLY | fs.constants.O_DIRECTORY);
        try {
          await fsync(directory);
        } finally {
          await close(directory);
        }
      }),
    );
  }

  freeBytes(path: string): Promise<number> {
    return attempt('free-bytes', path, async () => {
      const disk = await files.statfs(path);
      return disk.bavail * disk.bsize;
    });
  }

  /** A start-up operation: it blocks for the few milliseconds that the lock takes. */
  async lock(path: string): Promise<DirectoryLock | undefined> {
    const directory = await this.stat(dirname(path));
    if (directory === undefined) throw new FileSystemError('ENOENT', 'lock', path);
    return lockFile(path);
  }
}

/** What Node threw, with its errno. */
export function fileSystemError(error: unknown, operation: string, path: string): FileSystemError {
  const { code } = error as NodeJS.ErrnoException;
  return new FileSystemError(code ?? 'EIO', operation, path, error);
}

async function attempt<Value>(
  operation: string,
  path: string,
  run: () => Promise<Value>,
): Promise<Value> {
  try {
    return await run();
  } catch (error) {
    throw fileSystemError(error, operation, path);
  }
}
