/** Renders one result, or two side by side, as a self-contained HTML page. */
import { accessSync, constants, existsSync, statSync } from 'node:fs';
import { dirname } from 'node:path';
import { UsageError } from '../../../client/cli/command.ts';
import { plural } from '../../../client/cli/output.ts';
import { chartSvg } from '../../../client/cli/report/chart.ts';
import { formatFigure } from '../../../client/cli/report/figures.ts';
import { htmlPage, htmlTable, textElement } from '../../../client/cli/report/page.ts';
import {
  type ChartRow,
  chartRows,
  faultTimeline,
  latencyChart,
  loadChart,
  runTimeline,
  throughputChart,
} from './charts.ts';
import { varies } from './labels.ts';
import { type BenchResult, type ClusterFacts, samplesOf } from './result.ts';
import { describeRun, type NamedResult, scenariosOf, type Table } from './table.ts';

/** For three replicas with a min ISR of 2. docs/guarantees.md has the general rules. */
const risks = [
  [
    'leader',
    'The leader has stored it.',
    'The leader fails before a follower has copied the record. One crash is enough.',
  ],
  [
    'semi-sync',
    'A majority of the replicas has stored it. It does not wait for the slowest.',
    'Every replica of that majority loses its storage: two of three.',
  ],
  [
    'all',
    'Every in-sync replica has stored it, and there are at least two. It waits for the slowest.',
    'Every replica that was in sync loses its storage: three of three, or two while one is out of sync.',
  ],
];

/** Fails before a run instead of after it, and leaves no empty file behind. */
export function checkReportPath(path: string): void {
  if (path === '' || statSync(path, { throwIfNoEntry: false })?.isDirectory())
    throw new UsageError(`--report "${path}": expected the name of a file`);
  if (!existsSync(dirname(path)))
    throw new UsageError(`--report "${path}": the directory ${dirname(path)} does not exist`);
  accessSync(existsSync(path) ? path : dirname(path), constants.W_OK);
}

export function reportPage(
  results: readonly NamedResult[],
  table: Table,
  notes: readonly string[] = [],
): string {
  const rows = chartRows(results);
  const title = chooseTitle(results);
  const named = ({ name }: NamedResult, text: string): string => (name ? `${name}: ${text}` : text);
  const notices = (texts: (result: BenchResult) => readonly string[], className: string) =>
    results.flatMap((run) =>
      texts(run.result).map((text) => textElement('p', named(run, text), className)),
    );
  return htmlPage(`Highwater: ${title}`, [
    textElement('h1', title),
    ...notices((result) => [describeRun(result)], 'dim'),
    ...notices(
      ({ errors }) => errors.map((error) => `This run is invalid. ${error}`),
      'notice bad',
    ),
    ...notices(({ warnings }) => warnings, 'notice'),
    ...notes.map((note) => textElement('p', note, 'notice')),
    figureTable(table),
    ...throughputSection(rows),
    ...latencySection(rows),
    ...timelineSection(rows),
    textElement('h2', 'What each level can lose'),
    htmlTable(
      ['Level', 'A write is acknowledged once', 'With three replicas, it can be lost if'],
      risks.map((cells) => ({ cells })),
    ),
    textElement(
      'p',
      'When flushed, "stored" means on the disk. Otherwise it means in the page cache, so a power loss counts as lost storage, and one on every node can lose records at any level.',
    ),
    ...results.flatMap((run) => [
      textElement('h2', named(run, 'Machine and settings')),
      htmlTable(
        [],
        describeSetUp(run.result).map((cells) => ({ cells })),
      ),
    ]),
  ]);
}

function chooseTitle(results: readonly NamedResult[]): string {
  if (results.length > 1) return 'Two benchmark runs compared';
  const scenarios = scenariosOf(results.map(({ result }) => result));
  return varies(scenarios, 'acks') ? 'What each acks level costs' : 'Benchmark results';
}

function throughputSection(rows: readonly ChartRow[]): string[] {
  const fullSpeed = rows.filter(({ scenario }) => scenario.rate === undefined);
  if (fullSpeed.length === 0) return [];
  const hasSizes = varies(
    fullSpeed.map(({ scenario }) => scenario),
    'recordBytes',
  );
  const units = hasSizes ? (['Records', 'MB'] as const) : (['Records'] as const);
  return [
    textElement('h2', 'Throughput'),
    ...units.map((unit) => chartSvg(throughputChart(fullSpeed, unit))),
  ];
}

function latencySection(rows: readonly ChartRow[]): string[] {
  const loaded = rows.filter((row) => samplesOf(row, 'load').length > 0);
  return [
    textElement('h2', 'Latency'),
    textElement(
      'p',
      'Records are sent on a fixed schedule, and each is timed from when it was due, so a stall counts for every record that it delays. Consumers see a record only once every in-sync replica has it, so a weaker level shortens the acknowledgement but not the time from end to end.',
    ),
    chartSvg(latencyChart(rows, 'p50')),
    chartSvg(latencyChart(rows, 'p99')),
    percentileTable(rows, 'Acknowledgement (ms)', 'ack'),
    percentileTable(rows, 'End to end (ms)', 'endToEnd'),
    ...(loaded.length === 0
      ? []
      : [
          textElement('h2', 'Latency against offered load'),
          chartSvg(loadChart(loaded, 'p50')),
          chartSvg(loadChart(loaded, 'p99')),
        ]),
  ];
}

/** Leaves out the 99.9th percentile unless every round timed enough records to have one. */
function percentileTable(
  rows: readonly ChartRow[],
  heading: string,
  name: 'ack' | 'endToEnd',
): string {
  const hasEnough = rows.every(({ summary }) => (summary[name]?.count ?? 0) >= 1_000);
  const columns = [
    'p50',
    'p90',
    'p99',
    ...(hasEnough ? ['p999' as const] : []),
    'max',
    'count',
  ] as const;
  const headings: Record<string, string> = { p999: 'p99.9', count: 'records per round' };
  return figureTable({
    header: [heading, ...columns.map((column) => headings[column] ?? column)],
    rows: rows.map(({ label, summary }) => [
      label,
      ...columns.map((at) => formatFigure(summary[name]?.[at])),
    ]),
  });
}

function timelineSection(rows: readonly ChartRow[]): string[] {
  const charts = Array.from(new Set(rows.map(({ scenario }) => scenario.fault)), (fault) => {
    const affected = rows.filter(({ scenario }) => scenario.fault === fault);
    return fault === 'none' ? runTimeline(affected) : faultTimeline(affected, fault);
  });
  return [textElement('h2', 'Timeline'), ...charts.map(chartSvg)];
}

function figureTable({ header, rows }: Table): string {
  return htmlTable(
    header,
    rows.map((cells) => ({ cells })),
    (column) => column > 0,
  );
}

function describeSetUp({ machine, settings, clusters, ...run }: BenchResult): string[][] {
  const { cores, cpu, memoryGB, kernel, fdatasyncMs } = machine;
  const { rounds, durationMs, warmUpMs, generators, maxDiskBytes, topic } = settings;
  return [
    ['Machine', `${plural(cores, 'core')} (${cpu}), ${memoryGB} GB of memory, ${kernel}`],
    ...(fdatasyncMs === undefined ? [] : [['Disk', `A flush of 4 KiB takes ${fdatasyncMs} ms`]]),
    [
      'Software',
      `Highwater ${run.version}, Node ${machine.node}, checksums by ${machine.checksums}`,
    ],
    ...clusters.map((cluster) => [cluster.name, describeCluster(cluster)]),
    ['Load', `${plural(generators, 'writing process', 'writing processes')} and 1 reading process`],
    ['Topics', topic === undefined ? 'A new one for each sample' : `The existing topic ${topic}`],
    [
      'Samples',
      `${plural(rounds, 'round')} after ${warmUpMs / 1_000} s of warm-up. Each sample lasts ${durationMs / 1_000} s or stores ${Math.round(maxDiskBytes / 2 ** 20)} MiB, and is read back.`,
    ],
    ['Run', `Started at ${run.startedAt}, and took ${formatFigure(run.seconds)} s`],
  ];
}

function describeCluster({
  brokerCount,
  brokers,
  protocol,
  isStartedByBench,
}: ClusterFacts): string {
  const place = isStartedByBench
    ? 'started for this run, sharing the cores and the disk with the load'
    : `at ${brokers.join(', ')}`;
  const client = protocol === 'grpc' ? 'the TypeScript client' : "the command's own Kafka client";
  return `${plural(brokerCount, 'broker')} ${place}, reached with ${client}`;
}
