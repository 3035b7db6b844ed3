import { expect } from 'vitest';
import { RandomizedLogRun } from './randomized-log-run.ts';

const stepsPerRun = 500;

/** Runs an inclusive range of seeds and returns how often each scenario was reached. */
export async function runLogSeeds(from: number, to: number): Promise<ReadonlyMap<string, number>> {
  const reached = new Map<string, number>();
  for (let seed = from; seed <= to; seed++) {
    const run = new RandomizedLogRun(seed);
    try {
      await run.run(stepsPerRun);
    } catch (error) {
      throw new Error(`the randomized log test failed with seed ${seed}`, { cause: error });
    }
    for (const [scenario, count] of run.reached)
      reached.set(scenario, (reached.get(scenario) ?? 0) + count);
  }
  return reached;
}

/** Guards against a vacuous pass: every important scenario must have occurred. */
export function expectReached(reached: ReadonlyMap<string, number>): void {
  for (const scenario of [
    'recovered torn',
    'recovered whole',
    'crash during truncation',
    'recreated',
    'compaction done',
    'compaction partial',
    'crash during compaction',
    'short write',
    'flush failed',
    'disk hung',
    'disk full',
    'reserve kept',
    'bad batch found',
    'read inline',
    'misplaced batch found',
    'damage reported',
    'damage left in place',
    'retained',
    'log reset',
    'crash during shutdown',
    'recreated during a journal write',
  ]) {
    expect(reached.get(scenario) ?? 0, scenario).toBeGreaterThan(0);
  }
}
