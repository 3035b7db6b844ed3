/**
 * The system clock. It avoids the global timers: one that a test had faked for a moment would never
 * fire, which would end a chain of heartbeats for good.
 */

import { openSync, readSync } from 'node:fs';
import { performance } from 'node:perf_hooks';
import { clearTimeout, setImmediate, setTimeout } from 'node:timers';
import { Queue } from '../../model/primitives/queue.ts';
import { bindActivity, endCharge } from '../activity.ts';
import type { Clock, Timer } from '../clock.ts';

/** The longest delay that `setTimeout` supports. A longer one would fire immediately. */
const maxTimerMs = 2 ** 31 - 1;

export const nodeClock: Clock = {
  now: () => performance.now(),
  wall: () => Date.now(),
  after: (ms, callback) => startTimer(performance.now() + ms, callback),
  soon: (callback) => {
    setImmediate(bindActivity(callback));
  },
  stage: (callback) => {
    stages.push(bindActivity(callback));
    scheduleStages();
  },
};

/** A follower has the longest chain: write, report, send. Longer ones continue in the next tick. */
const maxStageDepth = 3;
const stages = new Queue<() => void>();
let areStagesScheduled = false;

function scheduleStages(): void {
  if (areStagesScheduled || stages.length === 0) return;
  areStagesScheduled = true;
  setImmediate(runStages);
}

function runStages(): void {
  try {
    for (let depth = 0; depth < maxStageDepth; depth++)
      for (let left = stages.length; left > 0; left--) {
        stages.shift()?.();
        // The next stage may work for another principal.
        endCharge();
      }
  } finally {
    areStagesScheduled = false;
    scheduleStages();
  }
}

/** Delays of at least this length get 1 ms extra, to avoid re-arming a timer that fired early. */
const coarseMs = 20;

function startTimer(dueMs: number, callback: () => void): Timer {
  let timer: NodeJS.Timeout;
  const arm = (remainingMs: number): void => {
    const ms = Math.ceil(remainingMs) + (remainingMs >= coarseMs ? 1 : 0);
    timer = setTimeout(onTimeout, Math.min(maxTimerMs, Math.max(0, ms)));
  };
  const onTimeout = (): void => {
    const remainingMs = dueMs - performance.now();
    // Node rounds delays down to whole milliseconds and can fire early, which Clock forbids.
    if (remainingMs <= 0) callback();
    else arm(remainingMs);
  };
  arm(dueMs - performance.now());
  return { cancel: () => clearTimeout(timer) };
}

/** Stays open, because a busy node reads it fifty times a second. */
let schedulerStats: number | undefined;
const statsBuffer = Buffer.alloc(32);

/** The thread's CPU time on Linux. Elsewhere it is that of the process, which is an upper bound. */
export function threadCpuMs(): number {
  try {
    schedulerStats ??= openSync('/proc/thread-self/schedstat', 'r');
    const length = readSync(schedulerStats, statsBuffer, 0, statsBuffer.length, 0);
    const nanoseconds = Number.parseInt(statsBuffer.toString('latin1', 0, length), 10);
    if (nanoseconds > 0) return nanoseconds / 1e6;
  } catch {
    // The file does not exist, or the process is out of file descriptors.
  }
  const { user, system } = process.cpuUsage();
  return (user + system) / 1_000;
}
