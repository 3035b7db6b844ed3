/** Where the rules of logs, disks and stores are broken: walks over a crashing disk in memory. */
import { RandomizedLogRun } from '../broker/storage/randomized/randomized-log-run.ts';
import { runRandomizedStore } from '../controller/raft/randomized-store.ts';
import { rulesFor } from './core-rules.ts';
import type { Harness } from './harnesses.ts';

export const logHarnesses: readonly Harness[] = [
  logWalkOf('walk of logs', 250),
  logWalkOf('walk of logs, harmed', 250, true),
  {
    name: 'walk of a quorum store',
    cores: ['store'],
    seedsMax: 5_000,
    run: (mutant, seed) =>
      runRandomizedStore(seed, rulesFor('store', mutant)).then(() => undefined, firstCause),
  },
];

function logWalkOf(name: string, steps: number, isHarmed = false): Harness {
  return {
    name,
    cores: ['log'],
    seedsMax: 5_000,
    run: async (mutant, seed) => {
      const walk = new RandomizedLogRun(seed, rulesFor('log', mutant), isHarmed);
      try {
        await walk.run(steps);
        return undefined;
      } catch (caught) {
        return firstCause(caught);
      }
    },
  };
}

/** A walk takes nothing for granted: whatever the log throws at it is a breach. */
function firstCause(caught: unknown): string {
  if (!(caught instanceof Error)) return String(caught);
  if (caught.cause !== undefined) return firstCause(caught.cause);
  return caught.message.replace('invariant violated; this must hold: ', '');
}
