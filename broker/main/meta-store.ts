/**
 * Opens the `meta` store, which holds the metadata of the logs and the Raft state, and deals with
 * rows that fail their checksum. Everything that writes to the store must open it here.
 */
import { quorumTables } from '../../controller/raft/store-rows.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import type {
  KeyValueChange,
  KeyValueOpener,
  KeyValueStore,
} from '../../proto/runtime/key-value.ts';
import { type Logger, silentLogger } from '../../proto/runtime/logger.ts';
import { ChecksummedStore, checksumTable, type RowGroup } from '../storage/checksummed-store.ts';
import { damagedFile } from '../storage/damaged-file.ts';
import { logKeyBytes } from '../storage/log-key.ts';
import { logTables } from '../storage/log-store.ts';

/**
 * The Raft log and snapshot need no further checksums. An entry repeats its key under its own
 * checksum, and the rows of `quorum` say which entries and which snapshot there must be.
 */
const checkedTables = [...logTables, 'quorum'];

/** Without these a controller could vote twice, and the flush journal could not be redone. */
const irreplaceable = ['quorum/vote', 'log-node/journal-floor', 'log-node/journal-files'];

export async function openMetaStore(
  keyValue: KeyValueOpener,
  dataPath: string,
  logger: Logger = silentLogger,
): Promise<ChecksummedStore> {
  const path = `${dataPath}/meta/data.mdb`;
  const tables = [...logTables, ...quorumTables, checksumTable];
  const opened = await keyValue
    .open(`${dataPath}/meta`, { durability: 'synced', tables })
    .catch((caught: unknown) => {
      const isCorrupt = HighwaterError.from(caught).code === 'CORRUPT_LOG';
      throw isCorrupt ? damagedFile(path, 'is truncated or corrupt') : caught;
    });
  try {
    const store = new ChecksummedStore(opened, checkedTables);
    const repairs = store.damaged.flatMap((group) => planRepair(store, group, path));
    for (const { table, prefix } of store.damaged) {
      const message = 'Rows of the metadata store fail their checksum, and will be rebuilt.';
      logger.warn('metadata-rows-damaged', message, { path, table, key: prefix.toString('hex') });
    }
    if (store.damaged.length > 0) await store.commit(repairs);
    return store;
  } catch (caught) {
    await opened.close();
    throw caught;
  }
}

/** Returns the changes that delete damaged rows or mark them as damaged. Throws if they are irreplaceable. */
function planRepair(
  store: KeyValueStore,
  { table, prefix }: RowGroup,
  path: string,
): KeyValueChange[] {
  const name = `${table}/${prefix.toString('latin1')}`;
  const remove = (from: string): KeyValueChange[] =>
    rowsOf(store, { table: from, prefix }).map((key) => ({ table: from, key, value: undefined }));
  if (irreplaceable.includes(name)) throw damagedFile(path, `has a damaged row ${name}`);
  // Recovery checks a snapshot against its chunks, and would take a missing row for no snapshot.
  if (name === 'quorum/snapshot') return [];
  // An empty value reads as damaged metadata in `log-record`, and as a set flag in `log-active`.
  if (prefix.length === logKeyBytes && (table === 'log-record' || table === 'log-active'))
    return [...remove(table), { table, key: prefix, value: Buffer.alloc(0) }];
  // Only a replay from the start of the log finds all its aborted transactions again.
  if (table === 'log-aborted') return [...remove(table), ...remove('log-producers')];
  return remove(table);
}

function rowsOf(store: KeyValueStore, { table, prefix }: RowGroup): Buffer[] {
  if (prefix.length < logKeyBytes) return [prefix];
  const to = Buffer.concat([prefix, Buffer.alloc(logKeyBytes, 0xff)]);
  return Array.from(store.range(table, { from: prefix, to }), ({ key }) => key);
}
