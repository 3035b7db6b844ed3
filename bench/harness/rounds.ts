/**
 * Runs contenders in interleaved rounds and summarizes the samples. The order reverses every round
 * (A B, B A, …), so that drift in machine speed affects all contenders equally.
 */

/** One side of a comparison. It yields one sample per round. */
interface Contender<Name extends string> {
  readonly name: Name;
  measure(round: number): Promise<number>;
}

/** Each contender's samples, in round order. */
export type Rounds<Name extends string> = Readonly<Record<Name, readonly number[]>>;

/** Runs every contender once in each round, one at a time. */
export async function interleave<Name extends string>(
  count: number,
  contenders: ReadonlyArray<Contender<Name>>,
): Promise<Rounds<Name>> {
  const taken = Object.fromEntries(contenders.map(({ name }) => [name, [] as number[]])) as Record<
    Name,
    number[]
  >;
  for (let round = 0; round < count; round++) {
    const order = round % 2 === 0 ? contenders : [...contenders].reverse();
    for (const contender of order) taken[contender.name].push(await contender.measure(round));
  }
  return taken;
}

export const warmUpNote =
  'all contenders run the same unmeasured rounds until none gets faster, up to a round limit';

/** Warm-up ends after this many consecutive rounds without improvement. */
const steadyRounds = 2;

/**
 * Warms up the JIT with unmeasured rounds, until no contender beats its own best by the factor
 * `minGain`. Contenders with more code take longer to stabilize.
 */
export async function warmUpUntilStable(
  maxRounds: number,
  contenders: ReadonlyArray<Contender<string>>,
  minGain = 1.03,
): Promise<void> {
  const best = new Map<string, number>();
  let without = 0;
  for (let round = 0; round < maxRounds && without < steadyRounds; round++) {
    without++;
    for (const [name, [value = 0]] of Object.entries(await interleave(1, contenders))) {
      const before = best.get(name) ?? 0;
      if (value > before * minGain) without = 0;
      best.set(name, Math.max(before, value));
    }
  }
}

/** Divides each sample by the reference sample of the same round. */
export function ratios(ours: readonly number[], reference: readonly number[]): number[] {
  return ours.map((value, round) => value / (reference[round] ?? Number.NaN));
}

/** Returns the name with the highest median. */
export function strongest<Name extends string>(rounds: Rounds<Name>, names: readonly Name[]): Name {
  const [first, ...others] = names;
  if (first === undefined) throw new Error('at least one reference contender is required');
  return others.reduce(
    (best, name) => (median(rounds[name]) > median(rounds[best]) ? name : best),
    first,
  );
}

/** Returns the median, or NaN for an empty list. */
export function median(values: readonly number[]): number {
  const sorted = [...values].sort((a, b) => a - b);
  const middle = sorted.length >> 1;
  const upper = sorted[middle] ?? Number.NaN;
  return sorted.length % 2 === 1 ? upper : ((sorted[middle - 1] ?? Number.NaN) + upper) / 2;
}

/** Returns the nearest-rank percentile, or NaN for an empty list. */
export function percentile(values: readonly number[], percent: number): number {
  const sorted = [...values].sort((a, b) => a - b);
  const rank = Math.ceil((percent / 100) * sorted.length);
  return sorted[Math.min(sorted.length, Math.max(1, rank)) - 1] ?? Number.NaN;
}
