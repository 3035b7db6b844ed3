/** Runs a range of seeds; the first that fails is told with the command that replays it. */
import { nothingLeftOut } from './cluster/reduction.ts';
import { runRange } from './seed-pool.ts';
import { replayCommand, type SeedRun } from './seed-run.ts';

const usual: SeedRun = {
  of: 'cluster',
  without: undefined,
  variants: [],
  reduction: nothingLeftOut,
};

/** What all seeds of a range reached together. Unless it is told otherwise it takes every processor. */
export async function runSeeds(
  from: number,
  to: number,
  { workers, ...special }: Partial<SeedRun> & { readonly workers?: number } = {},
): Promise<ReadonlyMap<string, number>> {
  const run = { ...usual, ...special };
  const reached = new Map<string, number>();
  for await (const result of runRange(run, { from, to, goesOn: () => true }, workers)) {
    if (result.violation !== undefined)
      throw new Error(`${result.violation}\nreplay with: ${replayCommand(run, result.seed)}`);
    for (const [what, count] of result.reached) reached.set(what, (reached.get(what) ?? 0) + count);
  }
  return reached;
}

/** Situations that a few hundred seeds have to come to: without them the run shows little. */
export const expectedSituations = [
  'elected',
  'quorum-campaign transfer',
  'quorum-stepped-down majority-unreachable',
  'quorum-stepped-down higher-term',
  'quorum-stepped-down removed',
  'quorum-log-truncated',
  'quorum-snapshot-installed',
  'quorum-log-repaired',
  'quorum-undisturbed',
  'damage-found',
  'add-voter done',
  'remove-voter done',
  'transfer done',
  'propose OUTCOME_UNKNOWN',
  'propose NOT_CONTROLLER',
];
