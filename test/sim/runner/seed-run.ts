/** Runs one seed from a plain-data description that can be sent to a worker process. */
import { simulateDisaster } from '../backup/simulate.ts';
import type { Reduction } from '../cluster/reduction.ts';
import { simulateCluster } from '../cluster/simulate.ts';
import type { Variant } from '../cluster/variants/variants.ts';
import { simulateDamage } from '../damage/simulate.ts';
import { simulateOperator } from '../operator/simulate.ts';
import { simulateQuorum } from '../quorum/simulate.ts';
import type { RunResult } from '../world.ts';

export interface SeedRun {
  readonly of: 'cluster' | 'quorum' | 'backup' | 'damage' | 'operator';
  /** The name of a mutant from test/faults/mutants. The caller must load this module with it applied. */
  readonly mutant: string | undefined;
  readonly variants: readonly Variant[];
  readonly reduction: Reduction;
}

/** The message that asks a worker to run a seed. */
export interface SeedRequest {
  readonly run: SeedRun;
  readonly seed: number;
}

export interface SeedResult extends RunResult {
  readonly cpuMs: number;
}

function runSeed(run: SeedRun, seed: number): Promise<RunResult> {
  const { variants, reduction } = run;
  if (run.of === 'backup') return simulateDisaster(seed);
  if (run.of === 'damage') return simulateDamage(seed);
  if (run.of === 'operator') return simulateOperator(seed);
  return run.of === 'quorum'
    ? simulateQuorum(seed)
    : simulateCluster(seed, { variants, reduction });
}

/** Runs a seed and measures its CPU time. */
export async function runTimed(run: SeedRun, seed: number): Promise<SeedResult> {
  const before = process.cpuUsage();
  const result = await runSeed(run, seed);
  const { user, system } = process.cpuUsage(before);
  return { ...result, cpuMs: (user + system) / 1000 };
}

/** Returns the command that replays the seed with the same options. */
export function replayCommand({ of, mutant, variants, reduction }: SeedRun, seed: number): string {
  const words = ['npm run suite -- sim --', `--of ${of}`, `--seed ${seed}`];
  if (mutant !== undefined) words.push(`--mutant ${mutant}`);
  words.push(...variants.map((name) => `--${name}`));
  if (of === 'cluster' && variants.length === 0) words.push('--plain');
  if (reduction.faults !== undefined)
    words.push(`--faults ${reduction.faults.join(',') || 'none'}`);
  if (reduction.leftOut.length > 0) words.push(`--leave-out ${reduction.leftOut.join(',')}`);
  return words.join(' ');
}
