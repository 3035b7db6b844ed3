/**
 * Sends records on a fixed schedule, whether or not earlier ones have been acknowledged. A record's
 * latency counts from when it was due, even if it was sent late, so that a stall cannot hide.
 */

export interface OpenLoop {
  readonly count: number;
  readonly recordsPerSecond: number;
  /** When the first record is due, in `sharedNow` time. */
  readonly startMs: number;
  /** Stops further sends. */
  readonly signal: AbortSignal;
  /** Holds back the schedule while it is true. Delayed records keep their due times. */
  isBacklogged?(): boolean;
  /** Sends one record for each of the times from which latency counts. */
  send(dueTimes: readonly number[]): void;
}

/** Timers fire up to this late on an idle machine. That delay is the generator's, and is not counted. */
const timerSlackMs = 2;
/** A generator that is behind schedule yields after this many records, to let responses through. */
const maxRecordsPerTick = 1_000;

const monotonicOriginMs = Number(process.hrtime.bigint()) / 1e6 - performance.now();

/** Monotonic time in milliseconds that is comparable between processes on one machine. */
export function sharedNow(): number {
  return monotonicOriginMs + performance.now();
}

/** Resolves once the last record has been sent. It does not keep the process alive. */
export async function runOpenLoop(loop: OpenLoop): Promise<void> {
  const { count, startMs, signal } = loop;
  const dueMs = (index: number): number => startMs + (index * 1_000) / loop.recordsPerSecond;
  for (let sent = 0; sent < count;) {
    const isBlocked = loop.isBacklogged?.() === true;
    const waitMs = Math.max(dueMs(sent) - sharedNow(), isBlocked ? 1 : 0);
    await new Promise((resolve) =>
      waitMs > 0 ? setTimeout(resolve, Math.ceil(waitMs)).unref() : setImmediate(resolve),
    );
    if (signal.aborted) return;
    const nowMs = sharedNow();
    const end = isBlocked ? sent : Math.min(count, sent + maxRecordsPerTick);
    const dueTimes: number[] = [];
    while (sent < end && dueMs(sent) <= nowMs)
      dueTimes.push(Math.min(nowMs, dueMs(sent++) + timerSlackMs));
    if (dueTimes.length > 0) loop.send(dueTimes);
  }
}
