/** What all logs of one data directory share. Built once by the log directory. */

import type { Clock } from '../../proto/runtime/clock.ts';
import type { Semaphore } from '../../proto/runtime/concurrency.ts';
import type { FileSystem } from '../../proto/runtime/file-system.ts';
import type { Logger } from '../../proto/runtime/logger.ts';
import type { LogRules } from './core/rules.ts';
import type { DiskSpace } from './disk-space.ts';
import type { BackgroundFlusher } from './flush-behind.ts';
import type { FlushJournal } from './flush-journal.ts';
import type { FlushScheduler } from './flush-scheduler.ts';
import type { HandlePool } from './handle-pool.ts';
import type { IndexStore } from './index-store.ts';
import type { IoWatchdog } from './io-watch.ts';
import type { LogLimits } from './log-config.ts';
import type { LogFolders } from './log-folders.ts';
import type { LogStore } from './log-store.ts';
import type { ReadBufferPool } from './read-buffers.ts';
import type { TailCache } from './tail-cache.ts';
import { TailQuarantine } from './tail-quarantine.ts';
import type { WaitingViews } from './waiting-views.ts';

export interface LogContext {
  readonly fs: FileSystem;
  readonly clock: Clock;
  /** What retention and compaction take for now, in milliseconds since 1970. */
  readonly expiryTime: () => number;
  readonly logger: Logger;
  readonly limits: LogLimits;
  readonly handles: HandlePool;
  readonly folders: LogFolders;
  /** Logs whose files are being opened. */
  readonly loads: Semaphore;
  readonly buffers: ReadBufferPool;
  /** Counts of bytes between offsets: each holds a chunk of a file, and a whole topic is asked at once. */
  readonly byteCounts: Semaphore;
  readonly store: LogStore;
  readonly indexes: IndexStore;
  readonly indexScans: Semaphore;
  readonly tails: TailCache;
  readonly space: DiskSpace;
  readonly flusher: FlushScheduler;
  readonly backgroundFlusher: BackgroundFlusher;
  /** Calls a writer when the turn is over, together with all others that have something to write. */
  readonly pumpSoon: (writer: { pump(): void }) => void;
  readonly watchdog: IoWatchdog;
  readonly journal: FlushJournal;
  /** Accepted and not yet stored bytes over all logs. */
  readonly unstored: WriteBacklog;
  readonly views: WaitingViews;
  /** Folder in which each log has its own. */
  readonly logsPath: string;
  /** Folder for bytes that were cut and are kept for repair. */
  readonly keptPath: string;
  /** Present if the node started after an unclean shutdown. */
  readonly tailQuarantine: TailQuarantine | undefined;
  /** Every rule holds, unless a test breaks one. */
  readonly rules: LogRules;
  /** An error after which nothing may be acknowledged any more: the node ends (rule B5.2). */
  onFatal(error: unknown): void;
  /** The fatal error, once there was one. */
  fatalError(): unknown;
}

/** A bound in bytes that several owners draw on. */
export class WriteBacklog {
  readonly #max: number;
  #used = 0;
  /** Who waits until less than half is used. */
  readonly #waiting = new Set<{ isReady(): boolean; resolve(): void }>();
  #hasFailed = false;

  /** Once `failed` resolves no bytes are given back any more, and nobody waits for that. */
  constructor(max: number, failed: Promise<void>) {
    this.#max = max;
    void failed.then(() => {
      this.#hasFailed = true;
      this.#release();
    });
  }

  get used(): number {
    return this.#used;
  }

  get isHalfUsed(): boolean {
    return this.#used * 2 > this.#max;
  }

  hasCapacity(bytes: number): boolean {
    return this.#used + bytes <= this.#max;
  }

  /** An owner has counted the bytes for itself before: who waits may ask it. */
  add(bytes: number): void {
    this.#used += bytes;
    this.#release();
  }

  /** Resolves when at most half is used and `isReady`, which is asked whenever the use changes; or on failure. */
  whenHalfFree(isReady: () => boolean): Promise<void> {
    return new Promise((resolve) => {
      this.#waiting.add({ isReady, resolve });
      this.#release();
    });
  }

  #release(): void {
    if (this.#waiting.size === 0 || (this.isHalfUsed && !this.#hasFailed)) return;
    for (const waiter of this.#waiting) {
      if (!this.#hasFailed && !waiter.isReady()) continue;
      this.#waiting.delete(waiter);
      waiter.resolve();
    }
  }
}
