/**
 * Cooperative scheduling. Long synchronous work delays heartbeats and can get a node fenced, so it
 * is split into slices. A "tick" is one iteration of the event loop, not `process.nextTick`.
 */
import type { Clock } from './clock.ts';

type Scheduler = Pick<Clock, 'soon'>;

/** Resolves after the current tick, so that I/O and timers get a chance to run. */
export function yieldToEventLoop(scheduler: Scheduler): Promise<void> {
  return new Promise((resolve) => scheduler.soon(resolve));
}

/** A slice is exhausted when it reaches any of these limits. Omitted limits do not apply. */
interface SliceLimits {
  readonly maxMs?: number;
  readonly maxItems?: number;
  readonly maxBytes?: number;
}

/**
 * Tracks how much work a task has done since it last yielded to the event loop.
 *
 * @example
 * const slice = new TimeSlice(clock, { maxMs: 5 });
 * for (const item of items) {
 *   handle(item);
 *   if (slice.isExhausted) await slice.yield();
 * }
 */
export class TimeSlice {
  readonly #clock: Pick<Clock, 'now' | 'soon'>;
  readonly #maxMs: number | undefined;
  readonly #maxItems: number;
  readonly #maxBytes: number;
  #startMs = 0;
  #items = 0;
  #bytes = 0;

  constructor(clock: Pick<Clock, 'now' | 'soon'>, limits: SliceLimits) {
    this.#clock = clock;
    this.#maxMs = limits.maxMs;
    this.#maxItems = limits.maxItems ?? Number.POSITIVE_INFINITY;
    this.#maxBytes = limits.maxBytes ?? Number.POSITIVE_INFINITY;
    this.reset();
  }

  /** Reads the clock only if there is a time limit, so it is cheap enough to check per record. */
  get isExhausted(): boolean {
    if (this.#items >= this.#maxItems || this.#bytes >= this.#maxBytes) return true;
    return this.#maxMs !== undefined && this.#clock.now() - this.#startMs >= this.#maxMs;
  }

  get remainingItems(): number {
    return this.#maxItems - this.#items;
  }

  get remainingBytes(): number {
    return this.#maxBytes - this.#bytes;
  }

  /** Counts work against the item and byte limits. */
  spend(items: number, bytes = 0): void {
    this.#items += items;
    this.#bytes += bytes;
  }

  /** Yields to the event loop, then starts a new slice. */
  async yield(): Promise<void> {
    await yieldToEventLoop(this.#clock);
    this.reset();
  }

  /** Starts a new slice, for callers that schedule their own continuation. */
  reset(): void {
    this.#items = 0;
    this.#bytes = 0;
    if (this.#maxMs !== undefined) this.#startMs = this.#clock.now();
  }
}

/** Iterates over `items` in slices. The default limit suits work of microseconds per item. */
export async function* inSlices<Item>(
  items: Iterable<Item>,
  clock: Pick<Clock, 'now' | 'soon'>,
  limits: Omit<SliceLimits, 'maxBytes'> = { maxItems: 100 },
): AsyncGenerator<Item> {
  const slice = new TimeSlice(clock, limits);
  for (const item of items) {
    if (slice.isExhausted) await slice.yield();
    slice.spend(1);
    yield item;
  }
}

/** A scheduler for `Clock.stage`. It does not yield, so it must not be used to slice work. */
export function outputStages(clock: Clock): Scheduler {
  return clock.stage === undefined ? clock : { soon: clock.stage };
}

/** Returns a trigger that runs `task` once at the end of the tick, however often it is called. */
export function oncePerTick(scheduler: Scheduler, task: () => void): () => void {
  let isScheduled = false;
  const run = (): void => {
    isScheduled = false;
    task();
  };
  return () => {
    if (isScheduled) return;
    isScheduled = true;
    scheduler.soon(run);
  };
}

/** Limits the work that all callers together do on the event loop in one tick. */
export class TickAllowance {
  readonly #scheduleRenewal: () => void;
  #remaining: number;

  constructor(scheduler: Scheduler, perTick: number) {
    this.#remaining = perTick;
    this.#scheduleRenewal = oncePerTick(scheduler, () => {
      this.#remaining = perTick;
    });
  }

  /** Negative once the last piece of work has exceeded the allowance. */
  get remaining(): number {
    return this.#remaining;
  }

  spend(amount: number): void {
    this.#remaining -= amount;
    this.#scheduleRenewal();
  }
}

/** Returns a function that collects items, and runs `task` for each at the end of the tick. */
export function batchPerTick<Item>(
  scheduler: Scheduler,
  task: (item: Item) => void,
): (item: Item) => void {
  let pending: Item[] = [];
  const schedule = oncePerTick(scheduler, () => {
    const items = pending;
    pending = [];
    for (const item of items) task(item);
  });
  return (item) => {
    pending.push(item);
    schedule();
  };
}
