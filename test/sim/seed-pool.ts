/**
 * Runs many seeds in several processes. What they came to is handed on in the order of the seeds, so that
 * the outcome does not depend on how many processes there were or how fast each was.
 */
import { type ChildProcess, fork } from 'node:child_process';
import { availableParallelism, constants, setPriority } from 'node:os';
import { join } from 'node:path';
import { plainCode } from '../support/plain-code.ts';
import { runTimed, type SeedOrder, type SeedResult, type SeedRun } from './seed-run.ts';

/** Seeds that may be run ahead of one that takes long. */
const aheadMax = 200;
const workerModule = join(import.meta.dirname, 'seed-worker.ts');

export interface SeedRange {
  readonly from: number;
  readonly to: number;
  /** Asked before each seed; false: no more of them. */
  goesOn(): boolean;
}

/** As many as there are processors, and no more than seeds. */
export function workersFor({ from, to }: SeedRange): number {
  return Math.min(availableParallelism(), to - from + 1);
}

/** What each seed of the range came to, in order. */
export async function* runRange(
  run: SeedRun,
  range: SeedRange,
  workers = workersFor(range),
): AsyncGenerator<SeedResult, void, undefined> {
  if (workers > 1) {
    yield* runInProcesses(run, range, workers);
    return;
  }
  for (let seed = range.from; seed <= range.to && range.goesOn(); seed++)
    yield await runTimed(run, seed);
}

async function* runInProcesses(
  run: SeedRun,
  range: SeedRange,
  count: number,
): AsyncGenerator<SeedResult, void, undefined> {
  const done = new Map<number, SeedResult>();
  let wake = (): void => undefined;
  let failure: Error | undefined;
  let ordered = range.from;
  let taken = range.from;
  let end = range.to;
  const idle: ChildProcess[] = [];
  const order = (): void => {
    while (idle.length > 0 && ordered <= end && ordered < taken + aheadMax) {
      if (!range.goesOn()) {
        end = ordered - 1;
        break;
      }
      const next: SeedOrder = { run, seed: ordered++ };
      idle.pop()?.send(next);
    }
  };
  const module = await plainCode(workerModule);
  const workers = Array.from({ length: count }, () => startWorker(module));
  for (const worker of workers) {
    worker.on('message', (result: SeedResult) => {
      done.set(result.seed, result);
      idle.push(worker);
      order();
      wake();
    });
    worker.on('exit', (code, signal) => {
      failure ??= new Error(`a process of the simulator ended: ${signal ?? code}`);
      wake();
    });
    idle.push(worker);
  }
  order();
  try {
    while (taken <= end) {
      const result = done.get(taken);
      if (result === undefined) {
        if (failure !== undefined) throw failure;
        await new Promise<void>((resolve) => (wake = resolve));
        continue;
      }
      done.delete(taken++);
      order();
      yield result;
    }
  } finally {
    for (const worker of workers) {
      worker.removeAllListeners('exit');
      worker.disconnect();
    }
  }
}

/** Virtual time can wait: it gets what real clusters, or whoever works at this machine, leave of the processors. */
function startWorker(module: string): ChildProcess {
  // With maps and errors kept on the way.
  const worker = fork(module, { serialization: 'advanced', execArgv: [] });
  if (worker.pid !== undefined) setPriority(worker.pid, constants.priority.PRIORITY_LOW);
  return worker;
}
