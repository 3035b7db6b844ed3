/**
 * One node's view of virtual time: a Clock whose callbacks are events in a shared queue.
 *
 * Pausing the clock simulates SIGSTOP: time passes, and due callbacks run in order after `resume`.
 * Stopping it simulates a crash: no callback ever runs again.
 */
import { invariant } from '../../../proto/model/invariant.ts';
import type { Clock, Timer } from '../../../proto/runtime/clock.ts';
import type { QueuedEvent } from './event-queue.ts';

/** How a node's clock deviates from true time. By default, it does not. */
export interface VirtualClockOptions {
  /** Monotonic milliseconds that pass on this node in one true millisecond. */
  readonly rate?: number;
  /**
   * The initial value of `now()`. Distinct origins expose code that compares times across nodes.
   */
  readonly originMs?: number;
  /** How far this node's wall clock is ahead of the true one. */
  readonly wallSkewMs?: number;
  /** Ends slices of work early. Without it, only estimates do, because work takes no virtual time. */
  readonly preempt?: Clock['preempt'];
}

/** The event queue behind a clock. Times are integer virtual microseconds. */
interface EventScheduler {
  nowMicros(): number;
  schedule(at: number, owner: VirtualClock, callback: () => void): Timer;
}

/** Wall-clock time at the start of virtual time: 2026-01-01T00:00:00Z. */
const wallStartMs = 1_767_225_600_000;

export class VirtualClock implements Clock {
  readonly name: string;
  readonly preempt: Clock['preempt'];
  readonly #scheduler: EventScheduler;
  readonly #rate: number;
  readonly #originMs: number;
  #wallSkewMs: number;
  #state: 'running' | 'paused' | 'stopped' = 'running';
  /** Events that came due while paused, in the order they were due. */
  #held: VirtualEvent[] = [];

  constructor(name: string, scheduler: EventScheduler, options: VirtualClockOptions = {}) {
    this.name = name;
    this.preempt = options.preempt;
    this.#scheduler = scheduler;
    this.#rate = options.rate ?? 1;
    this.#originMs = options.originMs ?? 0;
    this.#wallSkewMs = options.wallSkewMs ?? 0;
    invariant(this.#rate > 0, 'a clock runs forward');
  }

  get isPaused(): boolean {
    return this.#state === 'paused';
  }

  get isStopped(): boolean {
    return this.#state === 'stopped';
  }

  now(): number {
    return this.#originMs + (this.#scheduler.nowMicros() / 1000) * this.#rate;
  }

  wall(): number {
    return Math.floor(wallStartMs + this.#wallSkewMs + this.#scheduler.nowMicros() / 1000);
  }

  after(ms: number, callback: () => void): Timer {
    // Rounded up, so that a callback never comes before its time.
    const micros = Math.ceil((Math.max(0, ms) / this.#rate) * 1000);
    return this.#schedule(this.#scheduler.nowMicros() + micros, callback);
  }

  soon(callback: () => void): void {
    this.#schedule(this.#scheduler.nowMicros(), callback);
  }

  /** Steps the wall clock forward or back, without affecting the monotonic clock. */
  jumpWall(ms: number): void {
    this.#wallSkewMs += ms;
  }

  pause(): void {
    if (this.#state === 'running') this.#state = 'paused';
  }

  /** Reschedules each callback that came due during the pause as a separate event. */
  resume(): void {
    if (this.#state !== 'paused') return;
    this.#state = 'running';
    const held = this.#held;
    this.#held = [];
    for (const event of held) this.#schedule(this.#scheduler.nowMicros(), () => event.run());
  }

  /** Permanently cancels all callbacks. */
  stop(): void {
    this.#state = 'stopped';
    this.#held = [];
  }

  /** Called by the queue when an event of this clock is due. */
  deliver(event: VirtualEvent): void {
    event.hold();
    if (this.#state === 'running') event.run();
    else if (this.#state === 'paused') this.#held.push(event);
  }

  #schedule(at: number, callback: () => void): Timer {
    if (this.#state === 'stopped') return cancelledTimer;
    return this.#scheduler.schedule(at, this, callback);
  }
}

const cancelledTimer: Timer = { cancel() {} };

/** A scheduled callback. The same object is both the queue entry and the Timer that cancels it. */
export class VirtualEvent implements QueuedEvent, Timer {
  readonly at: number;
  readonly sequence: number;
  readonly owner: VirtualClock;
  /** Cleared once run or cancelled. A cancelled event stays queued until it is due or pruned. */
  #callback: (() => void) | undefined;
  /** Notifies the queue of a cancellation. Cleared once the event has left the queue. */
  #onCancel: (() => void) | undefined;

  constructor(
    at: number,
    sequence: number,
    options: {
      readonly owner: VirtualClock;
      readonly callback: () => void;
      readonly onCancel: () => void;
    },
  ) {
    this.at = at;
    this.sequence = sequence;
    this.owner = options.owner;
    this.#callback = options.callback;
    this.#onCancel = options.onCancel;
  }

  /** False once it was called or cancelled. */
  get isPending(): boolean {
    return this.#callback !== undefined;
  }

  /** Marks the event as dequeued. If its process is paused, it can still be cancelled. */
  hold(): void {
    this.#onCancel = undefined;
  }

  /** Calls back, once, unless it was cancelled. */
  run(): void {
    const callback = this.#callback;
    this.#callback = undefined;
    callback?.();
  }

  cancel(): void {
    if (this.#callback === undefined) return;
    this.#callback = undefined;
    this.#onCancel?.();
  }
}
