/**
 * The start of a data directory's storage: the parts that all logs share are built, the journal is
 * redone, and the logs that were being written when the last process ended are recovered.
 */

import { HighwaterError } from '../../proto/model/errors.ts';
import { readInt64, writeInt64 } from '../../proto/records/int64.ts';
import type { Clock } from '../../proto/runtime/clock.ts';
import { Semaphore } from '../../proto/runtime/concurrency.ts';
import { FileSystemError } from '../../proto/runtime/file-system.ts';
import type { KeyValueStore } from '../../proto/runtime/key-value.ts';
import type { Logger } from '../../proto/runtime/logger.ts';
import type { Random } from '../../proto/runtime/random.ts';
import { batchPerTick } from '../../proto/runtime/time-slicing.ts';
import { everyRule, type LogRules } from './core/rules.ts';
import type { DataDirectory } from './data-directory.ts';
import { DiskSpace } from './disk-space.ts';
import { BackgroundFlusher } from './flush-behind.ts';
import { FlushJournal } from './flush-journal.ts';
import { FlushScheduler } from './flush-scheduler.ts';
import { HandlePool } from './handle-pool.ts';
import { IndexStore } from './index-store.ts';
import { IoWatchdog } from './io-watch.ts';
import { nothingRedone, type RedoOptions, type RedoResult, redoJournal } from './journal-redo.ts';
import { secretSequence } from './journal-sequence.ts';
import { maxConcurrentLoads } from './load-segments.ts';
import { maxConcurrentByteCounts } from './log-bytes.ts';
import { defaultLogLimits, type LogConfig, type LogLimits } from './log-config.ts';
import { type LogContext, WriteBacklog } from './log-context.ts';
import { LogFolders, syncQuarantine } from './log-folders.ts';
import { type LogKey, logName } from './log-key.ts';
import type { LogMetadata } from './log-record.ts';
import type { RecoveryReport } from './log-recovery.ts';
import { finishRemovals } from './log-removal.ts';
import { LogChanges, LogStore } from './log-store.ts';
import { logsWithoutFolder, markShortLogs } from './missing-logs.ts';
import { ReadBufferPool } from './read-buffers.ts';
import { recoverAll, tellRecovery } from './recovery-round.ts';
import { maxConcurrentIndexScans } from './segment-index.ts';
import { findStrays } from './stray-folders.ts';
import { TailCache } from './tail-cache.ts';
import { TailQuarantine } from './tail-quarantine.ts';
import { WaitingViews } from './waiting-views.ts';

/** What a log directory is built on. The stores are opened below the data directory by the caller. */
export interface LogDirectoryOptions {
  readonly directory: DataDirectory;
  readonly clock: Clock;
  readonly random: Random;
  /** The time by which records expire; the clock's if absent. */
  readonly expiryTime?: () => number;
  readonly logger: Logger;
  /** A `synced` store with the tables `logTables`. */
  readonly meta: KeyValueStore;
  /** An `unsynced` store with the tables `indexTables`; it is closed with the directory, or when that fails to open. */
  readonly index: KeyValueStore;
  readonly limits?: Partial<LogLimits>;
  /** Every rule holds, unless a test breaks one. */
  readonly rules?: LogRules;
  /** Settings of the topic that a log belongs to; asked when a log is first used. */
  configOf(key: LogKey): LogConfig;
  /** Called once: storage has failed, nothing is acknowledged any more, the node must end. */
  onFatal(error: unknown): void;
}

/** What a start results in. */
export interface StorageStart {
  readonly context: LogContext;
  readonly recovered: readonly RecoveryReport[];
  readonly strays: readonly string[];
}

/** Builds, redoes, recovers; afterwards every log can be used. */
export function startStorage(options: LogDirectoryOptions): Promise<StorageStart> {
  const fatal = new FatalLatch(options);
  return start(options, fatal).catch(async (error: unknown) => {
    await leaveAsFound(options, fatal).catch(() => undefined);
    const { path } = options.directory;
    throw error instanceof FileSystemError && error.isFull ? noRoomToStart(path, error) : error;
  });
}

/**
 * No log has taken anything: whoever stopped in order before this start still did. Behind that mark the indexes are
 * believed, and what this start changed of them is durable only once their store is closed, and has not failed.
 */
async function leaveAsFound(
  { directory, index }: LogDirectoryOptions,
  fatal: FatalLatch,
): Promise<void> {
  await index.close();
  const { cleanShutdown } = directory;
  if (cleanShutdown !== undefined && fatal.error === undefined)
    await directory.markCleanShutdown(cleanShutdown);
}

async function start(options: LogDirectoryOptions, fatal: FatalLatch): Promise<StorageStart> {
  const { fs, path, cleanShutdown } = options.directory;
  await fs.makeDirectory(`${path}/logs`);
  await fs.makeDirectory(`${path}/journal`);
  await fs.syncDirectory(path);
  await syncQuarantine(fs, path);

  const parts = prepare(options, fatal);
  if (cleanShutdown === undefined) tellRecovery(options.logger, parts.store.activeKeys().length);
  const missing = await logsWithoutFolder(options.directory, parts.store);
  const short = await markShortLogs(options.directory, parts.store, missing);
  const redo =
    cleanShutdown === undefined
      ? await redoFrom(options, parts)
      : nothingRedone(floorOf(parts.store));
  const context = await buildContext(options, parts, redo);
  await finishRemovals(context);
  const recovered = await recoverAll(context, redo, [...missing, ...short]);
  // All that the journal held is in the segments: its files are written over from here on.
  const floor = secretSequence(redo.nextSequence, options.random);
  const emptied = journalFloor(floor);
  // What is missing of them has been missed now, or was not needed: no later start is to miss it.
  if (redo.isDamaged || cleanShutdown !== undefined)
    emptied.nodeValue(fileCountName, numberBytes(0));
  await parts.store.commit(emptied);
  context.journal.beginAt(floor);
  for (const file of redo.unreadablePaths) await fs.remove(file);
  if (redo.unreadablePaths.length > 0) await fs.syncDirectory(`${path}/journal`);
  return { context, recovered, strays: await findStrays(context) };
}

const floorName = 'journal-floor';
const fileCountName = 'journal-files';

/** The commit that voids all blocks of the journal below a sequence. */
export function journalFloor(sequence: number): LogChanges {
  return new LogChanges().nodeValue(floorName, numberBytes(sequence));
}

function numberBytes(value: number): Buffer {
  const bytes = Buffer.alloc(8);
  writeInt64(bytes, value, 0);
  return bytes;
}

function readNumber(store: LogStore, name: string): number | undefined {
  const stored = store.nodeValue(name);
  return stored === undefined ? undefined : readInt64(stored, 0);
}

/** Files of the ring are made once and written over from then on. */
async function saveFileCount(store: LogStore, count: number): Promise<void> {
  if (count <= (readNumber(store, fileCountName) ?? 0)) return;
  await store.commit(new LogChanges().nodeValue(fileCountName, numberBytes(count)));
}

function floorOf(store: LogStore): number {
  return readNumber(store, floorName) ?? 1;
}

/** Redoes the journal of a directory by what its store knows of the logs. */
export function redoByStore(
  place: Pick<RedoOptions, 'fs' | 'handles' | 'rules'> & {
    readonly path: string;
    readonly store: LogStore;
  },
): Promise<RedoResult> {
  const { path, store, ...files } = place;
  const active = new Map<string, LogMetadata>();
  for (const key of store.activeKeys()) {
    const record = store.metadata(key);
    if (typeof record === 'object') active.set(logName(key), record);
  }
  return redoJournal({
    ...files,
    journalPath: `${path}/journal`,
    logsPath: `${path}/logs`,
    floor: floorOf(store),
    fileCount: readNumber(store, fileCountName) ?? 0,
    active,
  });
}

function redoFrom(options: LogDirectoryOptions, parts: StartParts): Promise<RedoResult> {
  const { fs, path } = options.directory;
  const { handles, rules, store } = parts;
  return redoByStore({ fs, path, handles, rules, store });
}

/**
 * Nothing is lost by it: the journal stays until all that it holds is in the logs, and bad bytes stay in their log
 * until there is a copy of them.
 */
function noRoomToStart(path: string, error: FileSystemError): HighwaterError {
  const message = `The disk of ${path} is full, and its logs need some room to start.`;
  return new HighwaterError('DISK_FULL', `${message} Make room and start again; nothing is lost.`, {
    cause: error,
    facts: { path },
  });
}

interface StartParts {
  readonly limits: LogLimits;
  readonly rules: LogRules;
  readonly fatal: FatalLatch;
  readonly watch: IoWatchdog;
  readonly handles: HandlePool;
  readonly store: LogStore;
}

/** Keeps the first error after which nothing is acknowledged any more, and tells it once. */
class FatalLatch {
  error: unknown;
  #resolve: () => void = () => undefined;
  readonly raised = new Promise<void>((resolve) => {
    this.#resolve = resolve;
  });
  readonly #options: LogDirectoryOptions;

  constructor(options: LogDirectoryOptions) {
    this.#options = options;
  }

  raise(error: unknown): void {
    if (this.error !== undefined) return;
    this.error = error;
    this.#resolve();
    const message = 'Storage has failed; the node acknowledges nothing any more.';
    this.#options.logger.error('storage-failed', message, { error: String(error) });
    this.#options.onFatal(error);
  }
}

function prepare(options: LogDirectoryOptions, fatal: FatalLatch): StartParts {
  const limits = { ...defaultLogLimits, ...options.limits };
  const rules = options.rules ?? everyRule;
  const watch = new IoWatchdog({
    clock: options.clock,
    stalledMs: limits.stalledMs,
    onStalled: (ms) => {
      options.logger.warn('storage-stalled', 'The disk has not answered for a while.', { ms });
    },
    onDead: (ms) => {
      if (!rules.endsOnHang) return;
      fatal.raise(new HighwaterError('STORAGE_ERROR', `The disk has not answered for ${ms} ms.`));
    },
  });
  const handles = new HandlePool(options.directory.fs, limits.maxIdleHandles);
  return { limits, rules, fatal, watch, handles, store: new LogStore(options.meta, watch) };
}

async function buildContext(
  options: LogDirectoryOptions,
  parts: StartParts,
  redo: RedoResult,
): Promise<LogContext> {
  const { directory, clock, logger } = options;
  const { fs, path } = directory;
  const { limits, rules, fatal, watch } = parts;
  const onFatal = (error: unknown): void => fatal.raise(error);
  const unstored = new WriteBacklog(limits.maxUnstoredBytes, fatal.raised);
  const { reserveBytes } = limits;
  const space = await DiskSpace.watch(fs, clock, { path, reserveBytes, unstored });
  const place = {
    fs,
    space,
    path: `${path}/journal`,
    fileBytes: limits.journalFileBytes,
    maxFiles: limits.maxJournalFiles,
    rules,
    saveFloor: (sequence: number) => parts.store.commit(journalFloor(sequence)),
    saveFileCount: (count: number) => saveFileCount(parts.store, count),
    onFatal,
  };
  const journal = new FlushJournal(place, redo.nextSequence);
  return {
    fs,
    clock,
    expiryTime: options.expiryTime ?? (() => clock.wall()),
    logger,
    limits,
    rules,
    watchdog: watch,
    handles: parts.handles,
    folders: new LogFolders(fs, `${path}/logs`),
    loads: new Semaphore(maxConcurrentLoads),
    buffers: new ReadBufferPool(limits.maxPooledReadBytes),
    byteCounts: new Semaphore(maxConcurrentByteCounts),
    store: parts.store,
    indexes: new IndexStore(options.index, options.clock, onFatal),
    indexScans: new Semaphore(maxConcurrentIndexScans),
    tails: new TailCache(limits.tailCacheBytes),
    space,
    flusher: new FlushScheduler({ clock, journal, watch, onFatal }),
    backgroundFlusher: new BackgroundFlusher(clock),
    pumpSoon: batchPerTick(clock, (writer) => writer.pump()),
    journal,
    unstored,
    views: new WaitingViews(limits.maxUnstoredBytes / 2),
    logsPath: `${path}/logs`,
    keptPath: `${path}/kept`,
    tailQuarantine:
      directory.cleanShutdown === undefined
        ? new TailQuarantine({
            fs,
            clock,
            logger,
            space,
            handles: parts.handles,
            path: `${path}/truncated`,
            maxBytes: limits.maxTruncatedBytes,
          })
        : undefined,
    onFatal,
    fatalError: () => fatal.error,
  };
}
