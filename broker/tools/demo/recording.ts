/** Collects the facts of one run of a lesson, from which its replay and its report are drawn. */
import type { Bars, Fact, FactOf } from '../../../proto/console/lessons.ts';
import { formatCount } from './wording.ts';

/** Of the samples of one state within this time, only the last is kept. */
const sampleWindowMs = 40;
/** Bounds the memory of a lesson that hangs. Only the verdict is recorded beyond it. */
const maxFacts = 100_000;

export class Recording {
  readonly #facts: Fact[] = [];
  readonly #pendingSamples = new Map<string, Fact>();
  readonly #now: () => number;
  readonly #startMs: number;
  readonly #onFact: (fact: Fact) => void;
  /** The time of the last kept sample of each state. */
  readonly #sampledMs = new Map<string, number>();
  #keptMs = -Infinity;
  #flushTimer: NodeJS.Timeout | undefined;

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
    // It has taken longer to arrive than a later event, whose picture it belongs to.
    if (fact.atMs <= this.#keptMs) return this.#keep(key, fact, fact.atMs);
    this.#pendingSamples.set(key, fact);
    this.#flushTimer ??= setTimeout(() => this.keepSamples(), sampleWindowMs).unref();
  }

  /**
   * Keeps the latest samples as the state at `atMs`, a moment at which a replay can stop. They get
   * the same time, so that no moment mixes new samples of one node with old ones of another.
   */
  keepSamples(atMs = this.elapsedMs): void {
    clearTimeout(this.#flushTimer);
    this.#flushTimer = undefined;
    this.#keptMs = Math.max(this.#keptMs, atMs);
    for (const [key, fact] of this.#pendingSamples) this.#keep(key, fact, atMs);
    this.#pendingSamples.clear();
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

  /** Never dates a sample before the previous one, which may have been kept with a later time. */
  #keep(key: string, fact: Fact, momentMs: number): void {
    const atMs = Math.max(momentMs, fact.atMs, this.#sampledMs.get(key) ?? 0);
    this.#sampledMs.set(key, atMs);
    this.add({ ...fact, atMs });
  }
}
