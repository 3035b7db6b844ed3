/**
 * Storage startup: detects missing files, redoes the flush journal, finishes interrupted deletions,
 * and recovers the logs that were active when the last process ended. Idle logs are not opened.
 *
 * The rows of the store and the files must account for each other. Where they do not, either may be
 * the damaged one, so the files are kept and recovered (rule missing-log-is-lost).
 */
import { HighwaterError } from '../../../proto/model/errors.ts';
import type { TopicIdPartition } from '../../../proto/model/ids.ts';
import { type Offset, offset } from '../../../proto/model/offset.ts';
import { forEachConcurrent } from '../../../proto/runtime/concurrency.ts';
import { damagedFile } from '../damaged-file.ts';
import type { DataDirectory } from '../data-directory.ts';
import { type FileSystem, FileSystemError } from '../disk/file-system.ts';
import { secretSequence } from '../flush/journal-format.ts';
import { finishRemovals, listQuarantine, syncQuarantine } from '../log/log-removal.ts';
import {
  type BaseContext,
  createBaseContext,
  createLogContext,
  type LogContext,
  type StorageOptions,
} from '../log-context.ts';
import { logName, parseLogName } from '../log-key.ts';
import { hasBytes, type LogPosition, mayLackRecords } from '../log-metadata.ts';
import { LogChanges, type LogStore, unknownJournalFloor } from '../log-store.ts';
import { listSegmentFiles, segmentFileName } from '../segment/segment-files.ts';
import { type RedoResult, redoDirectoryJournal } from './journal-redo.ts';
import { type RecoveryReport, recoverLog } from './log-recovery.ts';

/** Concurrent recoveries share commits. Each holds 1 MiB, and nothing else needs the disk yet. */
const maxConcurrentRecoveries = 32;
const maxConcurrentStats = 32;

export interface StartedStorage {
  readonly context: LogContext;
  readonly recovered: readonly RecoveryReport[];
  readonly quarantined: number;
}

export async function startStorage(options: StorageOptions): Promise<StartedStorage> {
  const base = createBaseContext(options);
  try {
    return await start(options, base);
  } catch (error) {
    await restoreCleanShutdown(options, base).catch(() => undefined);
    if (!(error instanceof FileSystemError && error.isFull)) throw error;
    // The journal is kept until it is fully redone, and corrupt bytes until they have been copied.
    const { path } = options.directory;
    const message = `cannot start: the disk holding ${path} is full. Free some space and restart; no data has been lost.`;
    throw new HighwaterError('DISK_FULL', message, { cause: error, details: { path } });
  }
}

async function start(options: StorageOptions, base: BaseContext): Promise<StartedStorage> {
  const { directory, logger } = options;
  const { fs, path } = directory;
  const { store, handles } = base;
  const wasClean = directory.cleanShutdown !== undefined;
  await fs.makeDirectory(`${path}/logs`);
  await fs.makeDirectory(`${path}/journal`);
  await fs.syncDirectory(path);
  await syncQuarantine(fs, path);

  const logs = wasClean ? 0 : store.activeKeys().length;
  // With thousands of logs, the node would otherwise be silent for many seconds.
  if (logs > 0)
    logger.info('logs-recovering', 'Recovering logs after an unclean shutdown.', { logs });
  const folders = new Set(await fs.list(`${path}/logs`));
  const missing = await findLogsWithoutFolder(directory, store, folders);
  await adoptUnknownFiles(options, store, folders);
  const short = await markShortLogs(directory, store, missing);
  const redo: RedoResult = wasClean
    ? {
        // The marker of the last shutdown must not match the store once this process has used it.
        nextSequence: store.journalFloor() + 1,
        storedTo: new Map(),
        isDamaged: false,
        unreadablePaths: [],
      }
    : await redoDirectoryJournal(path, store, { fs, handles });
  // A lost floor may have been above the last block, and a later redo would skip blocks below a fence.
  const lowest = store.journalFloor() === unknownJournalFloor ? store.highestFence() : 0;
  const nextSequence = Math.max(redo.nextSequence, lowest);
  const context = await createLogContext(options, base, nextSequence);
  await finishRemovals(context);
  const recovered = await recoverLogs(context, redo, [...missing, ...short]);

  // The journal's contents are now in the segments, so its files can be reused.
  const floor = secretSequence(nextSequence, options.random);
  const changes = new LogChanges().journalFloor(floor);
  // Any missing journal file has been dealt with or was not needed. Do not report it again later.
  if (redo.isDamaged || wasClean) changes.journalFileCount(0);
  await store.commit(changes);
  context.journal.beginAt(floor);
  for (const file of redo.unreadablePaths) await fs.remove(file);
  if (redo.unreadablePaths.length > 0) await fs.syncDirectory(`${path}/journal`);
  return { context, recovered, quarantined: (await listQuarantine(fs, path)).length };
}

/**
 * A failed startup has accepted no writes, so an earlier clean shutdown still counts. Its marker
 * also vouches for the index store, which is durable only once it has closed without an error.
 */
async function restoreCleanShutdown(
  { directory, index }: StorageOptions,
  base: BaseContext,
): Promise<void> {
  await index.close();
  const { cleanShutdown } = directory;
  if (cleanShutdown !== undefined && base.fatalError() === undefined)
    await directory.markCleanShutdown(cleanShutdown, base.store.journalFloor());
}

/**
 * Finds non-empty logs whose folder is gone. An idle log is otherwise trusted without a look at its
 * files, so its replica could lead or stay in the ISR with no data (rule failed-directory-stays-offline).
 *
 * Throws if no folder is left at all, which suggests an unmounted disk rather than data loss.
 */
async function findLogsWithoutFolder(
  directory: DataDirectory,
  store: LogStore,
  folders: ReadonlySet<string>,
): Promise<TopicIdPartition[]> {
  const { fs, path } = directory;
  const missing = [...store.keys()].filter((key) => {
    const metadata = store.metadata(key);
    if (metadata === undefined || metadata === 'damaged' || !hasBytes(metadata)) return false;
    return !folders.has(logName(key));
  });
  const isNothingLeft = ![...folders].some((name) => parseLogName(name) !== undefined);
  if (missing.length === 0 || !isNothingLeft) return missing;
  // A crash in the middle of quarantining a log also leaves metadata without a folder.
  const quarantined = await listQuarantine(fs, path);
  const gone = missing.filter(
    (key) => !quarantined.some((name) => name.startsWith(`${logName(key)}-`)),
  );
  if (gone.length === 0) return missing;
  throw damagedFile(
    `${path}/logs`,
    `is empty, but ${gone.length} ${gone.length === 1 ? 'log' : 'logs'} had records there`,
    'Mount its disk, or put it back if it was moved. If the data is lost, move this data directory away and start with an empty one',
  );
}

/**
 * Makes recovery scan the files that the store does not account for. A folder without metadata becomes
 * a damaged log. An idle log with bytes past its end becomes active, since its flag may have been
 * lost, and loading it would delete them.
 */
async function adoptUnknownFiles(
  { directory, logger, isMetaUnchecked }: StorageOptions,
  store: LogStore,
  folders: ReadonlySet<string>,
): Promise<void> {
  const { fs, path } = directory;
  const mayBeStale = directory.cleanShutdown === undefined || isMetaUnchecked === true;
  const active = new Set(store.activeKeys().map(logName));
  const removed = new Set(store.pendingRemovals().map(logName));
  const changes = new LogChanges();
  await forEachConcurrent([...folders], maxConcurrentStats, async (name) => {
    const key = parseLogName(name);
    if (key === undefined) return;
    const metadata = store.metadata(key);
    const folder = `${path}/logs/${name}`;
    if (metadata === undefined && !removed.has(name)) {
      const message =
        'Found a log folder without metadata. Its records are kept, and its replica is suspect.';
      logger.warn('log-metadata-lost', message, { path: folder });
      changes.adopt(key);
    } else if (mayBeStale && typeof metadata === 'object' && !active.has(name)) {
      if (await extendsPast(fs, folder, metadata.checkpointEnd)) changes.markActive(key);
    }
  });
  if (changes.list.length > 0) await store.commit(changes);
}

async function extendsPast(fs: FileSystem, folder: string, end: LogPosition): Promise<boolean> {
  const sizeOf = async (base: Offset): Promise<number> =>
    (await fs.stat(`${folder}/${segmentFileName(base)}`))?.bytes ?? 0;
  if ((await sizeOf(end.segmentBase)) > end.position) return true;
  return end.offset > end.segmentBase && (await sizeOf(end.offset)) > 0;
}

/**
 * Marks active logs as damaged if their folder is missing or their files end below the checkpoint
 * end. This must precede the journal redo, which would restore a file's length and hide the hole.
 */
async function markShortLogs(
  { fs, path }: DataDirectory,
  store: LogStore,
  missing: readonly TopicIdPartition[],
): Promise<TopicIdPartition[]> {
  const gone = new Set(missing.map(logName));
  const short: TopicIdPartition[] = [];
  const changes = new LogChanges();
  await forEachConcurrent(store.activeKeys(), maxConcurrentStats, async (key) => {
    const metadata = store.metadata(key);
    if (typeof metadata !== 'object') return;
    const { checkpointEnd: end, logStartOffset } = metadata;
    const isGone = gone.has(logName(key));
    const file = `${path}/logs/${logName(key)}/${segmentFileName(end.segmentBase)}`;
    const bytes = isGone || end.position === 0 ? 0 : ((await fs.stat(file))?.bytes ?? 0);
    if (!isGone && bytes >= end.position) return;
    const lostFrom = isGone ? logStartOffset : Math.max(logStartOffset, end.segmentBase);
    const at = offset(Math.min(lostFrom, metadata.damage?.at ?? lostFrom));
    const damage = { at, logEndBefore: end.offset };
    // If a later segment follows, the log has lost batches in its middle, and may still have its end.
    const files = await listSegmentFiles(fs, `${path}/logs/${logName(key)}`);
    const isRepairable =
      !mayLackRecords(metadata, false) &&
      files.some((later) => later.baseOffset > end.segmentBase && later.bytes > 0);
    changes.metadata(key, {
      ...metadata,
      damage: isRepairable ? { ...damage, isRepairable } : damage,
    });
    if (!isRepairable) short.push(key);
  });
  if (changes.list.length > 0) await store.commit(changes);
  return short;
}

/** Recovers all active logs, and the idle logs that have corrupt metadata or `missing` files. */
async function recoverLogs(
  context: LogContext,
  redo: RedoResult,
  missing: readonly TopicIdPartition[],
): Promise<RecoveryReport[]> {
  const active = context.store.activeKeys();
  const names = new Set(active.map(logName));
  const bad = [...context.store.damagedKeys(), ...missing];
  const damaged = bad.filter((key) => !names.has(logName(key)));
  const gone = new Set(missing.map(logName));
  const reports: RecoveryReport[] = [];
  await forEachConcurrent([...active, ...damaged], maxConcurrentRecoveries, async (key) => {
    const metadata = context.store.metadata(key);
    if (metadata === undefined) return;
    const report = await recoverLog(context, key, {
      metadata,
      storedTo: redo.storedTo.get(logName(key)),
      isJournalDamaged: redo.isDamaged,
      hadMissingFiles: gone.has(logName(key)),
    });
    reports.push(report);
  });
  return reports;
}
