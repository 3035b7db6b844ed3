/**
 * Runs contenders in interleaved rounds and summarizes the samples. The order reverses every round
 * (A B, B A, …), so that drift in machine speed affects all contenders equally.
 */

import { formatFigure, median } from '../../client/cli/report/figures.ts';
import type { BenchContext, BenchOutcome } from './bench.ts';
import { type Figures, formatFigures } from './figures.ts';

/** The sides of a comparison, by name. Each function runs one round. */
export type Contenders = Readonly<Record<string, () => Promise<Figures>>>;

type Reporter = Pick<BenchContext, 'progress' | 'invalid'>;

const minWarmUpRounds = 3;
const maxWarmUpRounds = 6;
const maxWarmSpread = 1.15;

/**
 * Collects samples under the key `<contender>_<figure>`, and prints each one. A contender that throws
 * invalidates the run and is left out of later rounds, while the others continue.
 */
export class Rounds {
  readonly #reporter: Reporter;
  readonly #samples: Record<string, number[]> = {};
  readonly #failed = new Set<string>();

  constructor(reporter: Reporter) {
    this.#reporter = reporter;
  }

  /** Runs `count` unmeasured rounds. */
  async warmUp(count: number, contenders: Contenders): Promise<void> {
    for (let round = 1; round <= count; round++)
      for (const [name, run] of Object.entries(contenders))
        await this.#run(name, `warm-up ${round}`, run);
  }

  /**
   * Runs three to six unmeasured rounds of each contender, until two in succession agree on `figure`
   * within 15%. If none do, the run is invalid: it might be measuring a JIT compiler.
   */
  async warmUpUntilStable(figure: string, contenders: Contenders): Promise<void> {
    for (const [name, run] of Object.entries(contenders)) {
      const values: number[] = [];
      while (!isStable(values) && values.length < maxWarmUpRounds) {
        const figures = await this.#run(name, `warm-up ${values.length + 1}`, run);
        values.push(figures[figure] ?? Number.NaN);
      }
      if (!isStable(values) && !this.#failed.has(name))
        this.#reporter.invalid(
          `${name} did not warm up: ${figure} was ${values.map(formatFigure).join('; ')}`,
        );
    }
  }

  /** Runs every contender once in each of `count` rounds, one at a time. */
  async measure(count: number, contenders: Contenders): Promise<void> {
    const order = Object.entries(contenders);
    for (let round = 1; round <= count; round++) {
      for (const [name, run] of order) {
        const figures = await this.#run(name, `round ${round}/${count}`, run);
        for (const [figure, value] of Object.entries(figures))
          (this.#samples[`${name}_${figure}`] ??= []).push(value);
      }
      order.reverse();
    }
  }

  /** Adds the samples `key`: each sample of `ours` divided by that of `reference` in the same round. */
  addRatio(key: string, ours: string, reference: string): void {
    const ratios = (this.#samples[ours] ?? [])
      .map((value, round) => value / (this.#samples[reference]?.[round] ?? Number.NaN))
      .filter(Number.isFinite);
    if (ratios.length === 0) return;
    this.#samples[key] = ratios;
    this.#reporter.progress(`${key}: ${ratios.map(formatFigure).join('; ')}`);
  }

  /** Returns the median of a key's samples, or NaN if it has none. */
  median(key: string): number {
    return median(this.#samples[key] ?? []);
  }

  /** Returns the samples, with their medians and `extra` as the figures. */
  summarize(extra: Figures = {}): Pick<BenchOutcome, 'figures' | 'samples'> {
    const medians = Object.keys(this.#samples).map((key) => [key, this.median(key)] as const);
    return { figures: { ...Object.fromEntries(medians), ...extra }, samples: this.#samples };
  }

  async #run(name: string, round: string, run: () => Promise<Figures>): Promise<Figures> {
    if (this.#failed.has(name)) return {};
    try {
      const figures = await run();
      this.#reporter.progress(`${name} ${round}: ${formatFigures(figures)}`);
      return figures;
    } catch (error) {
      this.#failed.add(name);
      this.#reporter.invalid(`${name} failed in ${round}: ${String(error)}`);
      return {};
    }
  }
}

function isStable(values: readonly number[]): boolean {
  const last = values.slice(-2);
  return values.length >= minWarmUpRounds && Math.max(...last) <= maxWarmSpread * Math.min(...last);
}
