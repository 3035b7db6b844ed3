/** Turns a result of `compare` into the chart and the tables of the README and the performance page. */
import { type BenchResult, spreadOf } from '../../tools/bench/result.ts';
import { formatFigure } from '../../tools/lib/report/figures.ts';
import { formatCell, type Presentation } from '../harness/presentation.ts';

type Line = readonly [load: string, figure: string, title: string];

const charted: readonly Line[] = [
  ['awaited', 'per_s', 'Awaited writes (records/s)'],
  ['bulk', 'MB_per_s', 'Write (MB/s)'],
  ['flushed', 'MB_per_s', 'Write, flushed before the ack (MB/s)'],
  ['bulk', 'read_MB_per_s', 'Read (MB/s)'],
];

const lines: readonly Line[] = [
  ...charted,
  ['awaited_flushed', 'per_s', 'Awaited writes, flushed before the ack (records/s)'],
  ['keyed', 'per_s', 'Keyed write (records/s)'],
  ['keyed', 'read_per_s', 'Keyed read (records/s)'],
  ['lz4', 'per_s', 'Write with lz4 (records/s)'],
  ['zstd', 'per_s', 'Write with zstd (records/s)'],
  ['quiet', 'p50_ms', 'Producer to consumer when quiet, median (ms)'],
  ['quiet', 'p99_ms', 'Producer to consumer when quiet, p99 (ms)'],
  ['busy', 'p50_ms', 'Producer to consumer when busy, median (ms)'],
  ['busy', 'p99_ms', 'Producer to consumer when busy, p99 (ms)'],
  ['awaited', 'cpu_us_per_record', 'Broker CPU per awaited write (µs)'],
  ['bulk', 'cpu_s_per_GB', 'Broker CPU to write (s/GB)'],
  ['bulk', 'read_cpu_s_per_GB', 'Broker CPU to read (s/GB)'],
  ['latency', 'p50_ms', 'Write latency at half load, median (ms)'],
  ['latency', 'p99_ms', 'Write latency at half load, p99 (ms)'],
  ['transactions', 'per_s', 'Transactions per second, one producer'],
  ['queue', 'per_s', 'Queue records acknowledged per second'],
  ['failover', 'gap_ms', 'Write stall when the leader is killed (ms)'],
  ['regions_one', 'p50_ms', 'Across regions: one write, median (ms)'],
  ['regions_awaited', 'per_s', 'Across regions: awaited writes (records/s)'],
  ['regions_quiet', 'p50_ms', 'Across regions: producer to consumer, median (ms)'],
  ['regions_bulk', 'per_s', 'Across regions: write (records/s of 1 KiB)'],
  ['regions_transactions', 'per_s', 'Across regions: transactions per second'],
];

const systems = [
  { name: 'highwater', label: 'Highwater', color: 0 },
  { name: 'own_client', label: 'With its own client', color: 4 },
  { name: 'kafka', label: 'Kafka', color: 1 },
  { name: 'nats', label: 'NATS', color: 5 },
];

/** Leaves out whatever was not measured. */
export function presentComparison(result: BenchResult): Presentation {
  const spread = ([load, figure]: Line, system: string) =>
    spreadOf(result, `${load}_${system}`, figure);
  const wins = (peer: string, line: Line): boolean => {
    const [own = NaN, theirs = NaN] = ['highwater', peer].map((name) => spread(line, name)?.median);
    return line[1].endsWith('per_s') ? theirs > own : theirs < own;
  };
  const listWins = (peer: string): string =>
    lines
      .filter((line) => wins(peer, line))
      .map((line) => `*${line[2].replace(/ \(.*/, '')}*`)
      .join('; ') || 'no row of this run';
  const measured = lines.filter((line) => systems.some(({ name }) => spread(line, name)));
  const table = (shown: readonly Line[], cell: typeof formatCell) => [
    ['', ...systems.map(({ label }) => label)],
    ...shown.map((line) => [line[2], ...systems.map(({ name }) => cell(spread(line, name)))]),
  ];
  const times = (row: string, figure: string): string =>
    `${spreadOf(result, row, `${figure}_vs_kafka`)?.median.toFixed(2)}×`;
  return {
    headline: [
      `Highwater **serves awaited writes at ${times('awaited_highwater', 'per_s')}, bulk writes at ${times('bulk_highwater', 'MB_per_s')} and reads at ${times('bulk_highwater', 'read_MB_per_s')}** the speed of`,
      `a warm Apache Kafka ${result.conditions['kafka']}, when both use the same Kafka client. With its own Node client, it writes at`,
      `${times('bulk_own_client', 'MB_per_s')} and reads at ${times('bulk_own_client', 'read_MB_per_s')}.`,
    ].join('\n'),
    summary: `**Where Kafka wins** with the same client: ${listWins('kafka')}.\n\n**Where NATS wins:** ${listWins('nats')}.`,
    charts: charted.map((line) => ({
      kind: 'bars',
      title: line[2],
      bars: systems.flatMap((system) => {
        const value = spread(line, system.name)?.median;
        return value === undefined ? [] : { ...system, value };
      }),
    })),
    highlights: table(
      measured.filter(
        (line) => charted.includes(line) || wins('kafka', line) || wins('nats', line),
      ),
      (cell) => formatFigure(cell?.median),
    ),
    table: table(measured, formatCell),
  };
}
