/**
 * Wraps a key-value store to detect rows that have changed, moved, vanished or returned to an older
 * value, none of which a checksum inside a value can show (rule store-rows-have-checksums).
 *
 * The rows of a table that share their first 20 key bytes form a group, such as the producer
 * snapshots of one log. A group's checksum is the sum of the CRC-32C of each row's key and value. It
 * is saved under the table's name in the same commit as the rows, which keep their format.
 *
 * Checksums are always computed, but saved only in a store that has them or after `saveChecksums`.
 */
import { invariant } from '../../proto/model/invariant.ts';
import { crc32c } from '../../proto/records/crc32c.ts';
import type {
  KeyRange,
  KeyValueChange,
  KeyValueEntry,
  KeyValueStore,
} from '../../proto/runtime/key-value.ts';
import { logKeyBytes } from './log-key.ts';

export const checksumTable = 'checksums';

export interface RowGroup {
  readonly table: string;
  /** The start of the group's keys, or the whole key if it is shorter than a log key. */
  readonly prefix: Buffer;
}

/** The checksum that a commit in flight gives a row. Zero if it deletes the row. */
interface PendingRow {
  readonly checksum: number;
}

/** A producer snapshot can have several megabytes. */
const rowsPerPage = 32;

export class ChecksummedStore implements KeyValueStore {
  /**
   * The groups that did not match their checksum when the store was opened. The first commit
   * accepts them as they are, so it must also hold whatever is to be done about them.
   */
  readonly damaged: readonly RowGroup[];
  readonly #store: KeyValueStore;
  readonly #tables: ReadonlySet<string>;
  /** By group ID, including the commits in flight. An empty group has no entry. */
  readonly #sums = new Map<string, number>();
  /** By group ID and key. The store may not show these rows yet. */
  readonly #pending = new Map<string, Map<string, PendingRow>>();
  /** The groups whose checksum the next commit writes. */
  readonly #unsaved = new Set<string>();
  #isSaving: boolean;

  /** Reads and checks all rows of `tables`. Other tables are passed through. */
  constructor(store: KeyValueStore, tables: readonly string[]) {
    this.#store = store;
    this.#tables = new Set(tables);
    for (const table of tables)
      for (const { key, value } of allRows(store, table))
        this.#add(groupId(table, key), rowChecksum(key, value));
    const saved = new Map<string, number | undefined>();
    for (const { key, value } of allRows(store, checksumTable))
      saved.set(key.toString('latin1'), decodeSum(key, value));
    this.#isSaving = saved.size > 0;
    this.damaged = this.#isSaving ? this.#compare(saved) : [];
  }

  get hasChecksums(): boolean {
    return this.#isSaving;
  }

  /** Starts to save checksums. It takes one commit, so a crash leaves all of them or none. */
  saveChecksums(): Promise<void> {
    this.#isSaving = true;
    for (const id of this.#sums.keys()) this.#unsaved.add(id);
    return this.commit([]);
  }

  get(table: string, key: Uint8Array): Buffer | undefined {
    return this.#store.get(table, key);
  }

  range(table: string, range: KeyRange): Iterable<KeyValueEntry> {
    return this.#store.range(table, range);
  }

  async commit(changes: readonly KeyValueChange[]): Promise<void> {
    const written = changes.flatMap((change) => this.#track(change));
    const sums = this.#isSaving ? Array.from(this.#unsaved, (id) => this.#sumChange(id)) : [];
    this.#unsaved.clear();
    await this.#store.commit([...changes, ...sums]);
    for (const forget of written) forget();
  }

  close(): Promise<void> {
    return this.#store.close();
  }

  #compare(saved: ReadonlyMap<string, number | undefined>): RowGroup[] {
    for (const id of new Set([...saved.keys(), ...this.#sums.keys()]))
      if (saved.get(id) !== (this.#sums.get(id) ?? 0)) this.#unsaved.add(id);
    // A damaged checksum row proves nothing about its group. If its key is the damaged part, an
    // intact group is left without a checksum.
    const hasUnreadable = [...saved.values()].includes(undefined);
    return [...this.#unsaved]
      .filter((id) => saved.get(id) !== undefined || !hasUnreadable)
      .map(parseGroupId)
      .filter(({ table }) => this.#tables.has(table));
  }

  /** Applies a change to its group's checksum. Returns what to call once the store shows it. */
  #track(change: KeyValueChange): (() => void)[] {
    const { table, key } = change;
    if (!this.#tables.has(table)) return [];
    if (!('removeTo' in change)) return [this.#setRow(table, key, change.value)];
    const { removeTo } = change;
    const id = groupId(table, key);
    invariant(id === groupId(table, removeTo), 'a range must lie within one group of rows');
    const pending = Array.from(this.#pending.get(id)?.keys() ?? [], (text) =>
      Buffer.from(text, 'latin1'),
    ).filter((row) => row.compare(key) >= 0 && row.compare(removeTo) < 0);
    const stored = Array.from(
      this.#store.range(table, { from: key, to: removeTo, omitsValues: true }),
      (row) => row.key,
    );
    return [...pending, ...stored].map((row) => this.#setRow(table, row, undefined));
  }

  #setRow(table: string, key: Uint8Array, value: Uint8Array | undefined): () => void {
    const id = groupId(table, key);
    const name = latin1(key);
    const rows = this.#pending.get(id) ?? new Map<string, PendingRow>();
    const before = rows.get(name)?.checksum ?? rowChecksum(key, this.#store.get(table, key));
    const row = { checksum: rowChecksum(key, value) };
    this.#pending.set(id, rows.set(name, row));
    this.#add(id, row.checksum - before);
    if (row.checksum !== before) this.#unsaved.add(id);
    return () => {
      if (rows.get(name) !== row) return;
      rows.delete(name);
      if (rows.size === 0) this.#pending.delete(id);
    };
  }

  #add(id: string, amount: number): void {
    const sum = ((this.#sums.get(id) ?? 0) + amount) >>> 0;
    if (sum === 0) this.#sums.delete(id);
    else this.#sums.set(id, sum);
  }

  #sumChange(id: string): KeyValueChange {
    const key = Buffer.from(id, 'latin1');
    const sum = this.#sums.get(id);
    return {
      table: checksumTable,
      key,
      value: sum === undefined ? undefined : encodeSum(key, sum),
    };
  }
}

/** Reads a table in pages, since it may not fit in memory. */
function* allRows(store: KeyValueStore, table: string): Iterable<KeyValueEntry> {
  let range: KeyRange = { limit: rowsPerPage };
  for (;;) {
    const rows = [...store.range(table, range)];
    yield* rows;
    const last = rows[rowsPerPage - 1];
    if (last === undefined) return;
    range = { ...range, from: Buffer.concat([last.key, Buffer.of(0)]) };
  }
}

/** The key of the group's checksum: the table's name, a slash and the prefix. */
function groupId(table: string, key: Uint8Array): string {
  return `${table}/${latin1(key.subarray(0, logKeyBytes))}`;
}

function parseGroupId(id: string): RowGroup {
  const slash = id.indexOf('/');
  return { table: id.slice(0, slash), prefix: Buffer.from(id.slice(slash + 1), 'latin1') };
}

function latin1(bytes: Uint8Array): string {
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString('latin1');
}

/** Starts from the key's length, so that no byte can move from the key to the value unnoticed. */
function rowChecksum(key: Uint8Array, value: Uint8Array | undefined): number {
  return value === undefined ? 0 : crc32c(value, crc32c(key, key.length));
}

function encodeSum(key: Buffer, sum: number): Buffer {
  const value = Buffer.allocUnsafe(8);
  value.writeUInt32BE(sum);
  value.writeUInt32BE(rowChecksum(key, value.subarray(0, 4)), 4);
  return value;
}

function decodeSum(key: Buffer, value: Buffer): number | undefined {
  if (value.length !== 8) return undefined;
  const sum = value.readUInt32BE();
  return value.equals(encodeSum(key, sum)) ? sum : undefined;
}
