/**
 * Periodically checkpoints the logs that are in use, and unloads those that have gone quiet.
 *
 * Bytes above a checkpoint end slow down crash recovery, while flushing them costs disk time. The
 * logs therefore split a recovery budget, and each is flushed only once it exceeds its share.
 */
import type { Timer } from '../../../proto/runtime/clock.ts';
import { forEachConcurrent, Semaphore } from '../../../proto/runtime/concurrency.ts';
import { schedulerOf } from '../../../proto/runtime/scheduler.ts';
import { shouldUnload } from '../core/log-policies.ts';
import type { LogContext } from '../log-context.ts';
import type { CheckpointMode } from './log-checkpoints.ts';
import type { PartitionLog } from './partition-log.ts';

/** The bytes that recovery may have to scan across all logs: about one second's worth. */
const maxRecoveryBytes = 512 * 1024 * 1024;
const maxRecoveryBytesPerLog = 64 * 1024 * 1024;

/** Concurrent checkpoints share metadata commits. */
export const maxConcurrentCheckpoints = 16;

/** Logs with nothing to flush are checkpointed in larger groups, each costing a single commit. */
const commitGroupSize = 64;

/** Kept low: no ack waits for these flushes, and reads and writes need the thread pool too. */
const maxConcurrentFlushes = 2;

export class Checkpointer {
  readonly #context: LogContext;
  /** The tracked logs, each with the number of consecutive rounds that found it quiet. */
  readonly #quietRounds = new Map<PartitionLog, number>();
  #timer: Timer | undefined;
  #isStopped = false;

  constructor(context: LogContext) {
    this.#context = context;
  }

  /** Tracks the log until it has been unloaded. */
  add(log: PartitionLog): void {
    if (!this.#quietRounds.has(log)) this.#quietRounds.set(log, 0);
    this.#scheduleRound();
  }

  delete(log: PartitionLog): void {
    this.#quietRounds.delete(log);
  }

  stop(): void {
    this.#isStopped = true;
    this.#timer?.cancel();
  }

  /** Runs one round over all tracked logs. */
  async checkpoint(): Promise<void> {
    const share = Math.min(maxRecoveryBytesPerLog, maxRecoveryBytes / this.#quietRounds.size);
    const toUnload = this.#chooseLogsToUnload();
    const flushLimit = new Semaphore(maxConcurrentFlushes);
    const checkpoint = async (log: PartitionLog): Promise<void> => {
      const mode = checkpointMode(log, toUnload.has(log), share);
      await log.checkpoints.take(mode, flushLimit);
      const isUnloaded = mode === 'unload' && !log.metadata.isActive && !log.metadata.hasChanged;
      // Work that was in flight when a log was deleted may have added it again.
      if (isUnloaded || log.operations.isAbandoned) this.delete(log);
    };
    const large: PartitionLog[] = [];
    const small: PartitionLog[] = [];
    for (const log of this.#quietRounds.keys()) {
      // A reader that disconnects or catches up leaves a chunk behind, using up the shared budget.
      log.files.dropReadAhead();
      const isUnloading = toUnload.has(log);
      if (log.files.unflushedBytes >= share || (isUnloading && log.producers.areMany))
        large.push(log);
      else if (isUnloading || !log.checkpoints.isQuiet) small.push(log);
      else log.checkpoints.forceWrite();
    }
    await forEachConcurrent(large, maxConcurrentCheckpoints, checkpoint);
    for (let start = 0; start < small.length; start += commitGroupSize) {
      // Logs that were only read need no commit, and would all be unloaded in a single tick.
      if (start > 0) await schedulerOf(this.#context.clock).background.yield();
      const group = small.slice(start, start + commitGroupSize);
      // Flush first. Otherwise the checkpoints would finish one by one, each with its own commit.
      const unloading = group.filter((log) => toUnload.has(log));
      await forEachConcurrent(unloading, maxConcurrentFlushes, (log) =>
        log.checkpoints.flushIfQuiet(),
      );
      await Promise.all(group.map(checkpoint));
    }
  }

  /** Also counts this round. Logs without writes are cheap to reload, so they always qualify. */
  #chooseLogsToUnload(): Set<PartitionLog> {
    const chosen = new Set<PartitionLog>();
    const { maxLoadedLogs } = this.#context.limits;
    for (const [log, before] of this.#quietRounds) {
      const quietRounds = log.checkpoints.isQuiet ? before + 1 : 0;
      this.#quietRounds.set(log, quietRounds);
      const loadedLogs = this.#quietRounds.size - chosen.size;
      if (!log.metadata.isActive || shouldUnload({ quietRounds, loadedLogs, maxLoadedLogs }))
        chosen.add(log);
    }
    return chosen;
  }

  #scheduleRound(): void {
    if (this.#timer !== undefined || this.#isStopped || this.#quietRounds.size === 0) return;
    const { clock, limits } = this.#context;
    this.#timer = clock.after(limits.checkpointMs, () => {
      void this.checkpoint()
        .catch((error: unknown) => this.#context.onFatal(error))
        .finally(() => {
          this.#timer = undefined;
          this.#scheduleRound();
        });
    });
  }
}

function checkpointMode(log: PartitionLog, mayUnload: boolean, share: number): CheckpointMode {
  if (!mayUnload || !log.checkpoints.isQuiet) return { minUnflushedBytes: share };
  // Batches that are only in the journal stay in memory until something forces their write.
  return log.capacity.unstoredBytes === 0 ? 'unload' : { minUnflushedBytes: 0 };
}
