/**
 * Manages all logs of one data directory, like Kafka's LogManager.
 *
 * Only `delete`, which applies a committed deletion, ever removes a log (rule quarantine-unknown-data).
 */
import { HighwaterError } from '../../proto/model/errors.ts';
import type { TopicIdPartition } from '../../proto/model/ids.ts';
import { invariant } from '../../proto/model/invariant.ts';
import { type Offset, offset } from '../../proto/model/offset.ts';
import { forEachConcurrent } from '../../proto/runtime/concurrency.ts';
import { schedulerOf } from '../../proto/runtime/scheduler.ts';
import type { TokenBucket } from '../../proto/runtime/token-bucket.ts';
import {
  type CompactionReport,
  type CompactionRequest,
  LogCompactor,
} from './cleaner/log-compactor.ts';
import { LogScrubber, type ScrubReport, type ScrubScope } from './cleaner/log-scrubber.ts';
import type { OffsetSpan } from './core/damaged-ranges.ts';
import { mayExpire } from './core/log-policies.ts';
import type { CleanShutdown } from './data-directory.ts';
import type { DiskSpace } from './disk-space.ts';
import { type FlushLatency } from './flush/flush-latency.ts';
import { Checkpointer, maxConcurrentCheckpoints } from './log/checkpointer.ts';
import { listQuarantine, quarantineFolder, removeLogs } from './log/log-removal.ts';
import { LogRepair } from './log/log-repair.ts';
import { PartitionLog } from './log/partition-log.ts';
import type { LogLimits } from './log-config.ts';
import { type LogContext, logFolderPath, type StorageOptions } from './log-context.ts';
import { logName } from './log-key.ts';
import { type LogMetadata, mayLackRecords, newLogMetadata } from './log-metadata.ts';
import { LogChanges, type ScrubPosition } from './log-store.ts';
import type { RecoveryReport } from './recovery/log-recovery.ts';
import { type StartedStorage, startStorage } from './recovery/startup.ts';

export class LogDirectory {
  /** One report per log that was recovered at startup. */
  readonly recovered: readonly RecoveryReport[];
  /** Where an interrupted scrub of all logs continues. */
  scrubPosition: ScrubPosition | undefined;
  readonly #options: StorageOptions;
  readonly #context: LogContext;
  readonly #logs = new Map<string, PartitionLog>();
  /** Names of the logs being deleted or quarantined, whose metadata may still exist. */
  readonly #removing = new Set<string>();
  readonly #checkpointer: Checkpointer;
  readonly #compactor: LogCompactor;
  readonly #scrubber: LogScrubber;
  /** Tasks that `close` waits for, each with the throttle that stops it early. */
  readonly #backgroundTasks = new Map<Promise<unknown>, TokenBucket | undefined>();
  #quarantined: number;
  #isClosed = false;

  private constructor(
    options: StorageOptions,
    { context, recovered, quarantined }: StartedStorage,
  ) {
    this.#options = options;
    this.#context = context;
    this.#checkpointer = new Checkpointer(context);
    this.#compactor = new LogCompactor(context);
    this.#scrubber = new LogScrubber(context);
    this.recovered = recovered;
    this.scrubPosition = context.store.scrubPosition();
    this.#quarantined = quarantined;
  }

  /** Opens the directory and runs crash recovery where needed. */
  static async open(options: StorageOptions): Promise<LogDirectory> {
    return new LogDirectory(options, await startStorage(options));
  }

  get limits(): LogLimits {
    return this.#context.limits;
  }

  get space(): Pick<
    DiskSpace,
    'freeBytes' | 'totalBytes' | 'isOutOfSpace' | 'spareBytes' | 'isFullDespiteFreeBytes'
  > {
    return this.#context.space;
  }

  get producerBytes(): number {
    return this.#context.producers.bytes;
  }

  get flushLatency(): Pick<FlushLatency, 'currentMs' | 'histogram'> {
    return this.#context.flushLatency;
  }

  /** How many reads and writes have had to wait for a file descriptor. */
  get fileWaits(): number {
    return this.#context.handles.waits;
  }

  /** Brings `flushLatency` up to date if no log has flushed lately. */
  probeDisk(): void {
    const { fs, path } = this.#options.directory;
    void this.#runInBackground(undefined, () =>
      this.#context.flushLatency.probe(fs, `${path}/flush-probe`),
    );
  }

  /** True while disk I/O hangs. The node should be fenced until it resumes (rule hung-flush-is-fatal). */
  get isStalled(): boolean {
    return this.#context.watchdog.isStalled;
  }

  /** The opaque stamp that the controllers last issued for this storage, if any. */
  get storageStamp(): Buffer | undefined {
    return this.#context.store.storageStamp();
  }

  /** Durably saves a new stamp. */
  renewStorageStamp(stamp: Buffer): Promise<void> {
    return this.#commit(new LogChanges().storageStamp(stamp));
  }

  /** Resolves once every log that is now queued for loading has started to load. */
  whenLoadQueueDrained(): Promise<void> {
    return this.#context.loads.run(() => Promise.resolve());
  }

  /** The keys of all logs, ordered by topic ID and partition. */
  keys(): Iterable<TopicIdPartition> {
    return this.#context.store.keys();
  }

  /** Returns the log if it exists. Reads only its metadata, not its files. */
  get(key: TopicIdPartition): PartitionLog | undefined {
    invariant(!this.#isClosed, 'the log directory must not be used after close');
    return this.#find(key);
  }

  /** The logs that may have lost stored records, through corruption or with the page cache. */
  damagedLogs(hasLostPageCache = false): TopicIdPartition[] {
    const { store } = this.#context;
    return [...store.keys()].filter((key) => mayLackRecords(store.metadata(key), hasLostPageCache));
  }

  /** Durably creates empty logs that begin at offset `start`. */
  async create(
    keys: readonly TopicIdPartition[],
    start: Offset = offset(0),
  ): Promise<PartitionLog[]> {
    for (const key of keys) {
      if (this.#removing.has(logName(key)) || this.#context.store.metadata(key) !== undefined) {
        throw new HighwaterError('TOPIC_EXISTS', `log ${logName(key)} already exists`);
      }
    }
    const changes = new LogChanges();
    const created = keys.map((key) => {
      const metadata = this.#newMetadata(key, start);
      changes.add(key, metadata);
      return { key, metadata };
    });
    await this.#context.store.commit(changes);
    return created.map(({ key, metadata }) => this.#register(key, metadata));
  }

  /**
   * Creates an empty, damaged log for each absent one in `assigned`, unless the store can show that it
   * has lost no log. Call it once at startup, with every replica of this broker (rule missing-log-is-lost).
   */
  async replaceLost(assigned: readonly TopicIdPartition[]): Promise<void> {
    const { store, logger } = this.#context;
    if (store.hasEveryLog) return;
    const lost = assigned.filter((key) => store.metadata(key) === undefined);
    const start = offset(0);
    const damage = { at: start, logEndBefore: start };
    const changes = new LogChanges();
    for (const key of lost) {
      const message =
        'This broker lacks a log that it may have held. Its replica is suspect until it has caught up.';
      logger.warn('log-lost', message, { log: logName(key) });
      changes.clear(key).add(key, { ...this.#newMetadata(key, start), damage });
    }
    await store.commitLostLogs(changes);
  }

  /** Deletes the logs' metadata and files. Call only for deletions the controller has committed. */
  async delete(keys: readonly TopicIdPartition[]): Promise<void> {
    for (const key of keys) this.#removing.add(logName(key));
    await this.#abandon(keys);
    await removeLogs(this.#context, keys);
    await this.#releaseKeys(keys);
  }

  /**
   * Moves a log that does not belong on this node to `quarantine/` and returns its new path. If the
   * directory closes first, the log stays in place and the result is undefined.
   */
  async quarantine(key: TopicIdPartition): Promise<string | undefined> {
    if (this.#isClosed) return undefined;
    // `close` must not wait for this step: on a full disk, only closing the log unblocks it.
    await this.#logs.get(logName(key))?.checkpoints.take('unload');
    return this.#runInBackground(undefined, async () => {
      this.#removing.add(logName(key));
      await this.#abandon([key]);
      const path = await quarantineFolder(this.#context, this.#options.directory.path, key);
      await this.#context.store.commit(new LogChanges().remove(key));
      await this.#releaseKeys([key]);
      await this.countQuarantined();
      return path;
    });
  }

  /** The number of logs in `quarantine/` when they were last counted. */
  get quarantined(): number {
    return this.#quarantined;
  }

  /** Counts them again, since an operator may have deleted some. Keeps the number if that fails. */
  async countQuarantined(): Promise<void> {
    const { fs, path } = this.#options.directory;
    const names = await listQuarantine(fs, path).catch(() => undefined);
    this.#quarantined = names?.length ?? this.#quarantined;
  }

  /** A cheap check, without loading the log, of whether retention may have work to do. */
  mayExpire(key: TopicIdPartition): boolean {
    const { store, expiryTime } = this.#context;
    const log = this.#logs.get(logName(key));
    const hint = log?.files ?? store.metadata(key);
    if (hint === undefined || hint === 'damaged') return false;
    return mayExpire(log?.metadata.config ?? this.#options.configOf(key), hint, expiryTime());
  }

  /** Checks a log for corruption. Undefined if there is no log. */
  async scrub(
    key: TopicIdPartition,
    throttle: TokenBucket,
    scope: ScrubScope = {},
  ): Promise<ScrubReport | undefined> {
    const log = this.#find(key);
    if (log === undefined) return undefined;
    return this.#runInBackground(throttle, () => this.#scrubber.scrub(log, throttle, scope));
  }

  /** Durably saves `scrubPosition`. A clean shutdown does so too. */
  saveScrubPosition(): Promise<void> {
    return this.#commit(new LogChanges().scrubPosition(this.scrubPosition));
  }

  /** The offsets that were known to be damaged when each log's were last saved. */
  damagedSpans(): { key: TopicIdPartition; spans: OffsetSpan[] }[] {
    return this.#context.store.damagedSpans();
  }

  async saveDamagedSpans(log: PartitionLog, spans: readonly OffsetSpan[]): Promise<void> {
    // The key of a log that was removed may be reused.
    if (this.#find(log.key) === log)
      await this.#commit(new LogChanges().damagedSpans(log.key, spans));
  }

  /** Runs a task on the files of a damaged log. Resolves to undefined if the log is closed. */
  repair<Result>(
    log: PartitionLog,
    task: (files: LogRepair) => Promise<Result>,
  ): Promise<Result | undefined> {
    return this.#runInBackground(undefined, async () =>
      log.isClosed ? undefined : task(await LogRepair.open(this.#context, log)),
    );
  }

  /** A cheap check of whether compaction may have work to do. */
  mayCompact(key: TopicIdPartition, mayDropTombstones: boolean): boolean {
    const log = this.#find(key);
    return log !== undefined && this.#compactor.mayCompact(log, mayDropTombstones);
  }

  /** The bytes of a log that compaction has not reached, including its active segment. */
  dirtyBytes(key: TopicIdPartition): number {
    const log = this.#isClosed ? undefined : this.#find(key);
    return log === undefined ? 0 : this.#compactor.dirtyBytes(log);
  }

  /** Runs one pass, or returns undefined if `mayCompact` is false. A log's passes must not overlap. */
  async compact(
    key: TopicIdPartition,
    request: CompactionRequest,
  ): Promise<CompactionReport | undefined> {
    const log = this.#find(key);
    if (log === undefined || !this.#compactor.mayCompact(log, request.mayDropTombstones))
      return undefined;
    return this.#runInBackground(request.throttle, () => this.#compactor.compact(log, request));
  }

  /** Runs a checkpoint round now. */
  checkpoint(): Promise<void> {
    return this.#checkpointer.checkpoint();
  }

  /**
   * Checkpoints and closes everything, then writes the clean-shutdown marker. The marker is omitted
   * after a storage error, so that the next startup runs recovery (rule clean-marker-last).
   */
  async close(shutdown: CleanShutdown): Promise<void> {
    if (this.#isClosed) return;
    this.#isClosed = true;
    const { store, handles, journal, backgroundFlusher, watchdog } = this.#context;
    this.#checkpointer.stop();
    backgroundFlusher.stop();
    for (const throttle of this.#backgroundTasks.values()) throttle?.close();
    await Promise.allSettled(this.#backgroundTasks.keys());
    await forEachConcurrent([...this.#logs.values()], maxConcurrentCheckpoints, (log) =>
      log.checkpoints.close(),
    );
    await journal.close();
    // The index store becomes durable only when it is closed.
    await Promise.all([handles.close(), this.#options.index.close()]);
    if (this.#context.fatalError() !== undefined) return;
    // Skip a sequence, so that no earlier copy of the store matches the marker.
    const floor = journal.nextSequence + 1;
    await store.commit(new LogChanges().journalFloor(floor).scrubPosition(this.scrubPosition));
    watchdog.close();
    await this.#options.directory.markCleanShutdown(shutdown, floor);
  }

  /** A failure is fatal (rule failed-flush-is-fatal). */
  async #commit(changes: LogChanges): Promise<void> {
    const committed = this.#context.store.commit(changes);
    committed.catch((error: unknown) => this.#context.onFatal(error));
    await committed;
  }

  #find(key: TopicIdPartition): PartitionLog | undefined {
    const name = logName(key);
    if (this.#isClosed || this.#removing.has(name)) return undefined;
    const known = this.#logs.get(name);
    if (known !== undefined) return known;
    const metadata = this.#context.store.metadata(key);
    if (metadata === undefined || metadata === 'damaged') return undefined;
    const log = this.#register(key, metadata);
    if (metadata.reliedOnPageCache) log.metadata.markChanged(); // The next checkpoint clears the flag.
    return log;
  }

  #newMetadata(key: TopicIdPartition, start: Offset): LogMetadata {
    const { flush } = this.#options.configOf(key);
    return newLogMetadata(start, flush, this.#context.journal.nextSequence);
  }

  #register(key: TopicIdPartition, metadata: LogMetadata): PartitionLog {
    const config = this.#options.configOf(key);
    const log: PartitionLog = new PartitionLog(this.#context, key, metadata, config, () =>
      this.#checkpointer.add(log),
    );
    this.#logs.set(logName(key), log);
    return log;
  }

  async #runInBackground<Result>(
    throttle: TokenBucket | undefined,
    task: () => Promise<Result>,
  ): Promise<Result | undefined> {
    if (this.#isClosed) return undefined;
    const running = task();
    this.#backgroundTasks.set(running, throttle);
    try {
      return await running;
    } finally {
      this.#backgroundTasks.delete(running);
    }
  }

  async #abandon(keys: readonly TopicIdPartition[]): Promise<void> {
    const lane = schedulerOf(this.#context.clock).background;
    for (const key of keys) {
      // Closing thousands of logs in one event-loop tick would cost the node its lease.
      if (lane.mustYield(100)) await lane.yield();
      const log = this.#logs.get(logName(key));
      if (log === undefined) continue;
      this.#logs.delete(logName(key));
      this.#checkpointer.delete(log);
      await log.checkpoints.abandon();
    }
  }

  /** Makes the keys of removed logs reusable. A new log must not inherit their file handles. */
  async #releaseKeys(keys: readonly TopicIdPartition[]): Promise<void> {
    const folders = new Set(keys.map((key) => logFolderPath(this.#context, key)));
    await this.#context.handles.invalidateFolders(folders);
    for (const key of keys) this.#removing.delete(logName(key));
  }
}
