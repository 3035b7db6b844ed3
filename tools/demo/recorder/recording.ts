/** Collects the facts of one run of a lesson, from which its replay and its report are drawn. */
import type { Bars, Fact, FactOf } from '../../console/lesson-messages.ts';
import { formatCount } from './wording.ts';

/** Of the samples of one state within this time, only the last is kept. */
const sampleWindowMs = 40;
/** How late a node's report may arrive, and still be matched with the samples of its moment. */
const maxLatenessMs = 5_000;
/** Bounds the memory of a lesson that hangs. Only the verdict is recorded beyond it. */
const maxFacts = 100_000;

export class Recording {
  readonly #facts: Fact[] = [];
  /** The recent samples of each state, oldest first, whether or not they were kept. */
  readonly #samples = new Map<string, Fact[]>();
  /** The recent times at which samples were kept. */
  #moments: number[] = [];
  readonly #now: () => number;
  readonly #startMs: number;
  readonly #onFact: (fact: Fact) => void;
  #isWindowOpen = false;

  /** `now` is a monotonic clock in milliseconds. */
  constructor(now: () => number, onFact: (fact: Fact) => void = () => undefined) {
    this.#now = now;
    this.#startMs = now();
    this.#onFact = onFact;
  }

  get facts(): readonly Fact[] {
    return this.#facts;
  }

  /** Since the lesson began. */
  get elapsedMs(): number {
    return this.elapsedAt(this.#now());
  }

  /** Converts a time on the recording's clock, to a precision of a microsecond. */
  elapsedAt(timeMs: number): number {
    return Math.round((timeMs - this.#startMs) * 1_000) / 1_000;
  }

  find<Kind extends Fact['kind']>(kind: Kind): FactOf<Kind>[] {
    return this.#facts.filter((fact): fact is FactOf<Kind> => fact.kind === kind);
  }

  /** Adds a fact, unless the verdict has ended the recording. */
  add(fact: Fact): void {
    if (fact.kind === 'verdict') this.keepSamples(fact.atMs);
    else if (this.#facts.length >= maxFacts) return;
    if (this.#facts.at(-1)?.kind === 'verdict') return;
    this.#facts.push(fact);
    this.#onFact(fact);
  }

  /** Adds a fact that a later sample with the same key may replace, because it changes often. */
  sample(key: string, fact: Fact): void {
    this.#samples.getOrInsert(key, []).push(fact);
    // It has taken longer to arrive than these moments, whose pictures it belongs to.
    for (const atMs of this.#moments) if (atMs >= fact.atMs) this.add({ ...fact, atMs });
    if (this.#isWindowOpen) return;
    this.#isWindowOpen = true;
    setTimeout(() => this.#endWindow(), sampleWindowMs).unref();
  }

  /**
   * Keeps the samples that were the latest at `atMs`, a moment at which a replay can stop. They get
   * the same time, so that no moment mixes new samples of one node with old ones of another.
   * The moment may be in the past, because a node's events take time to arrive.
   */
  keepSamples(atMs = this.elapsedMs): void {
    const previousMs = Math.max(...this.#moments.filter((momentMs) => momentMs <= atMs));
    if (previousMs === atMs) return;
    this.#moments.push(atMs);
    for (const samples of this.#samples.values()) {
      const latest = samples.findLast((sample) => sample.atMs <= atMs);
      if (latest !== undefined && latest.atMs > previousMs) this.add({ ...latest, atMs });
    }
  }

  /** Starts or continues a plot over time, and returns a function that adds a point to it. */
  plot(title: string, unit: string): (series: string, value: number, atMs?: number) => void {
    if (!this.find('plot').some((plot) => plot.title === title))
      this.add({ kind: 'plot', atMs: this.elapsedMs, title, unit });
    return (series, value, atMs = this.elapsedMs) =>
      this.add({ kind: 'point', atMs, plot: title, series, value: Math.round(value * 100) / 100 });
  }

  bars(title: string, unit: string, bars: Bars['bars']): void {
    this.add({ kind: 'bars', atMs: this.elapsedMs, title, unit, bars });
  }

  figure(name: string, value: string | number): void {
    const text = typeof value === 'number' ? formatCount(value) : value;
    this.add({ kind: 'figure', atMs: this.elapsedMs, name, value: text });
  }

  #endWindow(): void {
    this.#isWindowOpen = false;
    this.keepSamples();
    const oldestMs = this.elapsedMs - maxLatenessMs;
    this.#moments = this.#moments.filter((atMs) => atMs >= oldestMs);
    for (const [key, samples] of this.#samples) {
      const recent = samples.filter(({ atMs }) => atMs >= oldestMs);
      if (recent.length > 0) this.#samples.set(key, recent);
      else this.#samples.delete(key);
    }
  }
}
