/** Runs one seed from a plain-data description that can be sent to a worker process. */
import { everyRule, type Rules } from '../../../controller/raft/core/rules.ts';
import { brokenNodeRules } from '../cluster/broken-rules.ts';
import type { Reduction } from '../cluster/reduction.ts';
import { simulateCluster } from '../cluster/simulate.ts';
import type { Variant } from '../cluster/variants/variants.ts';
import { simulateQuorum } from '../quorum/simulate.ts';
import type { RunResult } from '../world.ts';

export interface SeedRun {
  readonly of: 'cluster' | 'quorum';
  /** The rule that is broken, by its name. */
  readonly without: string | undefined;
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

export function runSeed(run: SeedRun, seed: number): Promise<RunResult> {
  const { without, variants, reduction } = run;
  if (run.of === 'quorum') return simulateQuorum(seed, brokenRules(without));
  const rules = without === undefined ? undefined : brokenNodeRules(without);
  return simulateCluster(seed, { rules, variants, reduction });
}

/** Runs a seed and measures its CPU time. */
export async function runTimed(run: SeedRun, seed: number): Promise<SeedResult> {
  const before = process.cpuUsage();
  const result = await runSeed(run, seed);
  const { user, system } = process.cpuUsage(before);
  return { ...result, cpuMs: (user + system) / 1000 };
}

/** Returns the command that replays the seed with the same options. */
export function replayCommand({ of, without, variants, reduction }: SeedRun, seed: number): string {
  const words = ['npm run sim --', `--of ${of}`, `--seed ${seed}`];
  if (without !== undefined) words.push(`--without ${without}`);
  words.push(...variants.map((name) => `--${name}`));
  if (reduction.faults !== undefined)
    words.push(`--faults ${reduction.faults.join(',') || 'none'}`);
  if (reduction.leftOut.length > 0) words.push(`--leave-out ${reduction.leftOut.join(',')}`);
  return words.join(' ');
}

/** The rules of the quorum with one of them broken, by its name. */
function brokenRules(name: string | undefined): Rules {
  if (name === undefined) return everyRule;
  if (!Object.hasOwn(everyRule, name))
    throw new Error(`no rule ${name}; one of ${Object.keys(everyRule).join(', ')}`);
  return { ...everyRule, [name]: false };
}
