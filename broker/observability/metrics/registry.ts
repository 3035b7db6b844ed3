/**
 * Totals, gauges and counts by class in the text form that Prometheus reads. The registry keeps no figure: each
 * is read where it is counted, when it is asked for. Names and labels are fixed when a metric is made, so their
 * number is bounded by the code and never by what clients send.
 */
export type Labels = Readonly<Record<string, string | number>>;

export type Sample<Value = number> = readonly [Labels, Value];

/** One sample, or one for each set of labels; what has to be measured first may take a bounded time. */
export type GaugeSamples = () => number | readonly Sample[] | Promise<readonly Sample[]>;

/** What was counted in each class, and the sum of all values. */
export interface HistogramData {
  readonly bounds: readonly number[];
  readonly counts: readonly number[];
  readonly sum: number;
}

interface Metric {
  readonly name: string;
  readonly kind: 'counter' | 'gauge' | 'histogram';
  readonly meaning: string;
  lines(): string[] | Promise<string[]>;
}

export class MetricsRegistry {
  readonly #metrics = new Map<string, Metric>();
  /** Each forgets what the metrics of one scrape have shared. */
  readonly #shared: (() => void)[] = [];

  counter(name: string, meaning: string, read: () => number): void {
    this.#add({ name, kind: 'counter', meaning, lines: () => [`${name} ${read()}`] });
  }

  /** The last class has no upper bound. */
  histogram(name: string, meaning: string, read: () => readonly Sample<HistogramData>[]): void {
    const lines = (): string[] => read().flatMap((sample) => classLines(name, sample));
    this.#add({ name, kind: 'histogram', meaning, lines });
  }

  gauge(name: string, meaning: string, samples: GaugeSamples): void {
    this.#add({
      name,
      kind: 'gauge',
      meaning,
      lines: async () => {
        const read = await samples();
        if (typeof read === 'number') return [`${name} ${read}`];
        return read.map(([labels, value]) => `${name}${labelText(labels)} ${value}`);
      },
    });
  }

  /** What several metrics are made of: read once in a scrape, by those that ask before they wait for anything. */
  oncePerScrape<Value extends object>(read: () => Value): () => Value {
    let value: Value | undefined;
    this.#shared.push(() => {
      value = undefined;
    });
    return () => {
      value ??= read();
      return value;
    };
  }

  /** Everything, in the order of registration. */
  async render(): Promise<string> {
    const blocks = Array.from(this.#metrics.values(), async (metric) =>
      [
        `# HELP ${metric.name} ${metric.meaning}`,
        `# TYPE ${metric.name} ${metric.kind}`,
        ...(await metric.lines()),
      ].join('\n'),
    );
    for (const forget of this.#shared) forget();
    return `${(await Promise.all(blocks)).join('\n')}\n`;
  }

  /** Name, kind and meaning of each metric, for docs/metrics.md. */
  describe(): readonly {
    readonly name: string;
    readonly kind: string;
    readonly meaning: string;
  }[] {
    return Array.from(this.#metrics.values(), ({ name, kind, meaning }) => ({
      name,
      kind,
      meaning,
    }));
  }

  #add(metric: Metric): void {
    if (this.#metrics.has(metric.name))
      throw new Error(`metric ${metric.name} is registered twice`);
    this.#metrics.set(metric.name, metric);
  }
}

function classLines(
  name: string,
  [labels, { bounds, counts, sum }]: Sample<HistogramData>,
): string[] {
  let below = 0;
  const buckets = counts.map((count, index) => {
    below += count;
    return `${name}_bucket${labelText({ ...labels, le: bounds[index] ?? '+Inf' })} ${below}`;
  });
  const own = labelText(labels);
  return [...buckets, `${name}_sum${own} ${sum}`, `${name}_count${own} ${below}`];
}

function labelText(labels: Labels): string {
  const pairs = Object.entries(labels).map(([key, value]) => `${key}="${escaped(String(value))}"`);
  return pairs.length === 0 ? '' : `{${pairs.join(',')}}`;
}

function escaped(text: string): string {
  return text.replaceAll('\\', '\\\\').replaceAll('\n', '\\n').replaceAll('"', '\\"');
}
