/** The charts of a report. Each row of a result keeps one colour in all of them. */
import type { Chart, Mark, Point, Series } from '../../../client/cli/report/chart.ts';
import { labelsFor } from './labels.ts';
import { type BenchResult, mainSamples, type Sample, samplesOf } from './result.ts';
import { type NamedResult, scenariosOf } from './table.ts';

export type ChartRow = BenchResult['rows'][number] & {
  readonly label: string;
  readonly color: number;
};

/** Labels the rows. The same scenario of two results stays together. */
export function chartRows(results: readonly NamedResult[]): ChartRow[] {
  const scenarios = scenariosOf(results.map(({ result }) => result));
  const label = labelsFor(scenarios);
  const order = scenarios.map(label);
  return results
    .flatMap(({ name, result }) =>
      result.rows.map((row) => ({ name, row, own: label(row.scenario) })),
    )
    .sort((a, b) => order.indexOf(a.own) - order.indexOf(b.own))
    .map(({ name, row, own }, color) => ({ ...row, label: name ? `${name}: ${own}` : own, color }));
}

export function throughputChart(
  rows: readonly ChartRow[],
  unit: 'Records' | 'MB' = 'Records',
): Chart {
  const bars = rows.flatMap(({ label, color, scenario, summary: { recordsPerSecond: rate } }) => {
    const scale = unit === 'MB' ? scenario.recordBytes / 1e6 : 1;
    if (rate === undefined) return [];
    return {
      label,
      color,
      value: scale * rate.median,
      range: [scale * rate.min, scale * rate.max] as const,
    };
  });
  return {
    kind: 'bars',
    title: `${unit} written per second: median and range of the rounds`,
    bars,
  };
}

export function latencyChart(rows: readonly ChartRow[], percentile: 'p50' | 'p99'): Chart {
  const bars = rows.flatMap(({ label, color, summary: { ack } }) =>
    ack ? { label, color, value: ack[percentile] } : [],
  );
  const name = percentile === 'p50' ? 'median' : '99th percentile';
  return { kind: 'bars', title: `Time to acknowledgement: ${name} (ms)`, bars };
}

export function loadChart(rows: readonly ChartRow[], percentile: 'p50' | 'p99'): Chart {
  const pointsOf = (row: ChartRow): Point[] => {
    const base = {
      ack: row.summary.ack,
      offeredPerSecond: samplesOf(row, 'latency')[0]?.offeredPerSecond,
    };
    return [base, ...samplesOf(row, 'load')]
      .flatMap(({ ack, offeredPerSecond = 0 }): Point[] =>
        ack ? [[offeredPerSecond, ack[percentile]]] : [],
      )
      .sort(([a], [b]) => a - b);
  };
  return {
    kind: 'lines',
    title: `Time to acknowledgement by offered records per second: ${percentile} (ms)`,
    xUnit: '/s',
    shape: 'dots',
    isLogarithmic: true,
    series: seriesOf(rows, pointsOf),
  };
}

/** Lays the rows over each other, with one round after another. */
export function runTimeline(rows: readonly ChartRow[]): Chart {
  const roundSeconds = Math.max(...rows.flatMap(mainSamples).map(({ seconds }) => seconds));
  const rounds = Math.max(...rows.map((row) => mainSamples(row).length));
  const pointsOf = (row: ChartRow): Point[] =>
    mainSamples(row).flatMap((sample, round) => {
      const rates = ratesOf(sample).map(
        ([second, rate]): Point => [round * roundSeconds + second, rate],
      );
      return [...rates, [0, Number.NaN] as const];
    });
  return {
    kind: 'lines',
    title: 'Records acknowledged per second, round by round',
    xUnit: ' s',
    shape: 'steps',
    series: seriesOf(rows, pointsOf),
    marks: Array.from({ length: rounds }, (_, at) => ({
      x: at * roundSeconds,
      kind: 'phase',
      label: `round ${at + 1}`,
    })),
  };
}

/** Lays the first round of rows with the same fault over each other. */
export function faultTimeline(rows: readonly ChartRow[], fault: string): Chart {
  const pointsOf = (row: ChartRow): Point[] => {
    const { intervalMs = 0, maxAckMs = [] } = mainSamples(row)[0]?.timeline ?? {};
    return maxAckMs.flatMap((ms, at): Point[] => (ms > 0 ? [[(at * intervalMs) / 1_000, ms]] : []));
  };
  const [from, to] = rows.flatMap(mainSamples)[0]?.faultSeconds ?? [];
  const marks: Mark[] = from === undefined ? [] : [{ x: from, kind: 'fault', label: fault }];
  if (to !== undefined && fault !== 'kill-leader')
    marks.push({ x: to, kind: 'phase', label: 'fault ends' });
  return {
    kind: 'lines',
    title: `Slowest acknowledgement in each tenth of a second with ${fault}, first round (ms)`,
    xUnit: ' s',
    isLogarithmic: true,
    series: seriesOf(rows, pointsOf),
    marks,
  };
}

function seriesOf(rows: readonly ChartRow[], pointsOf: (row: ChartRow) => Point[]): Series[] {
  return rows.map((row) => ({ label: row.label, color: row.color, points: pointsOf(row) }));
}

/** Averages over a few equal spans, because large batches are acknowledged in bursts. */
function ratesOf({ timeline: { intervalMs, records }, seconds }: Sample): Point[] {
  const spans = Math.min(60, Math.max(1, Math.floor(records.length / 5)));
  const points = Array.from({ length: spans }, (_, at): Point => {
    const [from = 0, to = 0] = [at, at + 1].map((span) =>
      Math.round((span * records.length) / spans),
    );
    const count = records.slice(from, to).reduce((sum, part) => sum + part, 0);
    const start = (from * intervalMs) / 1_000;
    return [start, count / ((at + 1 === spans ? seconds : (to * intervalMs) / 1_000) - start)];
  });
  return [...points, [seconds, points.at(-1)?.[1] ?? 0]];
}
