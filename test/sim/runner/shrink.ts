/**
 * Minimizes a failing run by delta debugging. It first omits whole components, then ever smaller
 * chunks of faults, as long as the same invariant still fails.
 */
import { type Reduction, reducibleParts } from '../cluster/reduction.ts';

/** Limits shrinking to about a minute. */
const maxRuns = 60;

/** `fails` runs a reduced simulation and returns whether the same invariant is violated. */
export async function shrink(
  faultCount: number,
  fails: (reduction: Reduction) => Promise<boolean>,
): Promise<Reduction> {
  const attempts = new Attempts(fails);
  for (const part of reducibleParts) {
    const { best } = attempts;
    await attempts.keepIfFails({ ...best, leftOut: [...best.leftOut, part] });
  }
  if (await attempts.keepIfFails({ ...attempts.best, faults: [] })) return attempts.best;
  let faults = Array.from({ length: faultCount }, (_, index) => index + 1);
  for (let size = Math.ceil(faults.length / 2); size >= 1; size = size === 1 ? 0 : (size + 1) >> 1)
    faults = await dropChunks(attempts, faults, size);
  return attempts.best;
}

class Attempts {
  readonly #fails: (reduction: Reduction) => Promise<boolean>;
  #runs = 0;
  /** The smallest run that fails. */
  best: Reduction = { faults: undefined, leftOut: [] };

  constructor(fails: (reduction: Reduction) => Promise<boolean>) {
    this.#fails = fails;
  }

  async keepIfFails(reduction: Reduction): Promise<boolean> {
    if (this.#runs >= maxRuns) return false;
    this.#runs++;
    if (!(await this.#fails(reduction))) return false;
    this.best = reduction;
    return true;
  }
}

/** Drops each chunk of `size` consecutive faults that the failure does not need. */
async function dropChunks(attempts: Attempts, faults: number[], size: number): Promise<number[]> {
  let left = faults;
  for (let at = 0; at < left.length;) {
    const fewer = [...left.slice(0, at), ...left.slice(at + size)];
    if (await attempts.keepIfFails({ ...attempts.best, faults: fewer })) left = fewer;
    else at += size;
  }
  return left;
}
