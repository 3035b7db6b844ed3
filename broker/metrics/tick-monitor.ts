/**
 * Measures every iteration of the event loop, and logs a long one with the operation that took most of it.
 *
 * Ticks are measured in the thread's CPU time, so that a busy machine or a paused process is not
 * blamed on a request. That clock costs a system call, so it is read only after every few
 * milliseconds of work, and a tick can be overstated by that much.
 */
import { performance } from 'node:perf_hooks';
import {
  type Activity,
  type ActivityTracker,
  trackActivities,
  whenCallbackEnds,
} from '../../proto/runtime/activity.ts';
import type { Logger } from '../../proto/runtime/logger.ts';
import { nodeClock, threadCpuMs } from '../../proto/runtime/node/node-clock.ts';
import { RateLimitedLogger } from '../../proto/runtime/rate-limited-logger.ts';

const longTickMs = 100;
/** A tick of this length endangers heartbeats, so it is logged as a warning. */
const stallMs = 500;
const cpuReadIntervalMs = 20;
/** Work without a label, such as garbage collection between callbacks. */
const unlabelled = 'other';

export interface TickStats {
  maxCpuMs: number;
  /** The number of long ticks, by operation. */
  readonly longTicks: Map<string, number>;
}

/** This process's ticks since `monitorTicks` was called. */
export const processTicks: TickStats = { maxCpuMs: 0, longTicks: new Map([[unlabelled, 0]]) };

/** Monotonic clocks, in milliseconds. */
interface ThreadClocks {
  now(): number;
  /** The time that the event loop has spent waiting for events. */
  idle(): number;
  cpu(): number;
}

const threadClocks: ThreadClocks = {
  now: () => performance.now(),
  idle: () => performance.nodeTiming.idleTime,
  cpu: threadCpuMs,
};

/** Starts monitoring this thread, and returns a function that stops it. */
export function monitorTicks(
  logger: Logger,
  stats = processTicks,
  clocks = threadClocks,
): () => void {
  const monitor = new TickMonitor(logger, stats, clocks);
  // An unreferenced immediate runs in each iteration, but lets an idle loop sleep.
  const onTick = (): void => {
    immediate = setImmediate(onTick).unref();
    monitor.endTick();
  };
  let immediate = setImmediate(onTick).unref();
  trackActivities(monitor);
  return () => {
    clearImmediate(immediate);
    trackActivities(undefined);
  };
}

interface Span {
  readonly activity: Activity;
  readonly ms: number;
}

class TickMonitor implements ActivityTracker {
  current: Activity | undefined;
  readonly #logger: RateLimitedLogger;
  readonly #stats: TickStats;
  readonly #clocks: ThreadClocks;
  #spans: Span[] = [];
  #spanStartMs = 0;
  /** The loop's total busy time when this tick began. */
  #tickStartBusyMs: number;
  #lastReading: { readonly busyMs: number; readonly cpuMs: number };

  constructor(logger: Logger, stats: TickStats, clocks: ThreadClocks) {
    this.#logger = new RateLimitedLogger(logger, nodeClock, { windowMs: 60_000, burst: 10 });
    this.#stats = stats;
    this.#clocks = clocks;
    this.#tickStartBusyMs = clocks.now() - clocks.idle();
    this.#lastReading = { busyMs: this.#tickStartBusyMs, cpuMs: clocks.cpu() };
  }

  enter(activity: Activity): void {
    if (this.current === undefined) whenCallbackEnds(this.#leave);
    this.#switchTo(activity);
  }

  endTick(): void {
    const busyMs = this.#clocks.now() - this.#clocks.idle();
    const durationMs = busyMs - this.#tickStartBusyMs;
    this.#tickStartBusyMs = busyMs;
    const previous = this.#lastReading;
    if (busyMs - previous.busyMs >= cpuReadIntervalMs) {
      this.#lastReading = { busyMs, cpuMs: this.#clocks.cpu() };
      this.#record(Math.min(durationMs, this.#lastReading.cpuMs - previous.cpuMs), durationMs);
    }
    if (this.#spans.length > 0) this.#spans = [];
  }

  readonly #leave = (): void => this.#switchTo(undefined);

  #switchTo(next: Activity | undefined): void {
    const nowMs = this.#clocks.now();
    if (this.current !== undefined)
      this.#spans.push({ activity: this.current, ms: nowMs - this.#spanStartMs });
    this.current = next;
    this.#spanStartMs = nowMs;
  }

  #record(cpuMs: number, durationMs: number): void {
    const stats = this.#stats;
    stats.maxCpuMs = Math.max(stats.maxCpuMs, cpuMs);
    if (cpuMs <= longTickMs) return;
    const { activity, ms } = largestShare(this.#spans, durationMs);
    const { operation } = activity;
    stats.longTicks.set(operation, (stats.longTicks.get(operation) ?? 0) + 1);
    const level = cpuMs > stallMs ? 'warn' : 'info';
    this.#logger[level](
      'long-tick',
      'The event loop was blocked, which delayed all requests and heartbeats on this node.',
      {
        ...activity,
        cpuMs: Math.round(cpuMs),
        durationMs: Math.round(durationMs),
        operationMs: Math.round(ms),
      },
      `${level} ${operation}`,
    );
  }
}

/** The operation and principal whose spans add up to the most time. */
function largestShare(spans: readonly Span[], durationMs: number): Span {
  let largest: Span = {
    activity: { operation: unlabelled, principal: undefined },
    ms: spans.reduce((rest, { ms }) => rest - ms, durationMs),
  };
  const totals = new Map<string, number>();
  for (const span of spans) {
    const key = `${span.activity.operation} ${span.activity.principal}`;
    const ms = (totals.get(key) ?? 0) + span.ms;
    totals.set(key, ms);
    if (ms > largest.ms) largest = { ...span, ms };
  }
  return largest;
}
