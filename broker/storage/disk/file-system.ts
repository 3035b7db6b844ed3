/**
 * File access, with the durability contract that the log relies on.
 *
 * - After a power loss, bytes survive if `sync` resolved after they were written and the file's
 *   directory entry is durable, which requires `syncDirectory` after a create, rename or remove.
 *   Any other change may be present, missing or partial, in any order.
 * - After a process kill, every completed operation survives.
 *
 * Paths are absolute. Operations fail with `FileSystemError`.
 */
export interface FileSystem {
  /**
   * `read` and `write` need an existing file; `create` creates a missing one. All modes can read.
   */
  open(path: string, mode: 'read' | 'write' | 'create'): Promise<FileHandle>;
  /** The sorted names of the files and subdirectories. */
  list(directory: string): Promise<string[]>;
  /** Size and kind, or undefined if there is nothing at the path. */
  stat(path: string): Promise<FileStat | undefined>;
  /** Creates a directory and its parents. Does nothing if it exists. */
  makeDirectory(path: string): Promise<void>;
  /** Atomically replaces `to`. Durable after `syncDirectory` on both parent directories. */
  rename(from: string, to: string): Promise<void>;
  /** Removes a file. Does nothing if it is missing. */
  remove(path: string): Promise<void>;
  /** Removes a directory recursively. Does nothing if it is missing. */
  removeTree(path: string): Promise<void>;
  /** Makes creates, renames and removes in the directory durable. */
  syncDirectory(path: string): Promise<void>;
  /** Available space on the disk that holds the path. */
  freeBytes(path: string): Promise<number>;
  /** The size of the disk that holds the path. */
  totalBytes(path: string): Promise<number>;
  /**
   * Takes an exclusive lock on the file at `path`, or resolves to undefined if another process
   * holds it. The OS releases the lock however the process exits, so it cannot go stale.
   */
  lock(path: string): Promise<DirectoryLock | undefined>;
}

export interface FileHandle {
  /** Reads up to `target.length` bytes at `position`. Returns the count, or 0 at end of file. */
  read(target: Uint8Array, position: number): Promise<number>;
  /**
   * Reads synchronously, as far as that needs no disk access, and returns the byte count. Never throws.
   * After a short count, read again with `read`, which reports any error and the end of the file.
   */
  tryReadInline?(target: Uint8Array, position: number): number;
  /**
   * Writes the buffers consecutively at `position` and returns the byte count. The write may be
   * short without an error, for example on a full disk, so prefer `writeAll`.
   */
  write(buffers: readonly Uint8Array[], position: number): Promise<number>;
  /**
   * Writes synchronously if that is cheaper than using the thread pool, and returns the byte count.
   * Never throws. After a short or zero count, write everything again with `write`, which reports
   * any error.
   */
  tryWriteInline?(buffers: readonly Uint8Array[], position: number): number;
  /** Calls fdatasync. After a failure, the state of unsynced bytes is unknown: never retry. */
  sync(): Promise<void>;
  /** Sets the file size, extending it with zeros if needed. */
  truncate(bytes: number): Promise<void>;
  size(): Promise<number>;
  close(): Promise<void>;
}

export interface FileStat {
  readonly bytes: number;
  readonly isDirectory: boolean;
  readonly modifiedMs: number;
}

export interface DirectoryLock {
  release(): Promise<void>;
}

/** A failed file operation. `errno` is the symbolic name, such as `ENOSPC`. */
export class FileSystemError extends Error {
  override readonly name = 'FileSystemError';
  readonly errno: string;
  readonly operation: string;
  readonly path: string;

  constructor(errno: string, operation: string, path: string, cause?: unknown) {
    super(
      `${operation} ${path}: ${errno}${describeCause(cause)}`,
      cause === undefined ? undefined : { cause },
    );
    this.errno = errno;
    this.operation = operation;
    this.path = path;
  }

  /** The disk or quota is full, which may be temporary. */
  get isFull(): boolean {
    return this.errno === 'ENOSPC' || this.errno === 'EDQUOT';
  }

  /** The path or one of its parent directories does not exist. */
  get isMissing(): boolean {
    return this.errno === 'ENOENT';
  }

  /** Permission was denied, which retrying will not fix. */
  get isDenied(): boolean {
    return this.errno === 'EACCES' || this.errno === 'EPERM';
  }

  /** The process or the machine has no file descriptor left. */
  get lacksDescriptor(): boolean {
    return this.errno === 'EMFILE' || this.errno === 'ENFILE';
  }

  /** A read hit an I/O error, such as a bad sector. */
  get isUnreadable(): boolean {
    return this.errno === 'EIO' && this.operation === 'read';
  }
}

/** Extracts " (not a directory)" from a Node error like `ENOTDIR: not a directory, mkdir '/x'`. */
function describeCause(cause: unknown): string {
  const description =
    cause instanceof Error ? /^[A-Z\d]+: ([^,]+)/.exec(cause.message)?.[1] : undefined;
  return description === undefined ? '' : ` (${description})`;
}

/**
 * Writes all buffers or throws. On a full disk, a write first comes up short and only the next one
 * fails with ENOSPC, so this loops until everything is written (rule write-fully-before-flush).
 *
 * Pass the total length as `bytes`, if known, to save a pass over the buffers.
 */
export async function writeAll(
  file: FileHandle,
  buffers: readonly Uint8Array[],
  position: number,
  bytes?: number,
): Promise<void> {
  let rest: readonly Uint8Array[] = buffers;
  let at = position;
  while (rest.length > 0) {
    const written = await file.write(rest, at);
    at += written;
    if (at - position === bytes) return;
    rest = skip(rest, written);
  }
}

/** Returns the buffers without their first `count` bytes. */
function skip(buffers: readonly Uint8Array[], count: number): readonly Uint8Array[] {
  let left = count;
  let index = 0;
  for (; index < buffers.length; index++) {
    const length = buffers[index]?.length ?? 0;
    if (length > left) break;
    left -= length;
  }
  const first = buffers[index];
  if (first === undefined) return [];
  return [first.subarray(left), ...buffers.slice(index + 1)];
}
