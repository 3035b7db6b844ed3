/**
 * All logs of one data directory. Opening it recovers the logs that were being written when the last
 * process ended; the others are not touched until somebody uses them.
 *
 * A log is removed by `delete` alone, which carries out a committed delete record. A folder that neither
 * a log nor a deletion knows is a stray: it is reported at each start, and never touched (rule B3.17).
 */
import { HighwaterError } from '../../proto/model/errors.ts';
import { invariant } from '../../proto/model/invariant.ts';
import { type BrokerEpoch, type Offset, offset } from '../../proto/model/offset.ts';
import { inSlices } from '../../proto/runtime/time-slicing.ts';
import type { TokenBucket } from '../../proto/runtime/token-bucket.ts';
import { BackgroundWork } from './background-work.ts';
import { BusyLogs, closeAll } from './busy-logs.ts';
import {
  type CompactionReport,
  type CompactionRequest,
  compactLog,
  mayCompact,
} from './cleaner/log-compactor.ts';
import type { DiskSpace } from './disk-space.ts';
import type { LogLimits } from './log-config.ts';
import type { LogContext } from './log-context.ts';
import { type LogKey, logName } from './log-key.ts';
import { LogLifecycle } from './log-lifecycle.ts';
import { mayLackRecords, newLogMetadata } from './log-record.ts';
import type { RecoveryReport } from './log-recovery.ts';
import { removeLogs } from './log-removal.ts';
import { mayExpire } from './log-retention.ts';
import { journalFloor, type LogDirectoryOptions, startStorage } from './log-start.ts';
import { LogState } from './log-state.ts';
import { LogChanges } from './log-store.ts';
import { PartitionLog } from './partition-log.ts';
import { mayScrub, type ScrubReport, scrubLog } from './scrub/log-scrubber.ts';
import { setFolderAside } from './set-folder-aside.ts';

interface OpenLog {
  readonly life: LogLifecycle;
  readonly log: PartitionLog;
}

export class LogDirectory {
  /** What the start found out about each log that had to be recovered. */
  readonly recovered: readonly RecoveryReport[];
  /** Folders that look like logs and that no record knows. */
  readonly strays: readonly string[];
  readonly #options: LogDirectoryOptions;
  readonly #context: LogContext;
  readonly #logs = new Map<string, OpenLog>();
  /** Logs that are being removed or set aside: their records may still be there. */
  readonly #leaving = new Set<string>();
  readonly #busy: BusyLogs;
  readonly #background = new BackgroundWork();
  #isClosed = false;

  private constructor(
    options: LogDirectoryOptions,
    context: LogContext,
    found: { readonly recovered: readonly RecoveryReport[]; readonly strays: readonly string[] },
  ) {
    this.#options = options;
    this.#context = context;
    this.#busy = new BusyLogs(context);
    this.recovered = found.recovered;
    this.strays = found.strays;
  }

  /** Recovers what needs it; afterwards every log can be used. */
  static async open(options: LogDirectoryOptions): Promise<LogDirectory> {
    const start = await startStorage(options);
    return new LogDirectory(options, start.context, start);
  }

  /** The disk has not answered for too long: the node is to be fenced until it does (rule B5.9). */
  get isStalled(): boolean {
    return this.#context.watchdog.isStalled;
  }

  /** Resolves when no log waits to be opened that waits now. */
  whenLoadQueueDrained(): Promise<void> {
    return this.#context.loads.run(() => Promise.resolve());
  }

  /** All logs, in order of topic id and partition. */
  keys(): Iterable<LogKey> {
    return this.#context.store.keys();
  }

  /** The log; undefined if there is none of that key. Nothing is read but its record. */
  get(key: LogKey): PartitionLog | undefined {
    invariant(!this.#isClosed, 'a closed directory is not used');
    return this.#open(key)?.log;
  }

  /** Makes logs that begin at offset 0, or at `start`; durable when it resolves. */
  async create(keys: readonly LogKey[], start: Offset = offset(0)): Promise<PartitionLog[]> {
    for (const key of keys) {
      if (this.#leaving.has(logName(key)) || this.#context.store.metadata(key) !== undefined) {
        throw new HighwaterError('TOPIC_EXISTS', `There is a log ${logName(key)} already.`);
      }
      await this.#keepStray(key);
    }
    const changes = new LogChanges();
    const journalFence = this.#context.journal.nextSequence;
    const states = keys.map((key) => {
      const record = newLogMetadata(start, this.#options.configOf(key).flush, journalFence);
      changes.metadata(key, record);
      return { key, state: new LogState(record) };
    });
    await this.#context.store.commit(changes);
    return states.map(({ key, state }) => this.#remember(key, state).log);
  }

  /** Carries out committed delete records: records and files go, of a large topic in one commit. */
  async delete(keys: readonly LogKey[]): Promise<void> {
    for (const key of keys) this.#leaving.add(logName(key));
    await this.#forget(keys);
    await removeLogs(this.#context, keys);
    await this.#left(keys);
  }

  /**
   * Sets a log aside that should not be here. Nothing of it is removed; resolves to its new path, or to
   * undefined where the directory was closed first: then the log stays for the next start.
   */
  async quarantine(key: LogKey): Promise<string | undefined> {
    if (this.#isClosed) return undefined;
    // Not in what a close waits for first: on a full disk only the close of the log ends this.
    await this.#logs.get(logName(key))?.life.checkpoint('idle');
    return this.#background.run(undefined, async () => {
      this.#leaving.add(logName(key));
      await this.#forget([key]);
      const path = await setFolderAside(this.#context, this.#options.directory.path, key);
      await this.#context.store.commit(new LogChanges().remove(key));
      await this.#left([key]);
      return path;
    });
  }

  /** A log that is made in the place of a stray would remove what it does not know of its files. */
  async #keepStray(key: LogKey): Promise<void> {
    const log = logName(key);
    const { fs, logger } = this.#context;
    if (!this.strays.includes(log) || (await fs.stat(this.#folderOf(key))) === undefined) return;
    const path = await setFolderAside(this.#context, this.#options.directory.path, key);
    const message = 'A folder that no record knows was set aside: a log is made at its place.';
    logger.warn('log-set-aside', message, { log, path });
  }

  /** The stamp that the controllers last gave this storage; undefined if none was stored. */
  get storageStamp(): Buffer | undefined {
    return this.#context.store.nodeValue('stamp');
  }

  /** Durable when it resolves. A failure is fatal: the store takes nothing after it (rule B5.2). */
  async renewStorageStamp(stamp: Buffer): Promise<void> {
    const committed = this.#context.store.commit(new LogChanges().nodeValue('stamp', stamp));
    committed.catch((error: unknown) => this.#context.onFatal(error));
    await committed;
  }

  /** Whether retention may have something to do: so an idle log is not opened for it. */
  mayExpire(key: LogKey): boolean {
    const { store, expiryTime } = this.#context;
    const open = this.#logs.get(logName(key));
    const record = open?.life.retentionHint ?? store.metadata(key);
    if (record === undefined || record === 'damaged') return false;
    return mayExpire(open?.life.config ?? this.#options.configOf(key), record, expiryTime());
  }

  /** Bounds, and how fast and how often work in the background goes on. */
  get limits(): LogLimits {
    return this.#context.limits;
  }

  /** Room on the disk, and whether appends are refused for want of it. */
  get space(): Pick<DiskSpace, 'freeBytes' | 'isOutOfSpace' | 'isFullDespiteFreeBytes'> {
    return this.#context.space;
  }

  /**
   * Logs that lack what they once had, and nothing has refilled them: recovery or a scrub found it, or it was
   * in the page cache alone, and that is lost.
   */
  damagedLogs(hasLostPageCache = false): LogKey[] {
    const { store } = this.#context;
    return [...store.keys()].filter((key) => mayLackRecords(store.metadata(key), hasLostPageCache));
  }

  /** Reads what is flushed of a log again, or of one segment; undefined if there is no such log. */
  async scrub(key: LogKey, throttle: TokenBucket, path?: string): Promise<ScrubReport | undefined> {
    const life = this.#lifeOf(key);
    if (life === undefined) return undefined;
    return this.#background.run(throttle, () => scrubLog(life, throttle, path));
  }

  /** Whether there is anything to read again; cheap, since it is asked of every log. */
  mayScrub(key: LogKey): boolean {
    const life = this.#lifeOf(key);
    return life !== undefined && mayScrub(life);
  }

  /** Compacts a log if that is due; undefined where nothing can be. One log at a time. */
  async compact(key: LogKey, request: CompactionRequest): Promise<CompactionReport | undefined> {
    const life = this.#compactable(key, request.mayDropTombstones);
    if (life === undefined) return undefined;
    return this.#background.run(request.throttle, () => compactLog(life, request));
  }

  /** Whether a pass over the log may find anything to do; cheap, since it is asked of every log. */
  mayCompact(key: LogKey, mayDropTombstones: boolean): boolean {
    return this.#compactable(key, mayDropTombstones) !== undefined;
  }

  /** Brings all records up to their files; what is quiet becomes idle. */
  checkpoint(): Promise<void> {
    return this.#busy.checkpoint();
  }

  /**
   * Flushes and records everything, closes the files and the indexes, which only that makes durable, and marks
   * the stop as clean. After a storage error there is no mark, so that the next start recovers (rule B3.15).
   */
  async close(stop: { readonly brokerEpoch: BrokerEpoch | undefined }): Promise<void> {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#busy.stop();
    const { store, handles, journal, backgroundFlusher: flushBehind } = this.#context;
    flushBehind.stop();
    await this.#background.close();
    await closeAll(Array.from(this.#logs.values(), ({ life }) => life));
    await journal.close();
    await Promise.all([handles.close(), this.#options.index.close()]);
    if (this.#context.fatalError() !== undefined) return;
    await store.commit(journalFloor(journal.nextSequence));
    this.#context.watchdog.close();
    await this.#options.directory.markCleanShutdown(stop);
  }

  #folderOf(key: LogKey): string {
    return `${this.#context.logsPath}/${logName(key)}`;
  }

  #compactable(key: LogKey, mayDropTombstones: boolean): LogLifecycle | undefined {
    const life = this.#lifeOf(key);
    return life !== undefined && mayCompact(life, mayDropTombstones) ? life : undefined;
  }

  #lifeOf(key: LogKey): LogLifecycle | undefined {
    return this.#isClosed ? undefined : this.#open(key)?.life;
  }

  #open(key: LogKey): OpenLog | undefined {
    const name = logName(key);
    if (this.#leaving.has(name)) return undefined;
    const open = this.#logs.get(name);
    if (open !== undefined) return open;
    const record = this.#context.store.metadata(key);
    if (record === undefined || record === 'damaged') return undefined;
    const used = this.#remember(key, new LogState(record));
    if (record.reliedOnPageCache) used.life.changed(); // Recorded anew, it says so no more.
    return used;
  }

  #remember(key: LogKey, state: LogState): OpenLog {
    const config = this.#options.configOf(key);
    const identity = { key, folder: this.#folderOf(key) };
    const life = new LogLifecycle(this.#context, identity, { state, config }, (busy) =>
      this.#busy.add(busy),
    );
    const open = { life, log: new PartitionLog(this.#context, life) };
    this.#logs.set(logName(key), open);
    return open;
  }

  async #forget(keys: readonly LogKey[]): Promise<void> {
    // Each closes its files: thousands in one turn would cost the node its lease.
    for await (const key of inSlices(keys, this.#context.clock)) {
      const open = this.#logs.get(logName(key));
      this.#logs.delete(logName(key));
      if (open === undefined) continue;
      this.#busy.delete(open.life);
      await open.life.abandon();
    }
  }

  /** Nothing is left of the logs at their place. Others may be made there, and must meet no open file. */
  async #left(keys: readonly LogKey[]): Promise<void> {
    await this.#context.handles.invalidateFolders(new Set(keys.map((key) => this.#folderOf(key))));
    for (const key of keys) this.#leaving.delete(logName(key));
  }
}
