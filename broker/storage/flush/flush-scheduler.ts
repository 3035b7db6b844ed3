/**
 * Group commit for all logs of a directory. One flush round runs at a time, and everything written
 * meanwhile goes into the next. The number of fdatasync calls is therefore independent of the
 * number of batches, and they never fill the thread pool.
 *
 * A failed flush is fatal and never retried: the kernel may have dropped the dirty pages, and would
 * report success the second time (rule failed-flush-is-fatal).
 */
import { type Offset, offset } from '../../../proto/model/offset.ts';
import type { Clock } from '../../../proto/runtime/clock.ts';
import { forEachConcurrent } from '../../../proto/runtime/concurrency.ts';
import { outputStages } from '../../../proto/runtime/tick.ts';
import { type FlushShare, planFlush } from '../core/flush-plan.ts';
import type { FlushJournal, JournaledLog } from './flush-journal.ts';
import { type FlushLatency } from './flush-latency.ts';
import type { IoWatchdog } from './io-watchdog.ts';
import type { JournalEntry } from './journal-format.ts';

/** One log's entries for a journal block, and the offset up to which they store that log. */
export interface JournalShare {
  readonly entries: JournalEntry[];
  readonly upTo: Offset;
}

/** A log's writer, as the scheduler sees it. */
export interface FlushTarget extends JournaledLog {
  /** Describes what needs flushing. Undefined if there is nothing, or the log cannot flush now. */
  flushShare(): FlushShare | undefined;
  journalShare(): JournalShare;
  /** Writes the pending batches to the segment instead of waiting for the journal. */
  forceWrite(): void;
  /**
   * The log requested a round but had no share in it, and should reconsider its pending batches.
   */
  onFlushSkipped(): void;
  /**
   * Flushes the log's own files, which stores everything written before the call. Resolves to false
   * if they needed no sync.
   */
  flushInPlace(): Promise<boolean>;
  /** These two calls bracket a flush. `upTo` is the offset now stored, or undefined on failure. */
  onFlushStarted(): void;
  onFlushFinished(upTo: Offset | undefined): void;
}

export interface FlushSchedulerOptions {
  readonly clock: Clock;
  readonly journal: FlushJournal;
  readonly watchdog: IoWatchdog;
  readonly latency: FlushLatency;
  onFatal(error: unknown): void;
}

export class FlushScheduler {
  readonly #options: FlushSchedulerOptions;
  #waiting = new Set<FlushTarget>();
  #isRunning = false;
  #journalRoundsLeft = 0;
  #hasFailed = false;

  constructor(options: FlushSchedulerOptions) {
    this.#options = options;
  }

  /** True while recent rounds have touched enough logs to go through the journal. */
  get isUsingJournal(): boolean {
    return this.#journalRoundsLeft > 0;
  }

  /** Includes the target in the next round. */
  request(target: FlushTarget): void {
    this.#waiting.add(target);
    if (this.#isRunning || this.#hasFailed) return;
    this.#isRunning = true;
    // Start at the end of the event-loop tick, so that all its writes share a round.
    outputStages(this.#options.clock).soon(() => void this.#run());
  }

  async #run(): Promise<void> {
    try {
      while (this.#waiting.size > 0) await this.#round();
    } catch (error) {
      this.#hasFailed = true;
      this.#options.onFatal(error);
    } finally {
      this.#isRunning = false;
    }
  }

  async #round(): Promise<void> {
    const inPlace: FlushTarget[] = [];
    const written: FlushTarget[] = [];
    const unwritten: FlushTarget[] = [];
    const shares: FlushShare[] = [];
    for (const target of this.#waiting) {
      const share = target.flushShare();
      if (share === undefined) {
        // Under memory pressure, batches that were meant for the journal must be written instead.
        target.onFlushSkipped();
        continue;
      }
      if (share.inPlaceOnly) {
        inPlace.push(target);
        continue;
      }
      shares.push(share);
      if (share.isWritten) written.push(target);
      else unwritten.push(target);
    }
    this.#waiting = new Set();
    if (shares.length === 0) return this.#flushEach(inPlace);

    const forJournal = [...written, ...unwritten];
    const { method, journalRoundsLeft } = planFlush(shares, this.#journalRoundsLeft);
    this.#journalRoundsLeft = journalRoundsLeft;
    if (method === 'journal') {
      const round = journalRound(forJournal);
      if (this.#options.journal.hasCapacity(round.bytes, round.entries.length)) {
        const [isStored] = await Promise.all([this.#writeJournal(round), this.#flushEach(inPlace)]);
        if (isStored) return;
      }
    }
    for (const target of unwritten) target.forceWrite();
    await this.#flushEach([...inPlace, ...written]);
  }

  #flushEach(targets: readonly FlushTarget[]): Promise<void> {
    return forEachConcurrent(targets, maxConcurrentFlushes, async (target) => {
      // The log may have started an exclusive task while earlier ones were being flushed.
      if (target.flushShare() === undefined) return;
      await this.#options.latency.measure(target.flushInPlace());
    });
  }

  /** Returns false if the disk is full. Avoids a promise per log, as a round may have thousands. */
  async #writeJournal({ targets, entries, ends }: JournalRound): Promise<boolean> {
    for (const target of targets) target.onFlushStarted();
    let isStored: boolean;
    try {
      const { journal, watchdog, latency } = this.#options;
      // Watch this write, not the round: thousands of in-place flushes are slow even on a healthy
      // disk.
      isStored = await watchdog.watch(latency.measure(journal.write(entries, targets)));
    } catch (error) {
      for (const target of targets) target.onFlushFinished(undefined);
      throw error;
    }
    for (const [index, upTo] of ends.entries())
      targets[index]?.onFlushFinished(isStored ? upTo : nothingStored);
    return isStored;
  }
}

/** The result of a flush that stored nothing but did not fail. */
const nothingStored = offset(0);

interface JournalRound {
  readonly targets: readonly FlushTarget[];
  readonly entries: readonly JournalEntry[];
  readonly bytes: number;
  /** Each target's stored end once the block is durable. */
  readonly ends: readonly Offset[];
}

function journalRound(targets: readonly FlushTarget[]): JournalRound {
  const entries: JournalEntry[] = [];
  const ends: Offset[] = [];
  let bytes = 0;
  for (const target of targets) {
    const share = target.journalShare();
    ends.push(share.upTo);
    for (const entry of share.entries) {
      entries.push(entry);
      bytes += entry.bytes;
    }
  }
  return { targets, entries, bytes, ends };
}

/** Each flush occupies a pool thread, which reads and writes need too. */
const maxConcurrentFlushes = 4;
