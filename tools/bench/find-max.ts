/** `--find-max`: searches for the highest rate at which the p99 of acknowledgements meets a limit. */
import type { Chart, Point } from '../lib/report/chart.ts';
import { formatFigure } from '../lib/report/figures.ts';
import { colorsFor } from './labels.ts';
import { type BenchResult, type Figures, type Row, scenarioRows } from './result.ts';
import type { Table } from './table.ts';
import { fellBehind } from './warnings.ts';

const rates = { first: 250, max: 10_000_000 };
/** Enough for a p99, after the start of the sample, which is not timed. */
const minRecords = 1_300;
/** In a shorter sample, a backlog could grow throughout and still meet the limit. */
const minLimitsPerSample = 10;
/** Narrows the last doubling to about 9%. */
const bisections = 3;

/**
 * Doubles the rate until it misses the limit, and then narrows the gap. A rate has missed only after two
 * samples, so that one stall of the machine does not end the search. Stops if `take` returns nothing.
 */
export async function findMax(
  { maxP99Ms, durationMs }: { readonly maxP99Ms: number; readonly durationMs: number },
  take: (load: { rate: number; durationMs: number }) => Promise<Figures | undefined>,
): Promise<Figures[]> {
  const samples: Figures[] = [];
  const sample = async (rate: number): Promise<boolean> => {
    const figures = await take({
      rate,
      durationMs: Math.max(durationMs, minLimitsPerSample * maxP99Ms, (1e3 * minRecords) / rate),
    });
    if (figures === undefined) return false;
    const isMet = (figures['ack_p99_ms'] ?? Infinity) <= maxP99Ms && !fellBehind(figures);
    samples.push({ ...figures, limit_ms: maxP99Ms, meets_limit: Number(isMet) });
    return isMet;
  };
  const meets = async (rate: number) => (await sample(rate)) || sample(rate);
  let [met, missed] = [0, rates.first];
  while (missed <= rates.max && (await meets(missed))) [met, missed] = [missed, 2 * missed];
  for (let step = 0; step < bisections && met > 0; step++) {
    const rate = Number(Math.sqrt(met * missed).toPrecision(3));
    if (await meets(rate)) met = rate;
    else missed = rate;
  }
  return samples;
}

/** Later samples that meet the limit always have a higher rate. */
function bestOf({ samples }: Row): Figures | undefined {
  return samples.findLast((sample) => sample['meets_limit'] === 1);
}

export function concludeSearch({ rows, valid }: BenchResult): string[] {
  if (!valid) return [];
  return rows.map((row) => {
    const [best, last] = [bestOf(row), row.samples.at(-1)];
    const limit = `a p99 of ${last?.['limit_ms']} ms`;
    return best === undefined
      ? `With ${row.name}, even ${rates.first} records/s misses ${limit}, at ${formatFigure(last?.['ack_p99_ms'])} ms. Try a weaker acks level, --flush os or a higher limit.`
      : `With ${row.name}, the highest rate that meets ${limit} is ${formatFigure(best['offered_per_s'])} records/s.`;
  });
}

export function searchTable({ rows }: BenchResult): Table {
  const figures = ['offered_per_s', 'ack_p50_ms', 'ack_p99_ms', 'e2e_p99_ms'];
  return {
    header: ['scenario', 'records/s', 'ack p50', 'ack p99', 'e2e p99'],
    rows: rows.map((row) => [row.name, ...figures.map((key) => formatFigure(bestOf(row)?.[key]))]),
  };
}

/** Where a rate was sampled twice, the curve has the second sample, which decided. */
export function searchChart(result: BenchResult): Chart {
  const rows = scenarioRows(result);
  const colorOf = colorsFor(rows.map(({ scenario }) => scenario));
  const series = rows.map(({ name, scenario, samples }) => {
    const byRate = new Map(
      samples.map((at) => [at['offered_per_s'] ?? 0, at['ack_p99_ms'] ?? NaN]),
    );
    return { label: name, color: colorOf(scenario), points: [...byRate].sort(([a], [b]) => a - b) };
  });
  const tried = series.flatMap(({ points }) => points.map(([rate]) => rate));
  const limitMs = rows[0]?.samples[0]?.['limit_ms'] ?? NaN;
  const limit = [Math.min(...tried), Math.max(...tried)].map((rate): Point => [rate, limitMs]);
  return {
    kind: 'lines',
    title: 'The p99 time to acknowledgement (ms) at each rate that was tried',
    xUnit: '/s',
    shape: 'dots',
    logarithmic: 'both',
    series: [...series, { label: `limit, ${limitMs} ms`, color: 11, points: limit }],
  };
}
