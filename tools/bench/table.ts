/** Tables of text, for the terminal and for the report. */
import { formatFigure } from '../lib/report/figures.ts';
import { type BenchResult, type Row, type Spread, scenarioRows, totalOf } from './result.ts';

export interface Table {
  readonly header: readonly string[];
  readonly rows: readonly (readonly string[])[];
}

type Column = readonly [heading: string, cell: (row: Row) => string];

export function medianColumn(heading: string, figure: string): Column {
  return [heading, ({ summary }) => formatFigure(summary[figure]?.median)];
}

/** Leaves out the columns in which no row has a figure. */
export function tableOf(heading: string, rows: readonly Row[], columns: readonly Column[]): Table {
  const shown = columns.filter(([, cell]) => rows.some((row) => cell(row) !== '–'));
  return {
    header: [heading, ...shown.map(([name]) => name)],
    rows: rows.map((row) => [row.name, ...shown.map(([, cell]) => cell(row))]),
  };
}

export function sweepTable(result: BenchResult): Table {
  const rows = scenarioRows(result);
  const mayLose = rows.some(
    ({ scenario }) => scenario.fault !== 'none' || scenario.acks === 'none',
  );
  const faulty: Column[] = [
    ['ack max', ({ summary }) => formatFigure(summary['ack_max_ms']?.max)],
    ['lost', (row) => totalOf(row, 'lost').toLocaleString('en-US')],
  ];
  return tableOf('scenario', rows, [
    [
      'records/s',
      ({ summary }) => formatFigure((summary['per_s'] ?? summary['achieved_per_s'])?.median),
    ],
    ['range', ({ summary }) => formatRange(summary['per_s'])],
    medianColumn('MB/s', 'MB_per_s'),
    medianColumn('read MB/s', 'read_MB_per_s'),
    ...['ack p50', 'ack p99', 'e2e p50', 'e2e p99'].map((heading) =>
      medianColumn(heading, `${heading.replace(' ', '_')}_ms`),
    ),
    ...(mayLose ? faulty : []),
  ]);
}

/** Has a line for every figure of every row. */
export function figureTable({ rows }: BenchResult): Table {
  return {
    header: ['figure', 'median', 'range'],
    rows: rows.flatMap(({ name, summary }) =>
      Object.entries(summary).map(([figure, spread]) => [
        `${name}: ${figure}`,
        formatFigure(spread?.median),
        formatRange(spread),
      ]),
    ),
  };
}

export function formatRange(spread: Spread | undefined): string {
  const isRange = spread !== undefined && spread.min < spread.max;
  return isRange ? `${formatFigure(spread.min)}–${formatFigure(spread.max)}` : '–';
}

/** Aligns the first column to the left and the figures to the right. */
export function formatTable({ header, rows }: Table): string {
  const lines = [header.map((heading) => heading.toUpperCase()), ...rows];
  const widths = header.map((_, at) => Math.max(...lines.map((line) => line[at]?.length ?? 0)));
  const pad = (cell: string, at: number): string =>
    at === 0 ? cell.padEnd(widths[at] ?? 0) : cell.padStart(widths[at] ?? 0);
  return lines.map((line) => line.map(pad).join('  ')).join('\n');
}
