/** Finds what a damaged Raft store still has intact beyond the damage, for `core/repair.ts`. */
import { logIndex } from '../../proto/model/offset.ts';
import { crc32c } from '../../proto/records/crc32c.ts';
import type { KeyValueStore } from '../../proto/runtime/key-value.ts';
import type { LogEntry, LogFragment, LogPosition } from './core/log.ts';
import type { Salvaged, SalvagedSnapshot } from './core/state.ts';
import {
  chunkBytes,
  chunkKey,
  damagedSnapshotKey,
  decodeEntry,
  decodeSnapshotRow,
  entryKey,
  type StoredEntry,
  snapshotKey,
} from './store-rows.ts';

/** `end` is the last index of the intact prefix. Rows count whether or not they are quarantined yet. */
export function loadSalvaged(
  store: KeyValueStore,
  end: number,
  isSnapshotNewlyDamaged: boolean,
): Salvaged {
  const rows = new Map<number, StoredEntry>();
  for (const table of ['quorum-damaged', 'quorum-log'])
    for (const { value } of store.range(table, { from: entryKey(end + 1) })) {
      const row = decodeEntry(value);
      if (row !== undefined) rows.set(row.entry.index, row);
    }
  const sorted = [...rows.values()].sort((a, b) => a.entry.index - b.entry.index);
  const snapshot = loadChunks(store, isSnapshotNewlyDamaged ? snapshotKey : damagedSnapshotKey);
  const configured = sorted.flatMap(({ entry: { body } }) =>
    body.kind === 'config' ? body.voters : [],
  );
  const voters = [...(snapshot?.head.voters ?? []), ...configured];
  return { fragments: joinRows(sorted), snapshot, voters };
}

function joinRows(rows: readonly StoredEntry[]): LogFragment[] {
  const fragments: { previous: LogPosition; entries: LogEntry[] }[] = [];
  for (const { entry, previousTerm } of rows) {
    // If the term before it is unknown, an entry can only follow one from the same leader.
    const previous = { index: logIndex(entry.index - 1), term: previousTerm ?? entry.term };
    const open = fragments.at(-1)?.entries;
    const last = open?.at(-1);
    if (last?.index === previous.index && last.term === previous.term) open?.push(entry);
    else fragments.push({ previous, entries: [entry] });
  }
  return fragments;
}

function loadChunks(store: KeyValueStore, key: Buffer): SalvagedSnapshot | undefined {
  const value = store.get('quorum', key);
  const row = value && decodeSnapshotRow(value);
  if (row === undefined) return undefined;
  const chunks = row.chunkChecksums.flatMap((checksum, chunk) => {
    const data = store.get('quorum-snapshot', chunkKey(row.head.index, chunk));
    return data !== undefined && crc32c(data) === checksum
      ? { offset: chunk * chunkBytes, data }
      : [];
  });
  return { head: row.head, chunks };
}
