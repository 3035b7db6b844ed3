/** The main table of one or two results, as text cells for the terminal and for the report. */
import { formatFigure } from '../../../client/cli/report/figures.ts';
import { describeShared, labelsFor } from './labels.ts';
import type { BenchResult, Scenario, Spread, Summary } from './result.ts';

export interface Table {
  readonly header: readonly string[];
  readonly rows: readonly (readonly string[])[];
}

/** A result, with the name that tells it from another. */
export interface NamedResult {
  readonly name: string;
  readonly result: BenchResult;
}

type Column = readonly [heading: string, cell: (summary: Summary) => string];

export function scenariosOf(results: readonly BenchResult[]): Scenario[] {
  return results.flatMap(({ rows }) => rows.map(({ scenario }) => scenario));
}

/** Says what was measured, in the words that the rows' labels leave out. */
export function describeRun(result: BenchResult): string {
  const scenarios = scenariosOf([result]);
  const { rounds, latencyRate } = result.settings;
  const hasRate = scenarios.map(({ rate }) => rate !== undefined);
  const exception = hasRate.includes(true) ? ' unless the row has a rate' : '';
  const load = hasRate.includes(false) ? `, at ${latencyRate} records/s${exception}` : '';
  const repeats = rounds === 1 ? 'One round' : `Medians of ${rounds} rounds`;
  const shared = describeShared(scenarios);
  return `${shared && `${shared}.\n`}${repeats}. Latency is in milliseconds${load}.`;
}

export function resultTable(result: BenchResult): Table {
  const scenarios = scenariosOf([result]);
  const label = labelsFor(scenarios);
  const range: Column = ['range', ({ recordsPerSecond }) => formatRange(recordsPerSecond)];
  const fullSpeed: Column[] = [
    ...(result.settings.rounds > 1 ? [range] : []),
    ['MB/s', ({ megabytesPerSecond }) => formatFigure(megabytesPerSecond)],
    ['read MB/s', ({ readMegabytesPerSecond }) => formatFigure(readMegabytesPerSecond)],
  ];
  const faulty: Column[] = [
    ['ack max', ({ ack }) => formatFigure(ack?.max)],
    ['lost', ({ lost }) => String(lost)],
  ];
  const columns: Column[] = [
    ['records/s', ({ recordsPerSecond }) => formatFigure(recordsPerSecond?.median)],
    ...(scenarios.some(({ rate }) => rate === undefined) ? fullSpeed : []),
    ['ack p50', ({ ack }) => formatFigure(ack?.p50)],
    ['ack p99', ({ ack }) => formatFigure(ack?.p99)],
    ['e2e p50', ({ endToEnd }) => formatFigure(endToEnd?.p50)],
    ['e2e p99', ({ endToEnd }) => formatFigure(endToEnd?.p99)],
    ...(!result.valid || scenarios.some(({ fault }) => fault !== 'none') ? faulty : []),
  ];
  return {
    header: ['scenario', ...columns.map(([heading]) => heading)],
    rows: result.rows.map(({ scenario, summary }) => [
      label(scenario),
      ...columns.map(([, cell]) => cell(summary)),
    ]),
  };
}

function formatRange(spread: Spread | undefined): string {
  return spread === undefined ? '–' : `${formatFigure(spread.min)}–${formatFigure(spread.max)}`;
}

/** Aligns the first column to the left and the figures to the right. */
export function formatTable({ header, rows }: Table): string {
  const lines = [header.map((heading) => heading.toUpperCase()), ...rows];
  const widths = header.map((_, at) => Math.max(...lines.map((line) => line[at]?.length ?? 0)));
  const pad = (cell: string, at: number): string =>
    at === 0 ? cell.padEnd(widths[at] ?? 0) : cell.padStart(widths[at] ?? 0);
  return lines.map((line) => line.map(pad).join('  ')).join('\n');
}
