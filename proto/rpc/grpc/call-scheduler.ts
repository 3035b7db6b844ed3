/**
 * Limits how long client messages can occupy the event loop, and shares that time fairly between
 * connections (rule F29).
 *
 * Each message is limited in size, but thousands can arrive at once. When a tick's time budget is
 * spent, the rest are deferred, so timers and peer traffic still run and the node keeps its lease.
 *
 * The connection that has used the least time goes next. Round-robin by call would penalize a
 * connection with many cheap calls, and a full tick per connection would delay heartbeats for
 * seconds. However, an equal share among hundreds is too little even for a modest client, and one
 * process pause can consume it. So every fourth tick serves the oldest work first, which bounds a
 * wait by the backlog that was ahead of it.
 *
 * Invariants: while work is queued, only queued work can start a tick's budget. Each connection's
 * queue runs in order, and its usage stays within one tick's budget of the fair-share baseline, so
 * no connection starves.
 */
import { limits } from '../../model/limits.ts';
import { bindActivity } from '../../runtime/activity.ts';
import type { Clock } from '../../runtime/clock.ts';

/** Runs `work` now, or queues it if this tick's time budget is spent. */
export type Schedule = (work: () => void) => void;

/** Queued work that can release its closure, and the message in it, if the call ends (rule F1). */
export class DroppableWork {
  #work: (() => void) | undefined;

  constructor(work: () => void) {
    this.#work = work;
  }

  readonly run = (): void => {
    const work = this.#work;
    this.drop();
    work?.();
  };

  drop(): void {
    this.#work = undefined;
  }
}

/**
 * Caps the attempts to run queued work per tick. Each costs a callback, even if no time is left.
 */
const maxAttemptsPerTick = 1_024;
/** A new connection's initial usage. With zero, clients that keep reconnecting would always win. */
const newConnectionPenaltyMs = 5;
/** Oldest-first ticks stay rare, because one connection with a long queue can take all of them. */
const oldestFirstInterval = 4;

/**
 * Returns a function that gives the scheduler for a connection, which any object can identify.
 *
 * Normally all connections share one budget. Queued messages hold memory, though, so while
 * `isMemoryLow` each connection gets its own budget. That way, no call is evicted because of delays
 * that others caused.
 */
export function createCallScheduler(
  clock: Clock,
  isMemoryLow: () => boolean,
): (connection: object) => Schedule {
  const shared = new FairScheduler(clock);
  const perConnection = new WeakMap<object, FairScheduler>();
  return (connection) => {
    const own = perConnection.get(connection) ?? new FairScheduler(clock);
    perConnection.set(connection, own);
    return (work) => (isMemoryLow() ? own : shared).run(connection, work);
  };
}

interface ConnectionQueue {
  /** Has few entries per call, since a call reads its next message only after handling the last. */
  readonly tasks: { readonly run: () => void; readonly ticket: number }[];
  /** Time consumed by this connection's queued work. Meaningful only relative to other queues. */
  usedMs: number;
}

const byUsage = (queue: ConnectionQueue): number => queue.usedMs;
const byAge = (queue: ConnectionQueue): number => queue.tasks[0]?.ticket ?? 0;

class FairScheduler {
  readonly #clock: Clock;
  readonly #queues = new WeakMap<object, ConnectionQueue>();
  readonly #waiting = new Set<ConnectionQueue>();
  #waitingCount = 0;
  #tickets = 0;
  /** The number of ticks that ended with work queued. */
  #backloggedTicks = 0;
  /** The fair-share baseline: the highest usage at which a queue was picked as the least served. */
  #baselineMs = 0;
  #lastRun: { readonly queue: ConnectionQueue; readonly sinceMs: number } | undefined;
  /** When this tick's first work started, or undefined if none has run yet. */
  #tickStartMs: number | undefined;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  run(connection: object, work: () => void): void {
    const isBehindOthers = this.#tickStartMs === undefined && this.#waitingCount > 0;
    if (!isBehindOthers && this.#claimTime()) return work();
    const queue = this.#queues.get(connection) ?? {
      tasks: [],
      usedMs: this.#baselineMs + newConnectionPenaltyMs,
    };
    this.#queues.set(connection, queue);
    // A light user goes first, but cannot save up more than one tick's budget.
    queue.usedMs = Math.max(queue.usedMs, this.#baselineMs - limits.rpcTimeSliceMs);
    queue.tasks.push({ run: bindActivity(work), ticket: this.#tickets++ });
    this.#waiting.add(queue);
    this.#waitingCount++;
  }

  /** Whether this tick has time left. The first call in a tick starts the budget. */
  #claimTime(): boolean {
    const nowMs = this.#clock.now();
    if (this.#tickStartMs !== undefined) return nowMs - this.#tickStartMs < limits.rpcTimeSliceMs;
    this.#tickStartMs = nowMs;
    this.#clock.soon(() => this.#endTick());
    return true;
  }

  /** Runs each queued task in its own callback, so that its microtasks are charged to it too. */
  #endTick(): void {
    this.#tickStartMs = undefined;
    if (this.#waitingCount === 0) return;
    this.#backloggedTicks++;
    for (let left = Math.min(this.#waitingCount, maxAttemptsPerTick); left > 0; left--)
      this.#clock.soon(() => {
        this.#charge();
        if (this.#claimTime()) this.#runNext();
      });
    this.#clock.soon(() => this.#charge());
  }

  #runNext(): void {
    let queue: ConnectionQueue | undefined;
    const isByAge = this.#backloggedTicks % oldestFirstInterval === 0;
    const rank = isByAge ? byAge : byUsage;
    for (const candidate of this.#waiting)
      if (queue === undefined || rank(candidate) < rank(queue)) queue = candidate;
    if (queue === undefined) return;
    const work = queue.tasks.shift();
    this.#waitingCount--;
    if (queue.tasks.length === 0) this.#waiting.delete(queue);
    if (!isByAge) this.#baselineMs = Math.max(this.#baselineMs, queue.usedMs);
    this.#lastRun = { queue, sinceMs: this.#clock.now() };
    work?.run();
  }

  /** Charges the last task to its queue. The cap keeps a process pause from being blamed on it. */
  #charge(): void {
    if (this.#lastRun === undefined) return;
    const { queue, sinceMs } = this.#lastRun;
    this.#lastRun = undefined;
    const tookMs = this.#clock.now() - sinceMs;
    queue.usedMs = Math.min(queue.usedMs + tookMs, this.#baselineMs + limits.rpcTimeSliceMs);
  }
}
