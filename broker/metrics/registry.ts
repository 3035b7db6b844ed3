/**
 * Renders counters, gauges and histograms in the Prometheus text format. The registry stores no
 * values: each metric reads its source at scrape time. Metrics and label names are fixed in code,
 * never taken from client input.
 */

import { runToEnd, type Steps } from '../../proto/model/primitives/steps.ts';
import type { Clock } from '../../proto/runtime/clock.ts';
import { schedulerOf } from '../../proto/runtime/scheduler.ts';
import { runSteps } from '../../proto/runtime/sliced-work.ts';

export type Labels = Readonly<Record<string, string | number>>;

/** Selects the series that a client may see. */
export type SeriesFilter = (labels: Labels) => boolean;

export type Sample<Value = number> = readonly [Labels, Value];

/**
 * Returns one value, or one per label set. A generator is read over several ticks, so it suits metrics
 * with very many series. An asynchronous reader must limit its own time.
 */
export type GaugeSamples = () => number | Iterable<Sample> | Promise<readonly Sample[]>;

/** Per-bucket counts (not cumulative) and the sum of all observed values. */
export interface HistogramData {
  readonly bounds: readonly number[];
  readonly counts: readonly number[];
  readonly sum: number;
}

/** A hidden series is undefined. It takes time too, so it must count towards a step. */
type Lines = Iterable<string | undefined>;

interface Metric {
  readonly name: string;
  readonly kind: 'counter' | 'gauge' | 'histogram';
  readonly help: string;
  lines(isVisible: SeriesFilter): Lines | Promise<Lines>;
}

const linesPerStep = 100;

export class MetricsRegistry {
  readonly #metrics = new Map<string, Metric>();
  /** Functions that clear the `oncePerScrape` caches. */
  readonly #cacheResets: (() => void)[] = [];

  counter(name: string, help: string, samples: GaugeSamples): void {
    this.#add({
      name,
      kind: 'counter',
      help,
      lines: (isVisible) => sampleLines(name, samples, isVisible),
    });
  }

  /** `counts` has one more entry than `bounds`, for the `+Inf` bucket. */
  histogram(name: string, help: string, read: () => readonly Sample<HistogramData>[]): void {
    function* lines(isVisible: SeriesFilter): Lines {
      for (const sample of read()) if (isVisible(sample[0])) yield* histogramLines(name, sample);
    }
    this.#add({ name, kind: 'histogram', help, lines });
  }

  gauge(name: string, help: string, samples: GaugeSamples): void {
    this.#add({
      name,
      kind: 'gauge',
      help,
      lines: (isVisible) => sampleLines(name, samples, isVisible),
    });
  }

  /**
   * Memoizes `read` for one scrape, so that several metrics can share an expensive computation.
   * Metrics must call the returned function before their first `await`.
   */
  oncePerScrape<Value extends object>(read: () => Value): () => Value {
    let value: Value | undefined;
    this.#cacheResets.push(() => {
      value = undefined;
    });
    return () => {
      value ??= read();
      return value;
    };
  }

  /** Renders all metrics in registration order. With a clock, they are read over several ticks. */
  async render(isVisible: SeriesFilter = () => true, clock?: Clock): Promise<string> {
    const run = async <Result>(steps: Steps<Result>): Promise<Result> =>
      clock === undefined ? runToEnd(steps) : runSteps(schedulerOf(clock).background, steps);
    const blocks = await run(this.#readAll(isVisible, run));
    return `${(await Promise.all(blocks)).join('\n')}\n`;
  }

  /** Lists the metrics for the generated reference page. */
  describe(): readonly {
    readonly name: string;
    readonly kind: string;
    readonly help: string;
  }[] {
    return Array.from(this.#metrics.values(), ({ name, kind, help }) => ({
      name,
      kind,
      help,
    }));
  }

  *#readAll(
    isVisible: SeriesFilter,
    run: (steps: Steps<string>) => Promise<string>,
  ): Steps<Promise<string>[]> {
    const blocks: Promise<string>[] = [];
    try {
      for (const metric of this.#metrics.values()) {
        const lines = metric.lines(isVisible);
        const block =
          lines instanceof Promise
            ? lines.then((read) => run(renderMetric(metric, read)))
            : Promise.resolve(yield* renderMetric(metric, lines));
        // A failure must not count as unhandled before the last metric has been read.
        block.catch(() => undefined);
        blocks.push(block);
        yield 10;
      }
    } finally {
      for (const reset of this.#cacheResets) reset();
    }
    return blocks;
  }

  #add(metric: Metric): void {
    if (this.#metrics.has(metric.name))
      throw new Error(`metric ${metric.name} is registered twice`);
    this.#metrics.set(metric.name, metric);
  }
}

function* renderMetric({ name, help, kind }: Metric, lines: Lines): Steps<string> {
  const all = [`# HELP ${name} ${help}`, `# TYPE ${name} ${kind}`];
  let count = 0;
  for (const line of lines) {
    if (line !== undefined) all.push(line);
    if (++count % linesPerStep === 0) yield linesPerStep;
  }
  return all.join('\n');
}

function sampleLines(
  name: string,
  samples: GaugeSamples,
  isVisible: SeriesFilter,
): Lines | Promise<Lines> {
  function* format(read: Iterable<Sample>): Lines {
    for (const [labels, value] of read)
      yield isVisible(labels) ? `${name}${formatLabels(labels)} ${value}` : undefined;
  }
  const read = samples();
  if (typeof read === 'number') return [`${name} ${read}`];
  return read instanceof Promise ? read.then(format) : format(read);
}

function histogramLines(
  name: string,
  [labels, { bounds, counts, sum }]: Sample<HistogramData>,
): string[] {
  let cumulative = 0;
  const buckets = counts.map((count, index) => {
    cumulative += count;
    return `${name}_bucket${formatLabels({ ...labels, le: bounds[index] ?? '+Inf' })} ${cumulative}`;
  });
  const suffix = formatLabels(labels);
  return [...buckets, `${name}_sum${suffix} ${sum}`, `${name}_count${suffix} ${cumulative}`];
}

function formatLabels(labels: Labels): string {
  const pairs = Object.entries(labels).map(
    ([key, value]) => `${key}="${escapeLabelValue(String(value))}"`,
  );
  return pairs.length === 0 ? '' : `{${pairs.join(',')}}`;
}

function escapeLabelValue(text: string): string {
  return text.replaceAll('\\', '\\\\').replaceAll('\n', '\\n').replaceAll('"', '\\"');
}
