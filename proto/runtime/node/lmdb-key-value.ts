/**
 * A KeyValueStore on LMDB, with one environment per store and one named database per table.
 *
 * Commits that arrive during a flush are grouped into the next one. Only one transaction is in
 * flight, which preserves call order. After a failed or hung flush, the store rejects all further
 * use (rule failed-flush-is-fatal).
 *
 * LMDB's `overlappingSync` is off. With it, a put that failed with EIO stayed visible and its flush
 * promise never settled.
 *
 * A `synced` store needs no flush when it is reopened after a process kill. A commit flushes its
 * pages and then becomes visible through one O_DSYNC write. On a local disk, a kill cannot separate
 * that write from its flush, and the directory lock is held until the write returns.
 */
import {
  closeSync,
  existsSync,
  fdatasyncSync,
  fsyncSync,
  mkdirSync,
  openSync,
  renameSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { dirname, join } from 'node:path';
import { type Database, open, type RootDatabase } from 'lmdb';
import { HighwaterError } from '../../model/errors.ts';
import { invariant } from '../../model/invariant.ts';
import type { Clock } from '../clock.ts';
import { DiskHang } from '../disk-hang.ts';
import {
  checkKey,
  type KeyRange,
  type KeyValueChange,
  type KeyValueDurability,
  type KeyValueEntry,
  type KeyValueOpener,
  type KeyValueStore,
} from '../key-value.ts';
import { corruptDataFile, readDataFile } from './lmdb-validation.ts';

interface LmdbOptions {
  readonly clock: Clock;
  /** A flush that takes longer counts as failed, since the disk may have hung (rule hung-flush-is-fatal). */
  readonly flushTimeoutMs?: number;
}

type Table = Database<Buffer, Uint8Array>;

interface Commit {
  readonly changes: readonly KeyValueChange[];
  readonly resolve: () => void;
  readonly reject: (error: HighwaterError) => void;
}

const defaultFlushTimeoutMs = 10_000;
const noValue = Buffer.alloc(0);

export function lmdbKeyValueOpener(options: LmdbOptions): KeyValueOpener {
  return {
    open: async (directory, { durability, tables }) => {
      await Promise.resolve();
      try {
        const environment = await openEnvironment(directory, durability, tables);
        const opened = new Map(tables.map((name) => [name, openTable(environment, name)]));
        // Make the directory entries of new files durable too.
        syncPath(directory);
        syncPath(dirname(directory));
        return new LmdbKeyValueStore(directory, environment, opened, options);
      } catch (cause) {
        if (cause instanceof HighwaterError) throw cause;
        const { message } = HighwaterError.from(cause);
        throw new HighwaterError('STORAGE_ERROR', `open ${directory}: ${message}`, { cause });
      }
    },
    wipe: async (directory) => {
      await Promise.resolve();
      rmSync(directory, { recursive: true, force: true });
    },
  };
}

class LmdbKeyValueStore implements KeyValueStore {
  readonly #directory: string;
  readonly #environment: RootDatabase;
  readonly #tables: ReadonlyMap<string, Table>;
  readonly #options: LmdbOptions;
  /** Commits not yet passed to LMDB, oldest first. */
  #pending: Commit[] = [];
  /** The running flush loop, or undefined while idle. */
  #flushing: Promise<void> | undefined;
  #state: 'open' | 'closed' = 'open';
  /** A failure is permanent: no later flush is attempted. */
  #firstFailure: HighwaterError | undefined;

  constructor(
    directory: string,
    environment: RootDatabase,
    tables: ReadonlyMap<string, Table>,
    options: LmdbOptions,
  ) {
    this.#directory = directory;
    this.#environment = environment;
    this.#tables = tables;
    this.#options = options;
  }

  get(table: string, key: Uint8Array): Buffer | undefined {
    this.#checkOpen();
    checkKey(key);
    return this.#table(table).getBinary(key);
  }

  range(table: string, range: KeyRange): Iterable<KeyValueEntry> {
    this.#checkOpen();
    return this.#read(table, range);
  }

  #read(table: string, range: KeyRange): KeyValueEntry[] {
    const { from, to, limit } = range;
    const isReverse = range.reverse === true;
    // A reverse scan in LMDB starts at the upper end. Keep the range [from, to).
    const bounds = isReverse
      ? { start: to, exclusiveStart: true, end: from, inclusiveEnd: true }
      : { start: from, end: to };
    const options = { ...omitUndefined({ ...bounds, limit }), reverse: isReverse };
    const found = range.omitsValues
      ? Array.from(this.#table(table).getKeys(options), (key) => ({ key, value: noValue }))
      : [...this.#table(table).getRange(options)];
    return found.map(({ key, value }) => ({
      key: Buffer.from(key),
      value: Buffer.from(value),
    }));
  }

  commit(changes: readonly KeyValueChange[]): Promise<void> {
    return new Promise<void>((resolve, reject) => {
      this.#checkOpen();
      for (const { table, key } of changes) {
        checkKey(key);
        this.#table(table);
      }
      this.#pending.push({ changes, resolve, reject });
      this.#flushing ??= this.#flushAll();
    });
  }

  async close(): Promise<void> {
    if (this.#state === 'closed') return;
    this.#state = 'closed';
    await this.#flushing;
    if (this.#firstFailure !== undefined) return; // Closing could wait on a hung flush, and the process is exiting.
    await this.#environment.close();
    syncPath(join(this.#directory, dataFile));
  }

  async #flushAll(): Promise<void> {
    await Promise.resolve(); // Let other commits from this tick join the first flush.
    while (this.#pending.length > 0) {
      const group = this.#pending;
      this.#pending = [];
      const failure = this.#firstFailure !== undefined ? this.#failure() : await this.#flush(group);
      this.#firstFailure ??= failure;
      for (const { resolve, reject } of group) {
        if (failure === undefined) resolve();
        else reject(failure);
      }
    }
    this.#flushing = undefined;
  }

  /** Writes the group in one transaction. Returns the error if it fails. */
  async #flush(group: readonly Commit[]): Promise<HighwaterError | undefined> {
    const timeoutMs = this.#options.flushTimeoutMs ?? defaultFlushTimeoutMs;
    const flushed = this.#environment
      .batch(() => {
        this.#write(group.flatMap(({ changes }) => changes));
      })
      .then(() => undefined)
      .catch(async (error: unknown) => this.#failure(await unwrapCommitError(error)));
    return new Promise((resolve) => {
      const { clock } = this.#options;
      // Split the timeout in two. A process pause can use up only one half, which leaves the other
      // for the flush completion to be delivered.
      let timer = clock.after(timeoutMs / 2, () => {
        timer = clock.after(timeoutMs / 2, () =>
          resolve(this.#failure(new DiskHang(`flush timed out after ${timeoutMs} ms`))),
        );
      });
      void flushed.then((failure) => {
        timer.cancel();
        resolve(failure);
      });
    });
  }

  /**
   * Runs inside a batch. Reads do not see the batch's own puts, so they are tracked here for range
   * deletes.
   */
  #write(changes: readonly KeyValueChange[]): void {
    const written = new Map<string, Uint8Array[]>();
    for (const change of changes) {
      const table = this.#table(change.table);
      const puts = written.get(change.table) ?? [];
      if ('removeTo' in change) {
        const { key: from, removeTo } = change;
        const stored = Array.from(table.getKeys({ start: from, end: removeTo }), (key) =>
          Buffer.from(key),
        );
        for (const key of stored) void table.remove(key).catch(() => {});
        for (const key of puts) {
          const isInside = Buffer.compare(key, from) >= 0 && Buffer.compare(key, removeTo) < 0;
          if (isInside) void table.remove(key).catch(() => {});
        }
      } else if (change.value === undefined) {
        void table.remove(change.key).catch(() => {});
      } else {
        void table.put(change.key, Buffer.from(change.value)).catch(() => {});
        written.set(change.table, puts);
        puts.push(change.key);
      }
    }
  }

  #table(name: string): Table {
    const table = this.#tables.get(name);
    invariant(table !== undefined, `the store was opened with a table ${name}`);
    return table;
  }

  #checkOpen(): void {
    if (this.#firstFailure !== undefined) throw this.#failure();
    if (this.#state === 'closed') {
      throw new HighwaterError('CLOSED', `key-value store ${this.#directory} is closed`);
    }
  }

  #failure(cause?: unknown): HighwaterError {
    const reason =
      cause === undefined
        ? 'the store is unusable after an earlier failure'
        : HighwaterError.from(cause).message;
    return new HighwaterError('STORAGE_ERROR', `commit ${this.#directory}: ${reason}`, {
      cause: cause ?? this.#firstFailure,
    });
  }
}

function openTable(environment: RootDatabase, name: string): Table {
  return environment.openDB<Buffer, Uint8Array>(name, {
    encoding: 'binary',
    keyEncoding: 'binary',
    cache: false,
  });
}

/** Unwraps LMDB's `commitError`, a nested promise that rejects with the real cause. */
async function unwrapCommitError(error: unknown): Promise<unknown> {
  const { commitError } = error as { readonly commitError?: Promise<unknown> };
  if (!(commitError instanceof Promise)) return error;
  return commitError.then(
    () => error,
    (reason: unknown) => reason,
  );
}

function omitUndefined<Shape extends object>(
  shape: Shape,
): { [Key in keyof Shape]: NonNullable<Shape[Key]> } {
  const kept = Object.entries(shape).filter(([, value]) => value !== undefined);
  return Object.fromEntries(kept) as { [Key in keyof Shape]: NonNullable<Shape[Key]> };
}

export const dataFile = 'data.mdb';

/** The part of a new lock file that LMDB writes to. */
const lockHeaderBytes = 4096;

/**
 * Opens or creates a store. An `unsynced` store is created in place, since a corrupt one is wiped.
 */
async function openEnvironment(
  directory: string,
  durability: KeyValueDurability,
  tables: readonly string[],
): Promise<RootDatabase> {
  const path = join(directory, dataFile);
  mkdirSync(directory, { recursive: true, mode: 0o700 });
  const isNew = (statSync(path, { throwIfNoEntry: false })?.size ?? 0) === 0;
  // Preallocate the lock file. LMDB maps it, and on a full disk a write to an unallocated page
  // would kill the process with a signal.
  if (isNew || !existsSync(`${path}-lock`))
    writeFileSync(`${path}-lock`, Buffer.alloc(lockHeaderBytes));
  if (!isNew) await checkFile(directory, tables);
  else if (durability === 'synced') await replaceFile(directory, []);
  return openFile(path, durability, tables.length);
}

/** Throws CORRUPT_LOG if the file has lost rows. Rewrites it if it is damaged in any other way. */
async function checkFile(directory: string, tables: readonly string[]): Promise<void> {
  const path = join(directory, dataFile);
  const { tables: found, isUsable } = readDataFile(path);
  // A table with a damaged name would look empty.
  const unknown = found.filter((name) => !tables.includes(name)).map(({ length }) => length);
  if (tables.some((name) => !found.includes(name) && unknown.includes(name.length)))
    throw corruptDataFile(path);
  if (!isUsable) await replaceFile(directory, found);
}

/**
 * Writes a new data file with the rows that the old one has in `tables`, and renames it into place
 * once it is durable. LMDB writes the header without flushing, so a full disk or power loss could
 * leave a partial header that is indistinguishable from corruption.
 */
async function replaceFile(directory: string, tables: readonly string[]): Promise<void> {
  const path = join(directory, dataFile);
  const temporary = join(directory, `new-${dataFile}`);
  rmSync(temporary, { force: true });
  renameSync(`${path}-lock`, `${temporary}-lock`);
  const environment = openFile(temporary, 'synced', tables.length);
  try {
    const copies = new Map(tables.map((name) => [name, openTable(environment, name)]));
    if (tables.length > 0)
      environment.transactionSync(() =>
        readDataFile(path, (table, key, value) => copies.get(table)?.putSync(key, value)),
      );
  } finally {
    await environment.close();
  }
  syncPath(temporary);
  renameSync(`${temporary}-lock`, `${path}-lock`);
  renameSync(temporary, path);
}

function openFile(path: string, durability: KeyValueDurability, tableCount: number): RootDatabase {
  return open({
    path,
    maxDbs: tableCount + 1,
    overlappingSync: false,
    // Each flush is one explicit batch. On failure, LMDB's automatic batching would reject an
    // internal promise that cannot be caught.
    eventTurnBatching: false,
    noSync: durability === 'unsynced',
  });
}

/** Flushes a data file, or a directory. */
function syncPath(path: string): void {
  const descriptor = openSync(path, 'r');
  try {
    if (path.endsWith(dataFile)) fdatasyncSync(descriptor);
    else fsyncSync(descriptor);
  } finally {
    closeSync(descriptor);
  }
}
