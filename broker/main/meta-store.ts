/**
 * Opens the `meta` store, which holds the metadata of the logs and the Raft state, and deals with
 * rows that fail their checksum. Everything that writes to the store must open it here.
 */
import { emptyHardState } from '../../controller/raft/store.ts';
import { encodeHardState, hardStateKey, quorumTables } from '../../controller/raft/store-rows.ts';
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
import { LogChanges, logTables, unknownJournalFloor } from '../storage/log-store.ts';

/**
 * The Raft log and snapshot need no further checksums. An entry repeats its key under its own
 * checksum, and the rows of `quorum` say which entries and which snapshot there must be.
 */
const checkedTables = [...logTables, 'quorum'];

const voteRow = 'quorum/vote';
/** Without these a controller could vote twice, and the flush journal could not be redone. */
const vitalRows = [voteRow, 'log-node/journal-floor', 'log-node/journal-files'];

export async function openMetaStore(
  keyValue: KeyValueOpener,
  dataPath: string,
  logger: Logger = silentLogger,
): Promise<ChecksummedStore> {
  const store = await openUnrepaired(keyValue, dataPath);
  const path = `${dataPath}/meta/data.mdb`;
  try {
    const [vital] = vitalRows.filter((name) => store.damaged.map(nameOf).includes(name));
    if (vital !== undefined) throw vitalRowError(dataPath, vital);
    for (const { table, prefix } of store.damaged) {
      const message = 'Rows of the metadata store fail their checksum, and will be rebuilt.';
      logger.warn('metadata-rows-damaged', message, { path, table, key: prefix.toString('hex') });
    }
    if (store.damaged.length > 0)
      await store.commit(store.damaged.flatMap((group) => planRepair(store, group)));
    return store;
  } catch (caught) {
    await store.close();
    throw caught;
  }
}

/** A store that reads as if its damaged rows had been rebuilt. Its first commit rebuilds them. */
export interface RecoverableStore extends KeyValueStore {
  /** The damaged rows that keep the node from starting. */
  readonly vitalRows: readonly string[];
  /** The first commit must then leave the quorum of the lost vote, or the node could vote twice. */
  readonly hasLostVote: boolean;
}

/** Opens the store of a stopped node for `cluster recover`. `cleanFloor` is that of its clean shutdown, if any. */
export async function openForRecovery(
  keyValue: KeyValueOpener,
  dataPath: string,
  cleanFloor: number | undefined,
): Promise<RecoverableStore> {
  const store = await openUnrepaired(keyValue, dataPath);
  const lost = store.damaged.map(nameOf).filter((name) => vitalRows.includes(name));
  const repairs = store.damaged.flatMap((group) => planRepair(store, group));
  if (lost.includes(voteRow))
    repairs.push({ table: 'quorum', key: hardStateKey, value: encodeHardState(emptyHardState) });
  if (lost.includes('log-node/journal-floor'))
    repairs.push(...new LogChanges().journalFloor(cleanFloor ?? unknownJournalFloor).list);
  return {
    vitalRows: lost,
    hasLostVote: lost.includes(voteRow),
    get(table, key) {
      const repair = repairs.findLast(
        (row) => row.table === table && Buffer.compare(row.key, key) === 0,
      );
      if (repair === undefined || !('value' in repair)) return store.get(table, key);
      return repair.value && Buffer.from(repair.value);
    },
    range: (table, range) => store.range(table, range),
    commit: (changes) => store.commit([...repairs.splice(0), ...changes]),
    close: () => store.close(),
  };
}

async function openUnrepaired(
  keyValue: KeyValueOpener,
  dataPath: string,
): Promise<ChecksummedStore> {
  const tables = [...logTables, ...quorumTables, checksumTable];
  const opened = await keyValue
    .open(`${dataPath}/meta`, { durability: 'synced', tables })
    .catch((caught: unknown) => {
      const isCorrupt = HighwaterError.from(caught).code === 'CORRUPT_LOG';
      throw isCorrupt
        ? damagedFile(`${dataPath}/meta/data.mdb`, 'is truncated or corrupt')
        : caught;
    });
  try {
    return new ChecksummedStore(opened, checkedTables);
  } catch (caught) {
    await opened.close();
    throw caught;
  }
}

function vitalRowError(dataPath: string, name: string): HighwaterError {
  const command = `"highwater cluster recover --data ${dataPath}"`;
  const fix =
    name === voteRow
      ? `Keep a copy of the data directory. If this node is the only controller, run ${command}. Otherwise start it with an empty directory`
      : `Keep a copy of the data directory, and run ${command}`;
  return damagedFile(`${dataPath}/meta/data.mdb`, `has a damaged row ${name}`, fix);
}

function nameOf({ table, prefix }: RowGroup): string {
  return `${table}/${prefix.toString('latin1')}`;
}

/** Returns the changes that delete damaged rows or mark them as damaged. */
function planRepair(store: KeyValueStore, group: RowGroup): KeyValueChange[] {
  const { table, prefix } = group;
  const remove = (from: string): KeyValueChange[] =>
    rowsOf(store, { table: from, prefix }).map((key) => ({ table: from, key, value: undefined }));
  // Recovery checks a snapshot against its chunks, and would take a missing row for no snapshot.
  if (nameOf(group) === 'quorum/snapshot') return [];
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
