/**
 * Opens the data directory of a stopped node for inspection. The directory is locked, and nothing
 * is modified except that a corrupt index store is replaced. After an unclean shutdown, the flush
 * journal is redone in memory, so the files appear as the next startup will see them.
 */

import { HighwaterError } from '../../../proto/model/errors.ts';
import type { TopicIdPartition } from '../../../proto/model/ids.ts';
import type { Clock } from '../../../proto/runtime/clock.ts';
import type { KeyValueOpener, KeyValueStore } from '../../../proto/runtime/key-value.ts';
import { ChecksummedStore, checksumTable, type RowGroup } from '../checksummed-store.ts';
import {
  checkDirectoryFormat,
  type DirectoryIdentity,
  readIdentity,
  readShutdownMarker,
} from '../data-directory.ts';
import type { FileSystem } from '../disk/file-system.ts';
import { IoWatchdog } from '../flush/io-watchdog.ts';
import { logName, parseLogName } from '../log-key.ts';
import { LogStore, logTables } from '../log-store.ts';
import { type RedoResult, redoDirectoryJournal } from '../recovery/journal-redo.ts';
import { HandlePool } from '../segment/handle-pool.ts';
import { IndexStore, openIndexStore } from '../segment/index-store.ts';
import { OverlayFileSystem } from './overlay-file-system.ts';

export interface ToolPorts {
  readonly fs: FileSystem;
  readonly stores: KeyValueOpener;
  readonly clock: Clock;
}

export interface OfflineDirectory {
  readonly fs: FileSystem;
  readonly path: string;
  readonly identity: DirectoryIdentity | undefined;
  readonly handles: HandlePool;
  readonly store: LogStore;
  /** The rows of the logs' tables that fail their checksum. */
  damagedRows(): readonly RowGroup[];
  readonly indexes: IndexStore;
  /** The result of redoing the journal. Undefined after a clean shutdown. */
  readonly redo: RedoResult | undefined;
}

const maxIdleHandles = 16;

/** Keeps the directory open while `inspect` runs. Throws if a running node holds its lock. */
export async function withOfflineDirectory<Result>(
  ports: ToolPorts,
  path: string,
  inspect: (directory: OfflineDirectory) => Promise<Result>,
): Promise<Result> {
  const { fs } = ports;
  await checkDirectoryFormat(fs, path);
  if ((await fs.stat(`${path}/logs`)) === undefined) {
    throw new HighwaterError('INVALID_CONFIG', `${path} is not the data directory of a broker.`);
  }
  const lock = await fs.lock(`${path}/lock`);
  if (lock === undefined) {
    throw new HighwaterError('INVALID_CONFIG', `A node is using ${path}; stop it first.`);
  }
  await using _lock = onScopeExit(() => lock.release());
  const identity = await readIdentity(fs, path);
  const cleanShutdown = await readShutdownMarker(fs, path);
  const meta = await ports.stores.open(`${path}/meta`, {
    durability: 'synced',
    tables: [...logTables, checksumTable],
  });
  await using _meta = onScopeExit(() => meta.close());
  const index = await openIndexStore(ports.stores, `${path}/index`);
  await using _index = onScopeExit(() => index.close());
  const files = new OverlayFileSystem(fs);
  const handles = new HandlePool(files, maxIdleHandles);
  const options = { clock: ports.clock, stalledMs: 60_000, onStalled() {}, onDead() {} };
  const watchdog = new IoWatchdog(options);
  try {
    const store = new LogStore(meta, watchdog);
    const indexes = new IndexStore(index, options.clock, () => undefined);
    const redo =
      cleanShutdown === undefined
        ? await redoDirectoryJournal(path, store, { fs: files, handles })
        : undefined;
    const damagedRows = () => new ChecksummedStore(meta, logTables).damaged;
    return await inspect({ fs: files, path, identity, handles, store, damagedRows, indexes, redo });
  } finally {
    watchdog.close();
    await handles.close();
  }
}

function onScopeExit(release: () => Promise<void>): AsyncDisposable {
  return { [Symbol.asyncDispose]: release };
}

/** Lists the log folders that have no metadata, except those of logs awaiting removal. */
export async function strayLogs({
  fs,
  path,
  store,
}: OfflineDirectory): Promise<TopicIdPartition[]> {
  const pendingRemovals = new Set(store.pendingRemovals().map(logName));
  const names = await fs.list(`${path}/logs`);
  return names.flatMap((name) => {
    const key = parseLogName(name);
    const isStray =
      key !== undefined && store.metadata(key) === undefined && !pendingRemovals.has(name);
    return isStray ? [key] : [];
  });
}

const missingStore: KeyValueStore = {
  get: () => undefined,
  range: () => [],
  commit: () =>
    Promise.reject(
      new HighwaterError(
        'STORAGE_ERROR',
        'cannot write log metadata: the data directory has no metadata store',
      ),
    ),
  close: () => Promise.resolve(),
};

/**
 * Wraps an opener so that a missing store reads as empty. Opening it normally would create it, and
 * get in the way of restoring a backup.
 */
export function existingStores(
  stores: KeyValueOpener,
  exists: (directory: string) => Promise<boolean>,
): KeyValueOpener {
  return {
    open: async (directory, options) =>
      (await exists(directory)) ? stores.open(directory, options) : missingStore,
    wipe: (directory) => stores.wipe(directory),
  };
}
