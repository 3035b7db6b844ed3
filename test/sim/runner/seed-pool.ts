/**
 * Runs seeds in a pool of processes. Results come in seed order, so the outcome does not depend on
 * the number or speed of the workers.
 */
import { type ChildProcess, fork } from 'node:child_process';
import { availableParallelism, constants, setPriority } from 'node:os';
import { bundleMutant, importMutant } from '../../faults/mutants/mutants.ts';
import { nothingLeftOut } from '../cluster/reduction.ts';
import {
  replayCommand,
  runTimed,
  type SeedRequest,
  type SeedResult,
  type SeedRun,
} from './seed-run.ts';

/** How far the workers may run ahead of a slow seed. */
const maxSeedsAhead = 200;

export interface SeedRange {
  readonly from: number;
  readonly to: number;
  /** Called before each seed. Returning false ends the range early. */
  shouldContinue(): boolean;
}

/** Returns one worker per CPU, but no more than there are seeds. */
export function workersFor({ from, to }: SeedRange): number {
  return Math.min(availableParallelism(), to - from + 1);
}

/** Yields the result of each seed in order. */
export async function* runRange(
  run: SeedRun,
  range: SeedRange,
  workers = workersFor(range),
): AsyncGenerator<SeedResult, void, undefined> {
  // Even a single worker is faster than this process, because it runs a bundle.
  if (range.from === range.to) yield await runInThisProcess(run, range.from);
  else yield* runInProcesses(run, range, workers);
}

/** Runs one seed without a worker, on a patched copy of the code if the run has a mutant. */
export async function runInThisProcess(run: SeedRun, seed: number): Promise<SeedResult> {
  if (run.mutant === undefined) return runTimed(run, seed);
  const patched = await importMutant<{ runTimed: typeof runTimed }>(
    run.mutant,
    'test/sim/runner/seed-run.ts',
  );
  return patched.runTimed(run, seed);
}

async function* runInProcesses(
  run: SeedRun,
  range: SeedRange,
  count: number,
): AsyncGenerator<SeedResult, void, undefined> {
  const done = new Map<number, SeedResult>();
  let wake = (): void => undefined;
  let failure: Error | undefined;
  let nextToDispatch = range.from;
  let nextToYield = range.from;
  let end = range.to;
  const idle: ChildProcess[] = [];
  const dispatch = (): void => {
    while (
      idle.length > 0 &&
      nextToDispatch <= end &&
      nextToDispatch < nextToYield + maxSeedsAhead
    ) {
      if (!range.shouldContinue()) {
        end = nextToDispatch - 1;
        break;
      }
      const next: SeedRequest = { run, seed: nextToDispatch++ };
      idle.pop()?.send(next);
    }
  };
  const module = await bundleMutant(run.mutant, 'test/sim/runner/seed-worker.ts');
  const workers = Array.from({ length: count }, () => startWorker(module));
  for (const worker of workers) {
    worker.on('message', (result: SeedResult) => {
      done.set(result.seed, result);
      idle.push(worker);
      dispatch();
      wake();
    });
    worker.on('exit', (code, signal) => {
      failure ??= new Error(`a simulator worker exited unexpectedly: ${signal ?? code}`);
      wake();
    });
    idle.push(worker);
  }
  dispatch();
  try {
    while (nextToYield <= end) {
      const result = done.get(nextToYield);
      if (result === undefined) {
        if (failure !== undefined) throw failure;
        await new Promise<void>((resolve) => (wake = resolve));
        continue;
      }
      done.delete(nextToYield++);
      dispatch();
      yield result;
    }
  } finally {
    for (const worker of workers) {
      worker.removeAllListeners('exit');
      worker.disconnect();
    }
  }
}

/**
 * Starts a worker at low priority. Unlike tests on real time, a simulation tolerates CPU
 * starvation.
 */
function startWorker(module: string): ChildProcess {
  // Advanced serialization preserves maps and errors.
  const worker = fork(module, { serialization: 'advanced', execArgv: [] });
  if (worker.pid !== undefined) setPriority(worker.pid, constants.priority.PRIORITY_LOW);
  return worker;
}

const defaultRun: SeedRun = {
  of: 'cluster',
  mutant: undefined,
  variants: [],
  reduction: nothingLeftOut,
};

/**
 * Runs a range of seeds for a test and returns their combined coverage. Throws on the first
 * violation, with the replay command. Uses all CPUs by default.
 */
export async function runSeeds(
  from: number,
  to: number,
  { workers, ...overrides }: Partial<SeedRun> & { readonly workers?: number } = {},
): Promise<ReadonlyMap<string, number>> {
  const run = { ...defaultRun, ...overrides };
  const reached = new Map<string, number>();
  for await (const result of runRange(run, { from, to, shouldContinue: () => true }, workers)) {
    if (result.violation !== undefined)
      throw new Error(`${result.violation}\nreplay with: ${replayCommand(run, result.seed)}`);
    for (const [situation, count] of result.reached)
      reached.set(situation, (reached.get(situation) ?? 0) + count);
  }
  return reached;
}
