/**
 * Limits how long client messages of both protocols can occupy the event loop, charges that time to
 * their principals, and shares it fairly between them (rule F29).
 *
 * Each message is limited in size, but thousands can arrive at once. When a tick's time budget is
 * spent, the rest are deferred, so timers and peer traffic still run and the node keeps its lease.
 *
 * The principal that has used the least time goes next, however many connections it has. While others
 * are active, it also gets only part of each tick, and if it has more to do, it then rests for half
 * that time. A write needs several ticks, and would otherwise wait behind a busy principal in each.
 *
 * Invariant: while work is ready in the queues, only that work can start a tick's budget.
 */
import { limits } from '../../model/limits.ts';
import { bindActivity } from '../../runtime/activity.ts';
import type { Clock } from '../../runtime/clock.ts';
import type { ConnectionScheduler, Payer } from '../../runtime/socket.ts';
import { ConnectionQueues } from './connection-queues.ts';
import { Stopwatch } from './stopwatch.ts';

/** Caps the attempts to run queued work per tick. Each costs a callback, even if no time is left. */
const maxAttemptsPerTick = 1_024;
/** A principal counts as active for this long after its last request. */
const activeMs = 100;
/** How much of a principal's past usage counts against it. */
const maxLeadMs = 250;
/** How soon throttled work notices that its quota was raised or removed. */
const recheckMs = 250;
const sweepIntervalMs = 60_000;
/** Work that frees memory at this rate earns the time that it takes beyond the tick's budget. */
const overtimeBytesPerMs = 20_000;

/** One principal's work and usage. */
class Lane {
  readonly payer: Payer | undefined;
  readonly queues = new ConnectionQueues();
  readonly #obeysQuota: boolean;
  /** Meaningful only relative to other lanes. */
  usedMs = 0;
  lastActiveMs = 0;
  /** Why its queued work waits for a timer, if it does. */
  pausedFor: 'quota' | 'others' | undefined;
  /** The last tick in which work started, the number of such ticks, and the time used in that one. */
  tick = -1;
  turns = 0;
  tickMs = 0;
  /** The value of `tickMs` at which overtime ends. Undefined until it begins. */
  overtimeEndMs: number | undefined;

  constructor(payer: Payer | undefined, obeysQuota: boolean) {
    this.payer = payer;
    this.#obeysQuota = obeysQuota;
  }

  get delayMs(): number {
    return this.#obeysQuota ? (this.payer?.delayMs() ?? 0) : 0;
  }

  charge(usedMs: number, nowMs: number): void {
    this.usedMs += usedMs;
    this.tickMs += usedMs;
    this.lastActiveMs = nowMs;
    this.payer?.charge(usedMs, nowMs);
  }

  enter(tick: number): void {
    if (this.tick === tick) return;
    this.tick = tick;
    this.turns++;
    this.tickMs = 0;
    this.overtimeEndMs = undefined;
  }
}

export class CallScheduler {
  readonly #clock: Clock;
  readonly #isMemoryLow: () => boolean;
  readonly #stopwatch: Stopwatch;
  /** By principal. Work that a quota can delay has its own lane, so that it holds up no other work. */
  readonly #lanes = { free: new Map<string, Lane>(), limited: new Map<string, Lane>() };
  /** The lanes that have queued work and are not paused. */
  readonly #ready = new Set<Lane>();
  /** The fair-share baseline: the highest usage at which a lane was picked as the least served. */
  #baselineMs = 0;
  #lastRun: { readonly lane: Lane; readonly sinceMs: number } | undefined;
  /** The lanes of the last two principals that started work. */
  #latest: Lane | undefined;
  #previous: Lane | undefined;
  #tick = 0;
  /** When this tick's first work started, or undefined if none has run yet. */
  #tickStartMs: number | undefined;
  #sweepAtMs = 0;

  constructor(clock: Clock, isMemoryLow: () => boolean) {
    this.#clock = clock;
    this.#isMemoryLow = isMemoryLow;
    this.#stopwatch = new Stopwatch(clock);
  }

  /** Any object can identify the connection. */
  forConnection(connection: object): ConnectionScheduler {
    return {
      start: (payer, bytes, work) =>
        this.#submit(this.#laneOf(payer, payer?.delayMs() !== undefined), connection, bytes, work),
      resume: (payer, work) => void this.#submit(this.#laneOf(payer, false), connection, 0, work),
      charge: (payer) => this.#stopwatch.start(this.#laneOf(payer, false)),
    };
  }

  #laneOf(payer: Payer | undefined, obeysQuota: boolean): Lane {
    const lanes = obeysQuota ? this.#lanes.limited : this.#lanes.free;
    const name = payer?.name ?? '';
    let lane = lanes.get(name);
    if (lane === undefined) {
      this.#sweep();
      lane = new Lane(payer, obeysQuota);
      lanes.set(name, lane);
    }
    return lane;
  }

  #submit(
    lane: Lane,
    connection: object,
    bytes: number,
    work: () => void,
  ): (() => void) | undefined {
    const nowMs = this.#stopwatch.stop();
    if (!this.#throttle(lane)) {
      const isBehindOthers =
        lane.pausedFor !== undefined || (this.#tickStartMs === undefined && this.#ready.size > 0);
      const hasTime = !isBehindOthers && this.#claimTime(nowMs) && this.#hasShare(lane, nowMs);
      if (hasTime || this.#claimOvertime(lane, bytes)) {
        this.#begin(lane, nowMs);
        work();
        return undefined;
      }
      if (lane.pausedFor === undefined) this.#makeReady(lane);
    }
    this.#stopwatch.start(lane, nowMs);
    return lane.queues.add(connection, bindActivity(work));
  }

  /** A light user goes first, but cannot save up more than one tick's budget. */
  #makeReady(lane: Lane): void {
    const leadMs = Math.max(lane.usedMs - this.#baselineMs, -limits.rpcTimeSliceMs);
    lane.usedMs = this.#baselineMs + Math.min(leadMs, maxLeadMs);
    this.#ready.add(lane);
  }

  /** Sets a lane aside while its principal is over its quota. Returns whether it must wait. */
  #throttle(lane: Lane): boolean {
    if (lane.pausedFor === 'quota') return true;
    const waitMs = Math.min(lane.delayMs, recheckMs);
    if (waitMs > 0 && lane.pausedFor === undefined) this.#pause(lane, 'quota', waitMs);
    return waitMs > 0;
  }

  #pause(lane: Lane, reason: 'quota' | 'others', waitMs: number): void {
    lane.pausedFor = reason;
    this.#ready.delete(lane);
    this.#clock.after(waitMs, () => {
      lane.pausedFor = undefined;
      if (reason === 'quota') lane.payer?.onDelayed(waitMs);
      if (lane.queues.size === 0 || this.#throttle(lane)) return;
      this.#makeReady(lane);
      this.#attempt(lane.queues.size);
    });
  }

  /** Whether this tick has time left. The first call in a tick starts the budget. */
  #claimTime(nowMs: number): boolean {
    if (this.#tickStartMs !== undefined) return nowMs - this.#tickStartMs < limits.rpcTimeSliceMs;
    this.#tickStartMs = nowMs;
    this.#clock.soon(() => this.#endTick());
    return true;
  }

  #hasShare({ payer, tick, tickMs }: Lane, nowMs: number): boolean {
    if (tick !== this.#tick || tickMs < limits.rpcContendedSliceMs) return true;
    const other = this.#latest?.payer?.name === payer?.name ? this.#previous : this.#latest;
    return other === undefined || nowMs - other.lastActiveMs > activeMs;
  }

  /** Clients that have not signed in do not count as active, so they cannot make a principal rest. */
  #begin(lane: Lane, nowMs: number): void {
    lane.enter(this.#tick);
    this.#stopwatch.start(lane, nowMs);
    if (lane.payer === undefined) return;
    if (this.#latest?.payer?.name !== lane.payer.name) this.#previous = this.#latest;
    this.#latest = lane;
  }

  /**
   * Whether a message may run beyond the tick's budget. Queued messages hold memory, and when that is
   * low, a call must not be evicted because of delays that others caused. Only work that is cheap for
   * its size keeps this up, or a client could lift the budget by filling the memory.
   */
  #claimOvertime(lane: Lane, bytes: number): boolean {
    if (!this.#isMemoryLow()) return false;
    lane.enter(this.#tick);
    lane.overtimeEndMs ??= lane.tickMs + limits.rpcTimeSliceMs;
    if (lane.tickMs >= lane.overtimeEndMs) return false;
    lane.overtimeEndMs += bytes / overtimeBytesPerMs;
    return true;
  }

  #endTick(): void {
    const nowMs = this.#stopwatch.stop();
    let waiting = 0;
    for (const lane of this.#ready) {
      if (lane.queues.size === 0) this.#ready.delete(lane);
      else if (this.#hasShare(lane, nowMs)) waiting += lane.queues.size;
      else this.#pause(lane, 'others', Math.min(lane.tickMs / 2, limits.rpcTimeSliceMs));
    }
    this.#tick++;
    this.#tickStartMs = undefined;
    if (waiting > 0) this.#attempt(waiting);
  }

  /** Runs each queued task in its own callback, so that its microtasks are charged to it too. */
  #attempt(count: number): void {
    for (let left = Math.min(count, maxAttemptsPerTick); left > 0; left--)
      this.#clock.soon(this.#runNext);
    this.#clock.soon(this.#settle);
  }

  readonly #runNext = (): void => {
    const nowMs = this.#settle();
    if (!this.#claimTime(nowMs)) return;
    let lane: Lane | undefined;
    for (const candidate of this.#ready) {
      if (candidate.queues.size === 0) this.#ready.delete(candidate);
      else if (lane === undefined || candidate.usedMs < lane.usedMs) lane = candidate;
    }
    // The tick ends with the least served lane's share, or a busier lane would get ahead of it.
    if (lane === undefined || !this.#hasShare(lane, nowMs) || this.#throttle(lane)) return;
    this.#baselineMs = Math.max(this.#baselineMs, lane.usedMs);
    this.#lastRun = { lane, sinceMs: nowMs };
    this.#begin(lane, nowMs);
    lane.queues.take(lane.turns)?.();
  };

  /** Charges the last queued task to its connection, and returns the time. */
  readonly #settle = (): number => {
    const nowMs = this.#stopwatch.stop();
    this.#lastRun?.lane.queues.charge(nowMs - this.#lastRun.sinceMs);
    this.#lastRun = undefined;
    return nowMs;
  };

  /** Forgets idle principals, because an OIDC provider can supply any number of them. */
  #sweep(): void {
    const nowMs = this.#clock.now();
    if (nowMs < this.#sweepAtMs) return;
    this.#sweepAtMs = nowMs + sweepIntervalMs;
    for (const lanes of Object.values(this.#lanes))
      for (const [name, { queues, lastActiveMs }] of lanes)
        if (queues.size === 0 && nowMs - lastActiveMs > sweepIntervalMs) lanes.delete(name);
  }
}
