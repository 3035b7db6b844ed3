/**
 * Stops waiting for handlers that exceed `jobTimeoutMs`, so that they cannot fill a worker's slots.
 *
 * JavaScript cannot end a handler that ignores its signal. It keeps its memory and connections, so
 * the worker fails once too many jobs have left one behind.
 */
import { HighwaterError } from '../../proto/model/errors.ts';
import { DeadlineTimer } from '../../proto/runtime/clock.ts';
import type { Acquisition } from './acquisition.ts';
import { describeJob, type WorkerContext } from './worker-context.ts';

interface WatchdogLimits {
  readonly jobTimeoutMs: number;
  readonly maxHungJobs: number;
}

interface RunningHandler {
  readonly deadlineMs: number;
  readonly freeSlot: () => void;
}

/** How long a handler may take to react to its signal before it counts as hung. */
const abortGraceMs = 1_000;

export class HandlerWatchdog {
  readonly #context: WorkerContext;
  readonly #limits: WatchdogLimits;
  readonly #onTimeout: (acquisition: Acquisition) => void;
  readonly #timer: DeadlineTimer;
  /** Earliest deadline first. A handler stays here even if its job is settled or lost. */
  readonly #running = new Map<Acquisition, RunningHandler>();
  /** The handlers that have timed out, each with the end of its grace period, earliest first. */
  readonly #aborting = new Map<Acquisition, number>();
  readonly #hung = new Set<Acquisition>();

  constructor(
    context: WorkerContext,
    limits: WatchdogLimits,
    onTimeout: (acquisition: Acquisition) => void,
  ) {
    this.#context = context;
    this.#limits = limits;
    this.#onTimeout = onTimeout;
    this.#timer = new DeadlineTimer(context.runtime.clock, () => this.#check());
  }

  /** Resolves when the handler ends or times out. */
  watch(acquisition: Acquisition, handling: Promise<void>): Promise<void> {
    const deadlineMs = this.#context.runtime.clock.now() + this.#limits.jobTimeoutMs;
    this.#timer.arm(deadlineMs);
    return new Promise((freeSlot, reject) => {
      this.#running.set(acquisition, { deadlineMs, freeSlot });
      handling.then(() => {
        this.#running.delete(acquisition);
        this.#aborting.delete(acquisition);
        this.#hung.delete(acquisition);
        freeSlot();
      }, reject);
    });
  }

  close(): void {
    this.#timer.cancel();
  }

  #check(): void {
    const nowMs = this.#context.runtime.clock.now();
    for (const [acquisition, { deadlineMs, freeSlot }] of this.#running) {
      if (deadlineMs > nowMs) {
        this.#timer.arm(deadlineMs);
        break;
      }
      this.#running.delete(acquisition);
      this.#aborting.set(acquisition, nowMs + abortGraceMs);
      this.#onTimeout(acquisition);
      freeSlot();
    }
    const hungBefore = this.#hung.size;
    for (const [acquisition, deadlineMs] of this.#aborting) {
      if (deadlineMs > nowMs) {
        this.#timer.arm(deadlineMs);
        break;
      }
      this.#aborting.delete(acquisition);
      this.#markHung(acquisition);
    }
    if (this.#hung.size > hungBefore) this.#enforceLimit();
  }

  #markHung(acquisition: Acquisition): void {
    const { place, fields } = describeJob(this.#context, acquisition.received.record);
    this.#hung.add(acquisition);
    this.#context.log.warnPeriodically(
      'HIGHWATER_HANDLER_HUNG',
      `The handler of ${place} is still running after jobTimeoutMs (${this.#limits.jobTimeoutMs}), and the worker no longer waits for it. Make it stop when its signal aborts.`,
      fields,
    );
  }

  /** Counts jobs rather than handlers, so that the retries of one job cannot end the worker. */
  #enforceLimit(): void {
    const { jobTimeoutMs, maxHungJobs } = this.#limits;
    const places = new Set(
      Array.from(this.#hung, ({ received }) => describeJob(this.#context, received.record).place),
    );
    if (places.size <= maxHungJobs) return;
    const [first] = places;
    this.#context.fail(
      new HighwaterError(
        'HANDLERS_HUNG',
        `the handlers of ${places.size} jobs are still running after jobTimeoutMs (${jobTimeoutMs}), and maxHungJobs is ${maxHungJobs}; the first is ${first}. Restart the process, and make handlers stop when their signal aborts`,
        { details: { queue: this.#context.queue } },
      ),
    );
  }
}
