/**
 * Virtual time: a single event queue for a whole simulated cluster.
 *
 * All promise reactions triggered by one event run before the next event, so asynchronous code on
 * in-memory ports is deterministic. Simulated code must not wait for the thread pool, sockets or
 * real timers.
 *
 * Time is counted in integer microseconds, so rounding does not depend on the length of a run.
 */
import { invariant } from '../../../proto/model/invariant.ts';
import type { Timer } from '../../../proto/runtime/clock.ts';
import { EventQueue } from './event-queue.ts';
import { VirtualClock, type VirtualClockOptions, VirtualEvent } from './virtual-clock.ts';

/** Events per iteration of the real event loop, to amortize its I/O poll. */
const eventsPerPhase = 64;
/** Cancelled events that may stay queued before they are pruned. */
const maxCancelledEvents = 1024;

export class VirtualTime {
  readonly #queue = new EventQueue<VirtualEvent>();
  /**
   * A FIFO, starting at `#soonAt`, for events due right now. Most events bypass the heap this way.
   */
  readonly #soon: VirtualEvent[] = [];
  #soonAt = 0;
  #nowMicros = 0;
  #sequence = 0;
  #cancelledCount = 0;
  #isDriven = false;
  #executedCount = 0;
  #observer: ((owner: VirtualClock) => void) | undefined;
  /** The clock of the most recent event. */
  #owner: VirtualClock;
  readonly #onCancel = (): void => this.#cancelled();
  /** The clock for networks, disks and test scripts. Never paused. */
  readonly clock: VirtualClock;

  constructor() {
    this.clock = this.clockFor('world');
    this.#owner = this.clock;
  }

  /** True milliseconds since the start. */
  now(): number {
    return this.#nowMicros / 1000;
  }

  /** The number of events run so far: a cheap fingerprint for comparing two runs. */
  get executedCount(): number {
    return this.#executedCount;
  }

  /** The number of queued events that are not cancelled. */
  get pendingCount(): number {
    return this.#queue.size + this.#soon.length - this.#soonAt - this.#cancelledCount;
  }

  /** True if nothing will ever happen again unless something is scheduled from outside. */
  get isIdle(): boolean {
    return this.pendingCount === 0;
  }

  /** Creates a clock. Use one per process, so that a crash does not stop the successor's clock. */
  clockFor(name: string, options: VirtualClockOptions = {}): VirtualClock {
    return new VirtualClock(
      name,
      {
        nowMicros: () => this.#nowMicros,
        schedule: (at, owner, callback) => this.#schedule(at, owner, callback),
      },
      options,
    );
  }

  /**
   * Calls `observer` with the owning clock after each event and its promise reactions. Use it to
   * check invariants.
   */
  observe(observer: (owner: VirtualClock) => void): void {
    this.#observer = observer;
  }

  /** Drains pending promise reactions without running an event. */
  async settle(): Promise<void> {
    await this.#drive(() => false);
  }

  /** Advances time by exactly `ms`, running all events that come due. */
  async advance(ms: number): Promise<void> {
    await this.runUntil(() => false, ms);
  }

  /**
   * Runs events until `predicate` holds, checking before the first event and after each one.
   * Returns false if `maxMs` passes first. If the queue empties, time jumps to that limit.
   */
  async runUntil(predicate: () => boolean, maxMs: number): Promise<boolean> {
    const limit = this.#nowMicros + Math.ceil(maxMs * 1000);
    let isReached = false;
    await this.#drive(() => {
      isReached = predicate();
      return !isReached && this.#runNext(limit);
    });
    if (!isReached) this.#nowMicros = limit;
    return isReached;
  }

  /**
   * Runs events until the queue is empty; fails after `maxEvents`, since periodic timers never end.
   */
  async runUntilIdle(maxEvents = 1_000_000): Promise<void> {
    const last = this.#executedCount + maxEvents;
    await this.#drive(() => {
      invariant(this.#executedCount < last, `the queue runs dry within ${maxEvents} events`);
      return this.#runNext(Number.MAX_SAFE_INTEGER);
    });
  }

  /** Runs events until the promise settles, and returns or throws what it settled to. */
  async complete<Value>(promise: Promise<Value>, maxMs: number): Promise<Value> {
    let isSettled = false;
    const note = () => {
      isSettled = true;
    };
    promise.then(note, note);
    const isReached = await this.runUntil(() => isSettled, maxMs);
    invariant(isReached, `the promise settles within ${maxMs} virtual milliseconds`);
    return promise;
  }

  #schedule(at: number, owner: VirtualClock, callback: () => void): Timer {
    const event = new VirtualEvent(at, this.#sequence++, {
      owner,
      callback,
      onCancel: this.#onCancel,
    });
    if (at === this.#nowMicros) this.#soon.push(event);
    else this.#queue.push(event);
    return event;
  }

  #cancelled(): void {
    this.#cancelledCount++;
    if (this.#cancelledCount <= maxCancelledEvents) return;
    if (this.#cancelledCount * 2 <= this.#queue.size) return;
    this.#queue.prune((queued) => queued.isPending);
    // Cancelled events in the FIFO are not pruned, so count them again.
    this.#cancelledCount = 0;
    for (let index = this.#soonAt; index < this.#soon.length; index++)
      if (this.#soon[index]?.isPending === false) this.#cancelledCount++;
  }

  /** Runs the earliest event not after `limit`; false if there is none. */
  #runNext(limit: number): boolean {
    for (;;) {
      const event = this.#takeNext(limit);
      if (event === undefined) return false;
      if (!event.isPending) {
        this.#cancelledCount--;
        continue;
      }
      this.#nowMicros = event.at;
      this.#executedCount++;
      this.#owner = event.owner;
      event.owner.deliver(event);
      return true;
    }
  }

  /** Takes the earliest event from the FIFO or the heap, breaking ties by scheduling order. */
  #takeNext(limit: number): VirtualEvent | undefined {
    const soon = this.#soon[this.#soonAt];
    const queued = this.#queue.peek();
    if (soon === undefined) {
      if (queued === undefined || queued.at > limit) return undefined;
      this.#queue.pop();
      return queued;
    }
    if (queued !== undefined && queued.at <= soon.at && queued.sequence < soon.sequence) {
      this.#queue.pop();
      return queued;
    }
    if (++this.#soonAt === this.#soon.length) {
      this.#soon.length = 0;
      this.#soonAt = 0;
    }
    return soon;
  }

  /**
   * Calls `runOne` once per immediate until it returns false. Node drains promise reactions and
   * `nextTick` callbacks between immediates, so each call sees a settled state.
   */
  #drive(runOne: () => boolean): Promise<void> {
    invariant(!this.#isDriven, 'one driver at a time runs virtual time');
    this.#isDriven = true;
    return new Promise<void>((resolve, reject) => {
      let isDone = false;
      let hasRun = false;
      let leftInPhase = 0;
      const end = (settle: () => void) => {
        isDone = true;
        this.#isDriven = false;
        settle();
      };
      const step = () => {
        leftInPhase--;
        if (isDone) return;
        try {
          if (hasRun) this.#observer?.(this.#owner);
          hasRun = true;
          if (!runOne()) end(resolve);
        } catch (error) {
          end(() => reject(error));
        }
        if (!isDone && leftInPhase === 0) startPhase();
      };
      const startPhase = () => {
        leftInPhase = eventsPerPhase;
        for (let index = 0; index < eventsPerPhase; index++) setImmediate(step);
      };
      startPhase();
    });
  }
}
