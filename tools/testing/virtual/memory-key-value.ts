/**
 * In-memory key-value stores that track durable and visible state separately. Like a MemoryDisk,
 * the storage outlives the processes that mount it.
 *
 * A commit to a `synced` store is durable once its promise resolves, and a crash keeps a prefix of
 * the in-flight commits. An `unsynced` store can also lose individual entries, which exposes code
 * that reads it after an unclean shutdown instead of wiping it.
 */
import { HighwaterError } from '../../../proto/model/errors.ts';
import { invariant } from '../../../proto/model/invariant.ts';
import type { Clock } from '../../../proto/runtime/clock.ts';
import {
  checkKey,
  type KeyRange,
  type KeyValueChange,
  type KeyValueDurability,
  type KeyValueEntry,
  type KeyValueOpener,
  type KeyValueStore,
} from '../../../proto/runtime/key-value.ts';
import type { Random } from '../../../proto/runtime/random.ts';
import { DiskFaults } from './disk-faults.ts';

/**
 * When reads see a commit; the port allows both. With `commit`, they see it immediately, as in LMDB
 * with overlapping syncs. With `flush`, they see it only once it is durable.
 */
type CommitVisibility = 'commit' | 'flush';

/** One store on the storage, across the processes that open it. */
interface StoredTables {
  durable: SortedTables;
  durability: KeyValueDurability;
  /** Commits that a crash may lose, oldest first. */
  unflushed: (readonly KeyValueChange[])[];
}

export class MemoryKeyValueStorage {
  readonly faults = new DiskFaults();
  visibility: CommitVisibility = 'commit';
  /** The latency of a flush. A non-zero value needs a mount with a clock. */
  flushMs = 0;
  readonly #stores = new Map<string, StoredTables>();
  readonly #open = new Set<MemoryKeyValueStore>();
  #generation = 0;

  /** The opener as one process sees it, until that process ends. */
  mount(clock?: Clock): KeyValueOpener {
    const generation = this.#generation;
    const checkAlive = () => {
      if (generation !== this.#generation)
        throw new HighwaterError('CLOSED', 'the process is dead');
    };
    return {
      open: async (directory, options) => {
        checkAlive();
        await Promise.resolve();
        return this.#openStore(directory, options, clock);
      },
      wipe: async (directory) => {
        checkAlive();
        await Promise.resolve();
        this.#stores.delete(directory);
      },
    };
  }

  /** Copies the durable state, like a backup. */
  copy(): MemoryKeyValueStorage {
    const copy = new MemoryKeyValueStorage();
    for (const [directory, { durable, durability }] of this.#stores)
      copy.#stores.set(directory, { durable: durable.copy(), durability, unflushed: [] });
    return copy;
  }

  /** The process ends: commits in flight are kept if they were visible, and lost otherwise. */
  killProcess(): void {
    this.#end();
    for (const stored of this.#stores.values()) {
      if (this.visibility === 'commit' || stored.durability === 'unsynced') flushAll(stored);
      stored.unflushed = [];
    }
  }

  /**
   * Power loss. `drop` loses every unflushed commit; `random` keeps a prefix and tears `unsynced`.
   */
  crash(random: Random, mode: 'drop' | 'random' = 'random'): void {
    this.#end();
    for (const stored of this.#stores.values()) {
      const kept = mode === 'drop' ? 0 : random.below(stored.unflushed.length + 1);
      for (const changes of stored.unflushed.slice(0, kept)) stored.durable.apply(changes);
      const isTorn = mode === 'random' && stored.durability === 'unsynced';
      if (isTorn && stored.unflushed.length > 0) tear(stored.durable, random);
      stored.unflushed = [];
    }
  }

  #end(): void {
    this.#generation++;
    for (const store of this.#open) store.end();
    this.#open.clear();
  }

  #openStore(
    directory: string,
    options: { readonly durability: KeyValueDurability; readonly tables: readonly string[] },
    clock: Clock | undefined,
  ): KeyValueStore {
    const stored = this.#stores.getOrInsertComputed(directory, () => ({
      durable: new SortedTables([]),
      durability: options.durability,
      unflushed: [],
    }));
    // Unflushed commits to an unsynced store are still visible, and a later crash can still lose
    // them.
    const visible = stored.durable.copy();
    for (const changes of stored.unflushed) visible.apply(changes);
    for (const tables of [stored.durable, visible]) tables.addTables(options.tables);
    stored.durability = options.durability;
    const store = new MemoryKeyValueStore(this, directory, clock, { stored, visible });
    this.#open.add(store);
    return store;
  }
}

interface OpenTables {
  readonly stored: StoredTables;
  readonly visible: SortedTables;
}

class MemoryKeyValueStore implements KeyValueStore {
  readonly #storage: MemoryKeyValueStorage;
  readonly #directory: string;
  readonly #clock: Clock | undefined;
  readonly #stored: StoredTables;
  readonly #visible: SortedTables;
  /** The last commit that was called: the next one takes effect after it. */
  #last: Promise<void> = Promise.resolve();
  #state: 'open' | 'failed' | 'closed' | 'dead' = 'open';

  constructor(
    storage: MemoryKeyValueStorage,
    directory: string,
    clock: Clock | undefined,
    tables: OpenTables,
  ) {
    this.#storage = storage;
    this.#directory = directory;
    this.#clock = clock;
    this.#stored = tables.stored;
    this.#visible = tables.visible;
  }

  /** Marks the owning process as dead. In-flight commits never complete successfully. */
  end(): void {
    this.#state = 'dead';
  }

  get(table: string, key: Uint8Array): Buffer | undefined {
    this.#checkOpen();
    checkKey(key);
    return this.#visible.get(table, key);
  }

  range(table: string, range: KeyRange): Iterable<KeyValueEntry> {
    this.#checkOpen();
    return this.#visible.range(table, range);
  }

  async commit(changes: readonly KeyValueChange[]): Promise<void> {
    this.#checkOpen();
    const copied = this.#visible.checkedCopy(changes);
    const isEarly = this.#storage.visibility === 'commit' || this.#stored.durability === 'unsynced';
    this.#stored.unflushed.push(copied);
    if (isEarly) this.#visible.apply(copied);
    const previous = this.#last;
    const flushed = this.#flush(copied, isEarly, previous);
    this.#last = flushed.catch(() => {});
    return flushed;
  }

  async close(): Promise<void> {
    if (this.#state === 'closed') return;
    await this.#last;
    // A clean close syncs, whatever the durability.
    if (this.#state === 'open') flushAll(this.#stored);
    if (this.#state !== 'dead') this.#state = 'closed';
  }

  async #flush(
    changes: readonly KeyValueChange[],
    isVisible: boolean,
    previous: Promise<void>,
  ): Promise<void> {
    const fault = this.#storage.faults.match({ kind: 'commit', path: this.#directory, bytes: 0 });
    const delayMs = fault.delayMs + this.#storage.flushMs;
    if (delayMs > 0) await this.#wait(delayMs);
    for (const released of fault.waitFor) await released;
    await previous;
    this.#checkOpen();
    if (fault.errno !== undefined) {
      this.#state = 'failed';
      throw new HighwaterError('STORAGE_ERROR', `commit ${this.#directory}: ${fault.errno}`);
    }
    if (!isVisible) this.#visible.apply(changes);
    if (this.#stored.durability === 'synced' && !fault.isSkipped) this.#makeDurable(changes);
  }

  #makeDurable(changes: readonly KeyValueChange[]): void {
    // Commits become durable in order, so flush the earlier ones too.
    const index = this.#stored.unflushed.indexOf(changes);
    for (const flushed of this.#stored.unflushed.splice(0, index + 1)) {
      this.#stored.durable.apply(flushed);
    }
  }

  #checkOpen(): void {
    if (this.#state === 'open') return;
    if (this.#state === 'failed') {
      throw new HighwaterError(
        'STORAGE_ERROR',
        `${this.#directory} is unusable after an earlier failure`,
      );
    }
    throw new HighwaterError('CLOSED', `${this.#directory} is closed`);
  }

  #wait(ms: number): Promise<void> {
    const clock = this.#clock;
    invariant(clock !== undefined, 'a slow storage is mounted with a clock');
    return new Promise((resolve) => {
      clock.after(ms, resolve);
    });
  }
}

function flushAll(stored: StoredTables): void {
  for (const changes of stored.unflushed.splice(0)) stored.durable.apply(changes);
}

/** Loses about one entry in eight, in every table. */
function tear(tables: SortedTables, random: Random): void {
  for (const table of tables.names) {
    for (const { key } of tables.range(table, {})) {
      if (random.below(8) === 0) tables.apply([{ table, key, value: undefined }]);
    }
  }
}

interface Table {
  /** The keys of `values` in ascending order. */
  keys: string[];
  readonly values: Map<string, Buffer>;
}

/**
 * The content of a store: named tables sorted by key. Keys are held as latin-1 strings, so string
 * order equals byte order. Values are copied in and out.
 */
export class SortedTables {
  readonly #tables = new Map<string, Table>();

  constructor(names: Iterable<string>) {
    for (const name of names) this.#tables.set(name, { keys: [], values: new Map() });
  }

  get names(): string[] {
    return [...this.#tables.keys()];
  }

  get(table: string, key: Uint8Array): Buffer | undefined {
    const value = this.#table(table).values.get(keyText(key));
    return value === undefined ? undefined : Buffer.from(value);
  }

  /** The entries of a range at this moment. */
  range(table: string, range: KeyRange): KeyValueEntry[] {
    const { keys, values } = this.#table(table);
    const from = range.from === undefined ? 0 : lowerBound(keys, keyText(range.from));
    const to = range.to === undefined ? keys.length : lowerBound(keys, keyText(range.to));
    const chosen = keys.slice(from, Math.max(from, to));
    if (range.reverse === true) chosen.reverse();
    return chosen.slice(0, range.limit ?? chosen.length).map((key) => ({
      key: Buffer.from(key, 'latin1'),
      value: Buffer.from((range.omitsValues ? undefined : values.get(key)) ?? Buffer.alloc(0)),
    }));
  }

  apply(changes: readonly KeyValueChange[]): void {
    for (const change of changes) {
      const table = this.#table(change.table);
      if ('removeTo' in change) removeRange(table, keyText(change.key), keyText(change.removeTo));
      else if (change.value === undefined) removeKey(table, keyText(change.key));
      else putKey(table, keyText(change.key), Buffer.from(change.value));
    }
  }

  /** Validates and copies a change set, so that the caller can reuse its buffers. */
  checkedCopy(changes: readonly KeyValueChange[]): KeyValueChange[] {
    return changes.map((change) => {
      checkKey(change.key);
      this.#table(change.table);
      const { table } = change;
      const key = Buffer.from(change.key);
      if ('removeTo' in change) return { table, key, removeTo: Buffer.from(change.removeTo) };
      return { table, key, value: change.value && Buffer.from(change.value) };
    });
  }

  copy(): SortedTables {
    const copied = new SortedTables([]);
    for (const [name, { keys, values }] of this.#tables) {
      copied.#tables.set(name, { keys: [...keys], values: new Map(values) });
    }
    return copied;
  }

  /** Adds tables that are missing: a later version of the program may know more of them. */
  addTables(names: readonly string[]): void {
    for (const name of names) {
      if (!this.#tables.has(name)) this.#tables.set(name, { keys: [], values: new Map() });
    }
  }

  #table(name: string): Table {
    const table = this.#tables.get(name);
    invariant(table !== undefined, `the store was opened with a table ${name}`);
    return table;
  }
}

function keyText(key: Uint8Array): string {
  return Buffer.from(key.buffer, key.byteOffset, key.byteLength).toString('latin1');
}

/** Index of the first key that is not below `key`. */
function lowerBound(keys: readonly string[], key: string): number {
  let from = 0;
  let to = keys.length;
  while (from < to) {
    const middle = (from + to) >> 1;
    if ((keys[middle] ?? '') < key) from = middle + 1;
    else to = middle;
  }
  return from;
}

function putKey(table: Table, key: string, value: Buffer): void {
  if (!table.values.has(key)) table.keys.splice(lowerBound(table.keys, key), 0, key);
  table.values.set(key, value);
}

function removeKey(table: Table, key: string): void {
  if (table.values.delete(key)) table.keys.splice(lowerBound(table.keys, key), 1);
}

function removeRange(table: Table, from: string, to: string): void {
  const start = lowerBound(table.keys, from);
  const end = lowerBound(table.keys, to);
  for (const key of table.keys.splice(start, Math.max(0, end - start))) table.values.delete(key);
}
