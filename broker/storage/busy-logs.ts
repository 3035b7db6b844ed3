/**
 * The logs that are not idle, and their checkpoints: one timer runs while there are any. What lies above a
 * recovery point costs time after a crash, and flushing it costs the disk in any case; so a log is flushed for
 * its record's sake only once it has its share of what a recovery may read, and the share is small while many
 * logs are busy.
 */
import type { Timer } from '../../proto/runtime/clock.ts';
import { forEachConcurrent, Semaphore } from '../../proto/runtime/concurrency.ts';
import { yieldToEventLoop } from '../../proto/runtime/time-slicing.ts';
import { shouldUnload } from './core/rest-policy.ts';
import { bytesAbove, type CheckpointWish, checkpointLog } from './log-checkpoint.ts';
import type { LogContext } from './log-context.ts';
import type { LogLifecycle } from './log-lifecycle.ts';

/** Bytes that a recovery may have to read over all logs: about a second's worth. */
const recoveryBytesMax = 512 * 1024 * 1024;

/** The share of one log is no greater. */
const recoveryBytesPerLogMax = 64 * 1024 * 1024;

/** Logs at a time, so that their records share commits. */
const checkpointsAtOnce = 16;

/** The same where nothing is left to flush: one commit is all that the disk does for them. */
const recordsAtOnce = 64;

/** Flushes at a time: no acknowledgement waits for these, and reads and writes need threads too. */
const flushesAtOnce = 2;

/** One per data directory. */
export class BusyLogs {
  readonly #context: LogContext;
  /** For each, the rounds in a row that found it quiet. */
  readonly #quietRounds = new Map<LogLifecycle, number>();
  #timer: Timer | undefined;
  #isStopped = false;

  constructor(context: LogContext) {
    this.#context = context;
  }

  /** The next checkpoint looks at the log. */
  add(life: LogLifecycle): void {
    if (!this.#quietRounds.has(life)) this.#quietRounds.set(life, 0);
    this.#arm();
  }

  delete(life: LogLifecycle): void {
    this.#quietRounds.delete(life);
  }

  stop(): void {
    this.#isStopped = true;
    this.#timer?.cancel();
  }

  /** Brings the records up to their files; what has been quiet for long enough becomes idle and leaves. */
  async checkpoint(): Promise<void> {
    const share = Math.min(recoveryBytesPerLogMax, recoveryBytesMax / this.#quietRounds.size);
    const resting = this.#chooseResting();
    const turns = new Semaphore(flushesAtOnce);
    const checkpoint = async (life: LogLifecycle): Promise<void> => {
      const wish = resting.has(life) ? lastWishOf(life, share) : { unflushedBytesMax: share };
      await life.operation(() => checkpointLog(life, wish, turns));
      const isIdle = wish === 'idle' && !life.isMarked && !life.hasChanged;
      // What was under way in a log that was deleted may have brought it back here.
      if (isIdle || life.isAbandoned) this.delete(life);
    };
    const large: LogLifecycle[] = [];
    const others: LogLifecycle[] = [];
    for (const life of this.#quietRounds.keys()) {
      // Each reader that leaves, or reaches the tail, leaves a chunk. The room for these is that of all logs.
      life.forgetAhead();
      if (unflushedBytes(life) >= share) large.push(life);
      else if (resting.has(life) || !isQuiet(life)) others.push(life);
      // What only the journal has would stay in memory.
      else if (life.writer.unstoredBytes > 0) life.writer.forceWrite();
    }
    await forEachConcurrent(large, checkpointsAtOnce, checkpoint);
    for (let at = 0; at < others.length; at += recordsAtOnce) {
      // Those that were only read need no commit, and would all be let go in one turn.
      if (at > 0) await yieldToEventLoop(this.#context.clock);
      const some = others.slice(at, at + recordsAtOnce);
      // Flushed by their checkpoints they would end one by one, each with a commit of its own.
      const leaving = some.filter((life) => resting.has(life));
      await forEachConcurrent(leaving, flushesAtOnce, flushIfQuiet);
      await Promise.all(some.map(checkpoint));
    }
  }

  /** Counts this round. A log that was only read, or whose record alone has changed, is woken for little. */
  #chooseResting(): Set<LogLifecycle> {
    const resting = new Set<LogLifecycle>();
    const awakeMax = this.#context.limits.maxLoadedLogs;
    for (const [life, before] of this.#quietRounds) {
      const quietRounds = isQuiet(life) ? before + 1 : 0;
      this.#quietRounds.set(life, quietRounds);
      const awake = this.#quietRounds.size - resting.size;
      if (
        !life.isMarked ||
        shouldUnload({ quietRounds, loadedLogs: awake, maxLoadedLogs: awakeMax })
      )
        resting.add(life);
    }
    return resting;
  }

  #arm(): void {
    if (this.#timer !== undefined || this.#isStopped || this.#quietRounds.size === 0) return;
    const { clock, limits } = this.#context;
    this.#timer = clock.after(limits.checkpointMs, () => {
      void this.checkpoint()
        .catch((error: unknown) => this.#context.onFatal(error))
        .finally(() => {
          this.#timer = undefined;
          this.#arm();
        });
    });
  }
}

/** The last checkpoint of each log, when its node stops. */
export function closeAll(logs: readonly LogLifecycle[]): Promise<void> {
  return forEachConcurrent(logs, checkpointsAtOnce, (life) => life.close());
}

function isQuiet({ hasChanged, writer, state, loadedSegments }: LogLifecycle): boolean {
  // Let go now it would lose that index, and each read of it would wait for the whole segment again.
  if (loadedSegments?.isIndexing === true) return false;
  return !hasChanged && writer.stored === state.logEndOffset;
}

/** Of a log that may rest, unless something has come since. */
function lastWishOf(life: LogLifecycle, share: number): CheckpointWish {
  if (!isQuiet(life)) return { unflushedBytesMax: share };
  // Bytes that only the journal has would stay in memory for ever unless they are written.
  return life.writer.unstoredBytes === 0 ? 'idle' : { unflushedBytesMax: 0 };
}

function flushIfQuiet(life: LogLifecycle): Promise<void> {
  const { writer, state, context } = life;
  return life.operation(async () => {
    if (!life.isMarked || !isQuiet(life) || context.fatalError() !== undefined) return;
    await writer.reached(state.logEndOffset, 'tried');
    await writer.flushInPlace();
  });
}

function unflushedBytes({ loadedSegments, state }: LogLifecycle): number {
  return loadedSegments === undefined ? 0 : bytesAbove(loadedSegments, state.recoveryPoint);
}
