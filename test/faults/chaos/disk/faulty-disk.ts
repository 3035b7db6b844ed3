/**
 * Wraps a node's file system and key-value stores to make them slow, full or failing.
 *
 * The chaos run controls the faults through a file next to the data directory, which the node
 * polls, so they persist across restarts. A second file counts the affected operations.
 */
import { appendFileSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import {
  type DirectoryLock,
  type FileHandle,
  type FileStat,
  type FileSystem,
  FileSystemError,
} from '../../../../broker/storage/disk/file-system.ts';
import { HighwaterError } from '../../../../proto/model/errors.ts';
import type {
  KeyRange,
  KeyValueChange,
  KeyValueOpener,
  KeyValueStore,
} from '../../../../proto/runtime/key-value.ts';

export type DiskOperation = 'read' | 'write' | 'sync' | 'commit';

export interface DiskFaults {
  /** Extra latency of every flush and commit. */
  readonly slowMs: number;
  /** Operations that fail with EIO. */
  readonly failing: readonly DiskOperation[];
  /** Reports zero free space and fails writes to `.log` files. */
  readonly isFull: boolean;
}

export const noDiskFaults: DiskFaults = { slowMs: 0, failing: [], isFull: false };

/** Replaces the active faults of the node whose data directory is `data`. */
export function setDiskFaults(data: string, faults: Partial<DiskFaults>): void {
  const path = controlPath(data);
  // Rename into place, so that the node never reads a partial file.
  writeFileSync(`${path}.next`, JSON.stringify({ ...noDiskFaults, ...faults }));
  renameSync(`${path}.next`, path);
}

/** Returns the number of operations affected by a fault since the last call. */
export function takeHits(data: string): number {
  const path = hitsPath(data);
  const lines = readText(path).split('\n');
  rmSync(path, { force: true });
  return lines.reduce((sum, line) => sum + Number(line), 0);
}

/** Runs inside the node: polls the control file and reports affected operations. */
export class DiskFaultWatcher {
  readonly #data: string;
  #current = noDiskFaults;
  #text = '';
  #hits = 0;

  private constructor(data: string) {
    this.#data = data;
  }

  static start(data: string): DiskFaultWatcher {
    const watcher = new DiskFaultWatcher(data);
    watcher.#poll();
    setInterval(() => watcher.#poll(), pollIntervalMs).unref();
    return watcher;
  }

  get current(): DiskFaults {
    return this.#current;
  }

  /** Counts an operation affected by a fault. */
  hit(): void {
    // Report the first hit immediately, because the fault may terminate the process.
    if (this.#hits++ === 0) appendFileSync(hitsPath(this.#data), '1\n');
  }

  #poll(): void {
    if (this.#hits > 1) appendFileSync(hitsPath(this.#data), `${this.#hits - 1}\n`);
    this.#hits = 0;
    const text = readText(controlPath(this.#data));
    if (text === this.#text) return;
    this.#text = text;
    this.#current = text === '' ? noDiskFaults : (JSON.parse(text) as DiskFaults);
  }
}

const pollIntervalMs = 20;

function controlPath(data: string): string {
  return `${data}.faults`;
}

function hitsPath(data: string): string {
  return `${data}.hits`;
}

function readText(path: string): string {
  try {
    return readFileSync(path, 'utf8');
  } catch {
    return '';
  }
}

/** The source of active faults, consulted before each operation. */
type Gate = Pick<DiskFaultWatcher, 'current' | 'hit'>;

export class FaultyFileSystem implements FileSystem {
  readonly #inner: FileSystem;
  readonly #gate: Gate;

  constructor(inner: FileSystem, gate: Gate) {
    this.#inner = inner;
    this.#gate = gate;
  }

  async open(path: string, mode: 'read' | 'write' | 'create'): Promise<FileHandle> {
    return new FaultyFile(await this.#inner.open(path, mode), path, this.#gate);
  }

  async freeBytes(path: string): Promise<number> {
    const free = await this.#inner.freeBytes(path);
    if (!this.#gate.current.isFull) return free;
    this.#gate.hit();
    return 0;
  }

  async syncDirectory(path: string): Promise<void> {
    await applyFaults(this.#gate, 'sync', path);
    return this.#inner.syncDirectory(path);
  }

  stat(path: string): Promise<FileStat | undefined> {
    return this.#inner.stat(path);
  }

  rename(from: string, to: string): Promise<void> {
    return this.#inner.rename(from, to);
  }

  remove(path: string): Promise<void> {
    return this.#inner.remove(path);
  }

  removeTree(path: string): Promise<void> {
    return this.#inner.removeTree(path);
  }

  list(directory: string): Promise<string[]> {
    return this.#inner.list(directory);
  }

  makeDirectory(path: string): Promise<void> {
    return this.#inner.makeDirectory(path);
  }

  totalBytes(path: string): Promise<number> {
    return this.#inner.totalBytes(path);
  }

  lock(path: string): Promise<DirectoryLock | undefined> {
    return this.#inner.lock(path);
  }
}

/** Delays or fails `operation` according to the active faults. */
async function applyFaults(gate: Gate, operation: DiskOperation, path: string): Promise<void> {
  const { slowMs, failing } = gate.current;
  const isSlow = slowMs > 0 && (operation === 'sync' || operation === 'commit');
  if (isSlow) {
    gate.hit();
    await new Promise((resolve) => setTimeout(resolve, slowMs));
  }
  if (!failing.includes(operation)) return;
  // The file that measures an idle disk holds no data, so a node need not exit when it fails.
  if (!path.endsWith('/flush-probe')) gate.hit();
  throw new FileSystemError('EIO', operation, path);
}

class FaultyFile implements FileHandle {
  readonly #inner: FileHandle;
  readonly #path: string;
  readonly #gate: Gate;
  #isShort = false;

  constructor(inner: FileHandle, path: string, gate: Gate) {
    this.#inner = inner;
    this.#path = path;
    this.#gate = gate;
  }

  async read(target: Uint8Array, position: number): Promise<number> {
    await applyFaults(this.#gate, 'read', this.#path);
    return this.#inner.read(target, position);
  }

  async write(buffers: readonly Uint8Array[], position: number): Promise<number> {
    await applyFaults(this.#gate, 'write', this.#path);
    if (!this.#gate.current.isFull || !isSegment(this.#path))
      return this.#inner.write(buffers, position);
    this.#gate.hit();
    // Like a real disk filling up, do a short write first and return ENOSPC on the retry.
    this.#isShort = !this.#isShort;
    if (!this.#isShort) throw new FileSystemError('ENOSPC', 'write', this.#path);
    const bytes = Buffer.concat(buffers);
    return this.#inner.write([bytes.subarray(0, Math.floor(bytes.length / 2))], position);
  }

  async sync(): Promise<void> {
    await applyFaults(this.#gate, 'sync', this.#path);
    return this.#inner.sync();
  }

  truncate(bytes: number): Promise<void> {
    return this.#inner.truncate(bytes);
  }

  size(): Promise<number> {
    return this.#inner.size();
  }

  close(): Promise<void> {
    return this.#inner.close();
  }
}

/** A full disk affects only segments, because the node reserves space for its key-value stores. */
function isSegment(path: string): boolean {
  return path.endsWith('.log');
}

export function faultyKeyValueOpener(inner: KeyValueOpener, watcher: Gate): KeyValueOpener {
  return {
    open: async (directory, options) =>
      new FaultyStore(await inner.open(directory, options), () =>
        applyFaults(watcher, 'commit', directory),
      ),
    wipe: (directory) => inner.wipe(directory),
  };
}

class FaultyStore implements KeyValueStore {
  readonly #inner: KeyValueStore;
  readonly #mayCommit: () => Promise<void>;
  /**
   * Commits are delayed concurrently but applied in call order. A failure fails all later commits.
   */
  #last: Promise<unknown> = Promise.resolve();

  constructor(inner: KeyValueStore, mayCommit: () => Promise<void>) {
    this.#inner = inner;
    this.#mayCommit = mayCommit;
  }

  get(table: string, key: Uint8Array) {
    return this.#inner.get(table, key);
  }

  range(table: string, range: KeyRange) {
    return this.#inner.range(table, range);
  }

  async commit(changes: readonly KeyValueChange[]): Promise<void> {
    const allowed = this.#mayCommit().catch((cause: unknown) => {
      throw new HighwaterError('STORAGE_ERROR', 'the commit failed', { cause });
    });
    const passed = Promise.all([this.#last, allowed]);
    this.#last = passed;
    await passed;
    await this.#inner.commit(changes);
  }

  async close(): Promise<void> {
    await this.#last.catch(() => undefined);
    await this.#inner.close();
  }
}
