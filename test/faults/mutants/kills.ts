/** Decides whether a seed kills a mutant, and keeps the killing seeds in kills.json. */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { inspect } from 'node:util';
import type { Harness, SeedRunner } from './harnesses.ts';

/** Seeds by mutant name, then by harness name. */
type Kills = Record<string, Record<string, number>>;

export interface Verdict {
  readonly kind: 'killed' | 'survived' | 'crashed' | 'fails unpatched';
  readonly detail: string;
}

const path = join(import.meta.dirname, 'kills.json');

/** Matched as text, because the simulators and the product wrap errors or keep only the message. */
const programmingError =
  /(Reference|Type|Syntax)Error|is not (defined|a function|iterable)|Cannot (read|set) properties/;

/**
 * A seed kills a mutant if it finds a violation with the patch and none without. A programming
 * error does not count: it means that the patch is stale, not that a check noticed the bug.
 */
export async function tryKill(
  mutant: string,
  harness: Pick<Harness, 'load'>,
  seed: number,
): Promise<Verdict> {
  const failure = await runSeed(await harness.load(mutant), seed);
  if (failure === undefined) return { kind: 'survived', detail: '' };
  const baseline = await runSeed(await harness.load(undefined), seed);
  if (baseline !== undefined) return { kind: 'fails unpatched', detail: inspect(baseline) };
  const detail = inspect(failure, { depth: 8 });
  if (programmingError.test(detail)) return { kind: 'crashed', detail };
  return { kind: 'killed', detail: summarize(failure) };
}

/** Returns the error with which the seed fails, if any. */
async function runSeed(run: SeedRunner, seed: number): Promise<unknown> {
  try {
    await run(seed);
    return undefined;
  } catch (error) {
    return error;
  }
}

/** The first line of the root cause. */
function summarize(error: unknown): string {
  if (!(error instanceof Error)) return String(error);
  return error.cause === undefined ? error.message.replace(/\n.*/s, '') : summarize(error.cause);
}

export function readKills(): Kills {
  return JSON.parse(readFileSync(path, 'utf8')) as Kills;
}

/** Replaces the recorded seeds of a mutant. */
export function saveKills(mutant: string, seeds: Kills[string]): void {
  writeFileSync(path, `${JSON.stringify({ ...readKills(), [mutant]: seeds }, undefined, 2)}\n`);
}
