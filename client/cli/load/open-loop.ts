/**
 * An open-loop load generator. Latency is measured from each record's scheduled send time, even if
 * it was sent late, which avoids coordinated omission.
 */
import { sharedNow } from './latency-histogram.ts';

export interface OpenLoop {
  readonly count: number;
  readonly recordsPerSecond: number;
  /** Stops further sends. */
  readonly signal?: AbortSignal;
  /** Sends one record and calls `onSettled` when done. `dueMs` is in `sharedNow` time. */
  readonly send: (index: number, dueMs: number, onSettled: () => void) => void;
}

const tickMs = 1;
const startDelayMs = 50;
/** A generator that is behind schedule yields after this many sends, to let responses through. */
const maxSendsPerTick = 1000;

/** Resolves once every record that was sent has succeeded or failed. */
export function runOpenLoop(loop: OpenLoop): Promise<void> {
  const { count, recordsPerSecond, signal, send } = loop;
  const intervalMs = 1000 / recordsPerSecond;
  const startMs = sharedNow() + startDelayMs;
  let sent = 0;
  let settled = 0;
  return new Promise((resolve) => {
    const isDoneSending = (): boolean => sent === count || signal?.aborted === true;
    const endIfDone = (): void => {
      if (isDoneSending() && settled === sent) resolve();
    };
    const settle = (): void => {
      settled++;
      endIfDone();
    };
    const tick = (): void => {
      const due = Math.min(count, Math.floor((sharedNow() - startMs) / intervalMs) + 1);
      const end = signal?.aborted === true ? sent : Math.min(due, sent + maxSendsPerTick);
      for (; sent < end; sent++) send(sent, startMs + sent * intervalMs, settle);
      if (isDoneSending()) endIfDone();
      else if (sent < due) setImmediate(tick);
      else setTimeout(tick, tickMs);
    };
    setTimeout(tick, startDelayMs);
  });
}
