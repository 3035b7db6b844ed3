/** The services, caches and limits that all logs of a data directory share. */

import { HighwaterError } from '../../proto/model/errors.ts';
import type { TopicIdPartition } from '../../proto/model/ids.ts';
import type { Clock } from '../../proto/runtime/clock.ts';
import { Semaphore } from '../../proto/runtime/concurrency.ts';
import { DiskHang } from '../../proto/runtime/disk-hang.ts';
import type { KeyValueStore } from '../../proto/runtime/key-value.ts';
import type { Logger } from '../../proto/runtime/logger.ts';
import type { Random } from '../../proto/runtime/random.ts';
import { batchPerTick, outputStages } from '../../proto/runtime/tick.ts';
import { BatchInspector, type InspectionWorker } from './compression/batch-inspector.ts';
import type { DataDirectory } from './data-directory.ts';
import type { DescriptorShortage } from './descriptor-shortage.ts';
import type { FileSystem } from './disk/file-system.ts';
import { DiskSpace } from './disk-space.ts';
import { BackgroundFlusher } from './flush/background-flusher.ts';
import { LogFolders } from './flush/directory-sync.ts';
import { FlushJournal } from './flush/flush-journal.ts';
import { FlushLatency } from './flush/flush-latency.ts';
import { FlushScheduler } from './flush/flush-scheduler.ts';
import { IoWatchdog } from './flush/io-watchdog.ts';
import { ProducerMemory } from './log/producer-memory.ts';
import { ReadBufferPool } from './log/read-buffer-pool.ts';
import { TailCache } from './log/tail-cache.ts';
import { WriteBacklog } from './log/write-backlog.ts';
import { PendingBatchMemory } from './log/write-queues.ts';
import { defaultLogLimits, type LogConfig, type LogLimits } from './log-config.ts';
import { logName } from './log-key.ts';
import { LogStore } from './log-store.ts';
import { TailQuarantine } from './recovery/tail-quarantine.ts';
import { HandlePool } from './segment/handle-pool.ts';
import { IndexStore } from './segment/index-store.ts';

/**
 * One request can load thousands of logs. Unlimited, they would occupy the file system thread pool
 * for seconds and delay the quorum's commits, and with them this node's lease renewal.
 */
export const maxConcurrentLoads = 32;
/** Each `bytesBetween` call holds a read buffer, and callers query a whole topic at once. */
export const maxConcurrentByteCounts = 8;
/** Each index rebuild holds 1 MiB and a pool thread. */
export const maxConcurrentIndexScans = 4;

export interface StorageOptions {
  readonly directory: DataDirectory;
  readonly clock: Clock;
  readonly random: Random;
  /** The current time for retention and compaction. Defaults to the wall clock. */
  readonly expiryTime?: () => number;
  readonly logger: Logger;
  /** Set if no checksums vouch for `meta`, so that its rows may be stale even after a clean shutdown. */
  readonly isMetaUnchecked?: boolean;
  /** A `synced` store with the tables `logTables`. */
  readonly meta: KeyValueStore;
  /** An `unsynced` store with the tables `indexTables`. Closed on shutdown or failed startup. */
  readonly index: KeyValueStore;
  readonly inspectionWorker?: InspectionWorker | undefined;
  readonly limits?: Partial<LogLimits>;
  /** The guard of the directory's file system, if it has one. */
  readonly shortage?: DescriptorShortage;
  /** Returns the settings of a log's topic. Called when the log is first used. */
  configOf(key: TopicIdPartition): LogConfig;
  /** Called once if storage fails. No more writes are acknowledged, and the node must stop. */
  onFatal(error: unknown): void;
}

/** The part of the context that is available before the journal has been redone. */
export interface BaseContext {
  readonly fs: FileSystem;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly limits: LogLimits;
  readonly handles: HandlePool;
  readonly store: LogStore;
  readonly watchdog: IoWatchdog;
  readonly unstored: WriteBacklog;
  /** Reports an error after which no write may be acknowledged (rule failed-flush-is-fatal). */
  readonly onFatal: (error: unknown) => void;
  /** Returns the first fatal error, or undefined. */
  readonly fatalError: () => unknown;
}

export interface LogContext extends BaseContext {
  /** The current Unix time in milliseconds, as retention and compaction see it. */
  readonly expiryTime: () => number;
  /** Holds one folder per log. */
  readonly logsPath: string;
  /** Holds copies of truncated or corrupt bytes, for manual recovery. */
  readonly keptPath: string;
  /** Present if the node started after an unclean shutdown. */
  readonly tailQuarantine: TailQuarantine | undefined;
  readonly folders: LogFolders;
  readonly space: DiskSpace;
  readonly indexes: IndexStore;
  readonly buffers: ReadBufferPool;
  readonly tails: TailCache;
  readonly producers: ProducerMemory;
  readonly pendingMemory: PendingBatchMemory;
  readonly journal: FlushJournal;
  readonly flusher: FlushScheduler;
  readonly flushLatency: FlushLatency;
  readonly backgroundFlusher: BackgroundFlusher;
  /** Calls `writer.pump()` at the end of the current event-loop tick. */
  readonly pumpSoon: (writer: { pump(): void }) => void;
  /** Opens and recompresses batches for compaction. */
  readonly inspector: BatchInspector;
  readonly loads: Semaphore;
  readonly byteCounts: Semaphore;
  readonly indexScans: Semaphore;
  /** A repair writes through a descriptor of the node's reserve, so only one does at a time. */
  readonly repairWrites: Semaphore;
}

export function createBaseContext(options: StorageOptions): BaseContext {
  const { clock, logger, shortage } = options;
  const { fs } = options.directory;
  const limits = { ...defaultLogLimits, ...options.limits };
  const unstored = new WriteBacklog(limits.maxUnstoredBytes);
  let firstError: unknown;
  const onFatal = (error: unknown): void => {
    if (firstError !== undefined) return;
    firstError = error;
    unstored.fail();
    const message = 'Storage failed. This node will not acknowledge any more writes.';
    logger.error('storage-failed', message, { error: String(error) });
    options.onFatal(error);
  };
  const watchdog = new IoWatchdog({
    clock,
    stalledMs: limits.stalledMs,
    isExcused: () => shortage?.isActive === true,
    onStalled: (ms) => {
      logger.warn('storage-stalled', 'A disk write or flush is stalled. Check the disk.', { ms });
    },
    onDead: (ms) => {
      const cause = new DiskHang(`the disk has not responded for ${Math.round(ms)} ms`);
      onFatal(new HighwaterError('STORAGE_ERROR', cause.message, { cause }));
    },
  });
  const handles = new HandlePool(fs, limits.maxIdleHandles, {
    maxOpen: limits.maxOpenFiles,
    shortage,
    watchdog,
    onFatal,
  });
  const store = new LogStore(options.meta, watchdog);
  const fatalError = (): unknown => firstError;
  return {
    fs,
    clock,
    logger,
    limits,
    handles,
    store,
    watchdog,
    unstored,
    onFatal,
    fatalError,
  };
}

export async function createLogContext(
  options: StorageOptions,
  base: BaseContext,
  nextJournalSequence: number,
): Promise<LogContext> {
  const { fs, clock, limits, store, watchdog, unstored, onFatal } = base;
  const { path, cleanShutdown } = options.directory;
  const { reserveBytes, journalFileBytes: fileBytes, maxJournalFiles: maxFiles } = limits;
  const space = await DiskSpace.watch(fs, clock, { path, reserveBytes, unstored });
  const journal = new FlushJournal(
    { fs, space, store, path: `${path}/journal`, fileBytes, maxFiles, onFatal },
    nextJournalSequence,
  );
  const latency = new FlushLatency(clock);
  return {
    ...base,
    expiryTime: options.expiryTime ?? (() => clock.wall()),
    logsPath: `${path}/logs`,
    keptPath: `${path}/kept`,
    tailQuarantine:
      cleanShutdown === undefined
        ? new TailQuarantine({
            ...base,
            space,
            path: `${path}/truncated`,
            maxBytes: limits.maxTruncatedBytes,
          })
        : undefined,
    folders: new LogFolders(fs, `${path}/logs`),
    space,
    indexes: new IndexStore(options.index, clock, onFatal),
    buffers: new ReadBufferPool(limits.maxPooledReadBytes),
    tails: new TailCache(limits.tailCacheBytes),
    producers: new ProducerMemory(base, options.random.below(2 ** 31)),
    pendingMemory: new PendingBatchMemory(limits.maxUnstoredBytes / 2),
    journal,
    flusher: new FlushScheduler({ clock, journal, watchdog, latency, onFatal }),
    flushLatency: latency,
    backgroundFlusher: new BackgroundFlusher(clock),
    pumpSoon: batchPerTick(outputStages(clock), (writer) => writer.pump()),
    inspector: new BatchInspector(clock, options.inspectionWorker),
    loads: new Semaphore(maxConcurrentLoads),
    byteCounts: new Semaphore(maxConcurrentByteCounts),
    indexScans: new Semaphore(maxConcurrentIndexScans),
    repairWrites: new Semaphore(1),
  };
}

export function logFolderPath({ logsPath }: LogContext, key: TopicIdPartition): string {
  return `${logsPath}/${logName(key)}`;
}
