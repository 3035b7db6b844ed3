/**
 * Key-value stores that make kill -9 of a real process act like a power loss. Commits are visible
 * immediately from a copy in memory. A `synced` store also writes them through; an `unsynced` store
 * writes them only when it is closed.
 */

import { HighwaterError } from '../../../proto/model/errors.ts';
import {
  checkKey,
  type KeyRange,
  type KeyValueChange,
  type KeyValueOpener,
  type KeyValueStore,
} from '../../../proto/runtime/key-value.ts';
import { SortedTables } from '../../../tools/testing/virtual/memory-key-value.ts';

export function lossyKeyValueOpener(inner: KeyValueOpener): KeyValueOpener {
  return {
    open: async (directory, options) => {
      const store = await inner.open(directory, options);
      const visible = new SortedTables(options.tables);
      for (const table of options.tables) {
        const changes = [...store.range(table, {})].map((entry) => ({ table, ...entry }));
        visible.apply(changes);
      }
      return new LossyKeyValueStore(store, visible, options.durability === 'synced');
    },
    wipe: (directory) => inner.wipe(directory),
  };
}

class LossyKeyValueStore implements KeyValueStore {
  readonly #inner: KeyValueStore;
  readonly #visible: SortedTables;
  readonly #isSynced: boolean;
  /** Changes to an `unsynced` store, written by `close`. */
  readonly #unflushed: KeyValueChange[] = [];
  #isClosed = false;

  constructor(inner: KeyValueStore, visible: SortedTables, isSynced: boolean) {
    this.#inner = inner;
    this.#visible = visible;
    this.#isSynced = isSynced;
  }

  get(table: string, key: Uint8Array) {
    this.#checkOpen();
    checkKey(key);
    return this.#visible.get(table, key);
  }

  range(table: string, range: KeyRange) {
    this.#checkOpen();
    return this.#visible.range(table, range);
  }

  async commit(changes: readonly KeyValueChange[]): Promise<void> {
    this.#checkOpen();
    const copied = this.#visible.checkedCopy(changes);
    this.#visible.apply(copied);
    if (this.#isSynced) await this.#inner.commit(copied);
    else this.#unflushed.push(...copied);
  }

  async close(): Promise<void> {
    if (this.#isClosed) return;
    this.#isClosed = true;
    await this.#inner.commit(this.#unflushed.splice(0));
    await this.#inner.close();
  }

  #checkOpen(): void {
    if (this.#isClosed) throw new HighwaterError('CLOSED', 'the store is closed');
  }
}
