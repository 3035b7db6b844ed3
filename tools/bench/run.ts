/**
 * Collects the samples of a benchmark in interleaved rounds, and builds its result. The order of the rows
 * reverses every round, so that drift in the machine's speed affects them equally.
 */

import { HighwaterError } from '../../proto/model/errors.ts';
import { packageVersion } from '../../proto/runtime/node/package-files.ts';
import type { Output } from '../lib/command-line/output.ts';
import { formatFigure, median } from '../lib/report/figures.ts';
import { type DiskFacts, describeMachine } from './machine.ts';
import { type BenchResult, type Figures, type Row, resultFormat } from './result.ts';

/** For each row, by name, the function that takes one sample. It rejects if the sample is invalid. */
export type Contenders = Readonly<Record<string, () => Promise<Figures>>>;

type RowDetails = Pick<Row, 'scenario' | 'timeline'>;

const warmUpRounds = { min: 3, max: 10 };
const maxWarmSpread = 1.15;

export class Run {
  readonly #name: string;
  readonly #output: Pick<Output, 'note' | 'status'>;
  readonly #length: 'short' | 'long';
  readonly #machine = describeMachine();
  readonly #startedAt = new Date();
  readonly #samples = new Map<string, Figures[]>();
  readonly #details = new Map<string, RowDetails>();
  readonly #errors: string[] = [];
  readonly #failedRows = new Set<string>();

  /** A short run ends at its first invalid sample. A long one goes on without that row, and prints every sample. */
  constructor(name: string, output: Pick<Output, 'note' | 'status'>, length: 'short' | 'long') {
    this.#name = name;
    this.#output = output;
    this.#length = length;
  }

  get hasEnded(): boolean {
    return this.#length === 'short' && this.#errors.length > 0;
  }

  readonly invalid = (reason: string): void => {
    this.#errors.push(reason);
    if (this.#length === 'long') this.#output.note(`Invalid: ${reason}`);
  };

  /** Runs `count` unmeasured rounds. */
  async warmUp(count: number, contenders: Contenders): Promise<void> {
    for (let round = 1; round <= count; round++)
      for (const [name, take] of Object.entries(contenders)) await this.take(name, 'Warm-up', take);
  }

  /**
   * Runs three to ten unmeasured rounds of each row, until two in succession agree on `figure` within 15%.
   * If none do, the run is invalid: it might be measuring a JIT compiler.
   */
  async warmUpUntilStable(figure: string, contenders: Contenders): Promise<void> {
    for (const [name, take] of Object.entries(contenders)) {
      const values: number[] = [];
      while (!isStable(values) && values.length < warmUpRounds.max)
        values.push((await this.take(name, 'Warm-up', take))?.[figure] ?? Number.NaN);
      if (!isStable(values) && !this.#failedRows.has(name))
        this.invalid(
          `${name} did not warm up: ${figure} was ${values.map(formatFigure).join('; ')}`,
        );
    }
  }

  /** Samples every row once in each of `count` rounds, one at a time. */
  async measure(count: number, contenders: Contenders): Promise<void> {
    const order = Object.entries(contenders);
    for (let round = 1; round <= count; round++, order.reverse())
      for (const [name, take] of order) {
        const figures = await this.take(name, `Round ${round} of ${count}`, take);
        if (figures !== undefined) this.record(name, figures);
      }
  }

  /** Takes a sample without recording it. Returns undefined, and makes the run invalid, if that fails. */
  async take(name: string, step: string, take: Contenders[string]): Promise<Figures | undefined> {
    if (this.hasEnded || this.#failedRows.has(name)) return undefined;
    this.#output.status(`${step}: ${name}`);
    try {
      const figures = await take();
      const texts = Object.entries(figures).map(([key, value]) => `${key}=${formatFigure(value)}`);
      if (this.#length === 'long') this.#output.note(`${step}: ${name}: ${texts.join(' ')}`);
      return figures;
    } catch (caught) {
      const code = caught instanceof HighwaterError ? ` [${caught.code}]` : '';
      this.#failedRows.add(name);
      this.invalid(`${name}: ${HighwaterError.from(caught).message}${code}`);
      return undefined;
    }
  }

  /** Leaves out figures that could not be measured, such as CPU time without `/proc`. */
  record(name: string, figures: Figures): void {
    const kept = Object.entries(figures)
      .filter(([, value]) => Number.isFinite(value))
      .map(([key, value]) => [key, Number.isInteger(value) ? value : Number(value.toPrecision(5))]);
    this.#samples.set(name, [...this.samplesOf(name), Object.fromEntries(kept) as Figures]);
  }

  describe(name: string, details: RowDetails): void {
    this.#details.set(name, { ...this.#details.get(name), ...details });
  }

  /** Adds the figure `key` to a row: its `figure` divided by that of `reference` in the same round. */
  addRatio(name: string, key: string, figure: string, reference: string): void {
    const theirs = this.samplesOf(reference);
    const samples = this.samplesOf(name).map((sample, round) => {
      const ratio = (sample[figure] ?? Number.NaN) / (theirs[round]?.[figure] ?? Number.NaN);
      return Number.isFinite(ratio) ? { ...sample, [key]: Number(ratio.toPrecision(3)) } : sample;
    });
    if (samples.length > 0) this.#samples.set(name, samples);
  }

  samplesOf(name: string): readonly Figures[] {
    return this.#samples.get(name) ?? [];
  }

  /** NaN if the row has no such figure. */
  median(name: string, figure: string): number {
    return summarize(this.samplesOf(name))[figure]?.median ?? Number.NaN;
  }

  finish(conditions: BenchResult['conditions'], disk?: DiskFacts): BenchResult {
    this.#output.status('');
    const names = new Set([...this.#details.keys(), ...this.#samples.keys()]);
    const rows = Array.from(names, (name) => {
      const samples = this.samplesOf(name);
      return { name, ...this.#details.get(name), summary: summarize(samples), samples };
    });
    return {
      format: resultFormat,
      name: this.#name,
      version: packageVersion(),
      startedAt: this.#startedAt.toISOString(),
      seconds: (Date.now() - this.#startedAt.getTime()) / 1_000,
      valid: this.#errors.length === 0,
      errors: this.#errors,
      warnings: [],
      machine: { ...this.#machine, ...disk },
      conditions,
      rows: rows.filter(({ samples }) => samples.length > 0),
    };
  }
}

export function summarize(samples: readonly Figures[]): Row['summary'] {
  const spreads = Array.from(new Set(samples.flatMap((sample) => Object.keys(sample))), (key) => {
    const values = samples.flatMap((sample) => sample[key] ?? []);
    return [key, { median: median(values), min: Math.min(...values), max: Math.max(...values) }];
  });
  return Object.fromEntries(spreads) as Row['summary'];
}

function isStable(values: readonly number[]): boolean {
  const last = values.slice(-2);
  return (
    values.length >= warmUpRounds.min && Math.max(...last) <= maxWarmSpread * Math.min(...last)
  );
}
