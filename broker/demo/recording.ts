/** The timeline and measurements of a lesson, from which its HTML report is built. */

export type TimelineEntryKind = 'chapter' | 'step' | 'explanation' | 'observation' | 'event';

export interface TimelineEntry {
  /** Since the lesson began. */
  readonly atMs: number;
  readonly kind: TimelineEntryKind;
  readonly text: string;
}

/** Time series. With the shape `steps`, each value holds until the next one. */
export interface LinePlot {
  readonly kind: 'lines';
  readonly title: string;
  readonly unit: string;
  readonly shape: 'line' | 'steps';
  readonly series: Map<string, [ms: number, value: number][]>;
}

export interface BarPlot {
  readonly kind: 'bars';
  readonly title: string;
  readonly unit: string;
  readonly bars: readonly { readonly label: string; readonly value: number }[];
}

export type Plot = LinePlot | BarPlot;

/** A moment that is marked on every time-series plot. */
export interface PlotMark {
  readonly atMs: number;
  readonly kind: 'fault' | 'election' | 'refusal';
  readonly label: string;
}

/** A series that grows beyond this is thinned out by dropping every second point. */
const maxPoints = 4_000;
/** Later timeline entries are dropped. */
const maxEntries = 5_000;

export class Recording {
  readonly timeline: TimelineEntry[] = [];
  readonly plots: Plot[] = [];
  readonly marks: PlotMark[] = [];
  readonly #now: () => number;
  readonly #startMs: number;

  /** `now` is a monotonic clock in milliseconds. */
  constructor(now: () => number) {
    this.#now = now;
    this.#startMs = now();
  }

  /** Since the lesson began. */
  get elapsedMs(): number {
    return this.#now() - this.#startMs;
  }

  add(kind: TimelineEntryKind, text: string): TimelineEntry {
    const entry = { atMs: this.elapsedMs, kind, text };
    if (this.timeline.length < maxEntries) this.timeline.push(entry);
    return entry;
  }

  mark(kind: PlotMark['kind'], label: string, atMs = this.elapsedMs): void {
    if (this.marks.length < maxEntries) this.marks.push({ atMs, kind, label });
  }

  /** Adds an empty time-series plot. */
  lines(title: string, unit: string, shape: LinePlot['shape'] = 'line'): LinePlot {
    const plot: LinePlot = { kind: 'lines', title, unit, shape, series: new Map() };
    this.plots.push(plot);
    return plot;
  }

  /** Adds a value at the current time. */
  point(plot: LinePlot, series: string, value: number): void {
    const points = plot.series.get(series) ?? [];
    points.push([this.elapsedMs, value]);
    plot.series.set(
      series,
      points.length > maxPoints ? points.filter((_, index) => index % 2 === 0) : points,
    );
  }

  bars(title: string, unit: string, bars: BarPlot['bars']): void {
    this.plots.push({ kind: 'bars', title, unit, bars });
  }
}
