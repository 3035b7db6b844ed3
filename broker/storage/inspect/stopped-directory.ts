/**
 * The data directory of a node that is not running, opened to be looked at. It is locked meanwhile, and
 * nothing in it is changed but indexes that are damaged: not even the mark of a clean stop. After any other
 * stop its files are shown as the next start will find them, with what the flush journal has of them.
 */
import { HighwaterError } from '../../../proto/model/errors.ts';
import type { Clock } from '../../../proto/runtime/clock.ts';
import type { FileSystem } from '../../../proto/runtime/file-system.ts';
import type { KeyValueOpener } from '../../../proto/runtime/key-value.ts';
import { readCheckedFile } from '../checked-file.ts';
import { everyRule } from '../core/rules.ts';
import { type DirectoryIdentity, readIdentity } from '../data-directory.ts';
import { HandlePool } from '../handle-pool.ts';
import { IndexStore, openIndexStore } from '../index-store.ts';
import { IoWatchdog } from '../io-watch.ts';
import type { RedoResult } from '../journal-redo.ts';
import { type LogKey, logName, parseLogName } from '../log-key.ts';
import { redoByStore } from '../log-start.ts';
import { LogStore, logTables } from '../log-store.ts';
import { OverlayFileSystem } from './redone-files.ts';

/** What the tools need of the machine. */
export interface ToolPorts {
  readonly fs: FileSystem;
  readonly stores: KeyValueOpener;
  readonly clock: Clock;
}

/** Everything a tool reads. */
export interface OfflineDirectory {
  readonly fs: FileSystem;
  readonly path: string;
  readonly identity: DirectoryIdentity | undefined;
  readonly handles: HandlePool;
  readonly store: LogStore;
  readonly indexes: IndexStore;
  /** What the flush journal held; undefined after a clean stop, which leaves nothing in it. */
  readonly redo: RedoResult | undefined;
}

const filesOpenMax = 16;

/** Opens the directory for the time of some work. A running node's is refused. */
export async function withOfflineDirectory<Result>(
  ports: ToolPorts,
  path: string,
  work: (directory: OfflineDirectory) => Promise<Result>,
): Promise<Result> {
  const { fs } = ports;
  if ((await fs.stat(`${path}/logs`)) === undefined) {
    throw new HighwaterError('INVALID_CONFIG', `${path} is not the data directory of a broker.`);
  }
  const lock = await fs.lock(`${path}/lock`);
  if (lock === undefined) {
    throw new HighwaterError('INVALID_CONFIG', `A node is using ${path}; stop it first.`);
  }
  const identity = await readIdentity(fs, path);
  const mark = await readCheckedFile(fs, `${path}/clean-stop`);
  const options = { clock: ports.clock, stalledMs: 60_000, onStalled() {}, onDead() {} };
  const watch = new IoWatchdog(options);
  const meta = await ports.stores.open(`${path}/meta`, { durability: 'synced', tables: logTables });
  const index = await openIndexStore(ports.stores, `${path}/index`);
  const files = new OverlayFileSystem(fs);
  const handles = new HandlePool(files, filesOpenMax);
  const store = new LogStore(meta, watch);
  const indexes = new IndexStore(index, options.clock, () => undefined);
  try {
    const redo =
      mark === undefined
        ? await redoByStore({ fs: files, path, handles, store, rules: everyRule })
        : undefined;
    return await work({ fs: files, path, identity, handles, store, indexes, redo });
  } finally {
    watch.close();
    await handles.close();
    await index.close();
    await meta.close();
    await lock.release();
  }
}

/** Folders that look like logs and that no record knows. Those of deleted logs are not meant: they go. */
export async function strayLogs({ fs, path, store }: OfflineDirectory): Promise<LogKey[]> {
  const toGo = new Set(store.pendingRemovals().map(logName));
  const names = await fs.list(`${path}/logs`);
  return names.flatMap((name) => {
    const key = parseLogName(name);
    const isStray = key !== undefined && store.metadata(key) === undefined && !toGo.has(name);
    return isStray ? [key] : [];
  });
}
