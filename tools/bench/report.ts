/** Prints a result, and renders it as a self-contained HTML page. */
import { accessSync, constants, existsSync, statSync, writeFileSync } from 'node:fs';
import { dirname } from 'node:path';
import { type CommandContext, exitCodes, UsageError } from '../lib/command-line/command.ts';
import { plural } from '../lib/command-line/output.ts';
import { chartSvg } from '../lib/report/chart.ts';
import { formatFigure } from '../lib/report/figures.ts';
import { htmlPage, htmlTable, textElement } from '../lib/report/page.ts';
import { faultCharts, sweepCharts } from './charts.ts';
import { concludeSearch, searchChart, searchTable } from './find-max.ts';
import { type BenchResult, scenarioRows } from './result.ts';
import {
  figureTable,
  formatTable,
  medianColumn,
  sweepTable,
  type Table,
  tableOf,
} from './table.ts';
import { concludeTradeOff, tradeOffLegend, tradeOffPanels, tradeOffTable } from './trade-off.ts';

/** For three replicas with a min ISR of 2. docs/guarantees.md has the general rules. */
const risks = [
  ['`none`', 'It never is.', 'Anything goes wrong, and the producer does not learn of it.'],
  [
    '`leader`',
    'The leader has stored it.',
    'The leader fails before a follower has copied the record. One crash is enough.',
  ],
  [
    '`semi-sync`',
    'A majority of the replicas has stored it. It does not wait for the slowest.',
    'Every replica of that majority loses its storage: two of three.',
  ],
  [
    '`all`',
    'Every in-sync replica has stored it, and there are at least two. It waits for the slowest.',
    'Every replica that was in sync loses its storage: three of three, or two while one is out of sync.',
  ],
];

/** The parts of a report that depend on the kind of run. */
interface View {
  readonly title: string;
  readonly conclusion: readonly string[];
  /** HTML. */
  readonly picture: readonly string[];
  readonly table: Table;
}

/** Fails before a run instead of after it, and leaves no empty file behind. */
export function checkReportPath(path: string | undefined): void {
  if (path === undefined) return;
  if (path === '' || statSync(path, { throwIfNoEntry: false })?.isDirectory())
    throw new UsageError(`--report "${path}": expected the name of a file`);
  if (!existsSync(dirname(path)))
    throw new UsageError(`--report "${path}": the directory ${dirname(path)} does not exist`);
  accessSync(existsSync(path) ? path : dirname(path), constants.W_OK);
}

/** Prints the result, writes `--report`, and returns the exit code. */
export async function presentResult(context: CommandContext, result: BenchResult): Promise<number> {
  const { output } = context;
  const { table, conclusion } = viewOf(result);
  for (const warning of result.warnings) output.note(`Warning: ${warning}`);
  if (output.isJson) await output.write(`${JSON.stringify({ ...result, conclusion })}\n`);
  const parts = [result.conditions['Load'], formatTable(table), conclusion.join('\n')];
  if (result.rows.length > 0) output.print(`\n${parts.filter(Boolean).join('\n\n')}\n`);
  for (const error of result.errors) output.note(`The run is invalid: ${error}`);
  writeReport(context, () => reportPage(result));
  return result.valid ? exitCodes.ok : exitCodes.checkFailed;
}

export function writeReport(context: CommandContext, render: () => string): void {
  const path = context.option('report');
  if (path === undefined) return;
  writeFileSync(path, render());
  context.output.note(`Wrote the report to ${path}`);
}

function viewOf(result: BenchResult): View {
  if (result.name === 'trade-off') {
    const panels = `<div class="panels">${tradeOffPanels(result).map(chartSvg).join('')}</div>`;
    return {
      title: 'What each acks level buys and costs',
      conclusion: concludeTradeOff(result),
      picture: [panels, textElement('p', tradeOffLegend(result).join(' '), 'dim small')],
      table: tradeOffTable(result),
    };
  }
  if (result.name === 'find-max')
    return {
      title: 'The highest rate that meets a latency limit',
      conclusion: concludeSearch(result),
      picture: [chartSvg(searchChart(result))],
      table: searchTable(result),
    };
  const rows = scenarioRows(result);
  const picture = [...sweepCharts(rows), ...faultCharts(rows)].map(chartSvg);
  const table = rows.length > 0 ? sweepTable(result) : figureTable(result);
  return { title: 'Benchmark results', conclusion: [], picture, table };
}

export function reportPage(result: BenchResult): string {
  const { title, conclusion, picture, table } = viewOf(result);
  const lead = result.name === 'trade-off' ? 2 : conclusion.length;
  return htmlPage(`Highwater: ${title}`, [
    textElement('h1', title),
    ...result.errors.map((error) =>
      textElement('p', `This run is invalid. ${error}`, 'notice bad'),
    ),
    ...result.warnings.map((warning) => textElement('p', warning, 'notice small')),
    ...conclusion.slice(0, lead).map((sentence) => textElement('p', sentence, 'lead')),
    ...picture,
    ...conclusion.slice(lead).map((sentence) => textElement('p', sentence, 'small')),
    textElement('h2', 'Figures'),
    textElement('p', result.conditions['Load'] ?? '', 'dim'),
    alignedTable(table),
    ...(result.name === 'find-max' ? [] : latencySection(result)),
    ...(scenarioRows(result).length > 0 ? riskSection() : []),
    ...setUpSection(result, 'Machine and settings'),
  ]);
}

export function comparisonPage(
  results: Readonly<Record<string, BenchResult>>,
  table: Table,
  notes: readonly string[],
): string {
  const title = 'Two benchmark runs compared';
  return htmlPage(`Highwater: ${title}`, [
    textElement('h1', title),
    ...notes.map((note) => textElement('p', note, 'notice')),
    alignedTable(table),
    ...Object.entries(results).flatMap(([name, result]) => setUpSection(result, `Run ${name}`)),
  ]);
}

function latencySection(result: BenchResult): string[] {
  const rows = scenarioRows(result).filter(({ summary }) => summary['e2e_max_ms'] !== undefined);
  const table = (heading: string, kind: string): string => {
    const columns = ['p50', 'p90', 'p99', 'p999', 'max'].map((name) =>
      medianColumn(name.replace('999', '99.9'), `${kind}_${name}_ms`),
    );
    return alignedTable(tableOf(heading, rows, columns));
  };
  if (rows.length === 0) return [];
  return [
    textElement('h2', 'Latency'),
    textElement(
      'p',
      'Records are sent on a fixed schedule, and each is timed from when it was due, so a stall counts for every record that it delays. Consumers see a record only once every in-sync replica has it, so a weaker level shortens the acknowledgement but not the time from end to end. A percentile is shown only if at least ten records of a round lie beyond it.',
    ),
    table('Acknowledgement (ms)', 'ack'),
    table('End to end (ms)', 'e2e'),
  ];
}

function riskSection(): string[] {
  return [
    textElement('h2', 'What each level can lose'),
    htmlTable(
      ['Level', 'A write is acknowledged once', 'With three replicas, it can be lost if'],
      risks.map((cells) => ({ cells })),
    ),
    textElement(
      'p',
      'When flushed, "stored" means on the disk. Otherwise it means in the page cache, so a power loss counts as lost storage, and one on every node can lose records at any level.',
    ),
  ];
}

function setUpSection({ machine, conditions, ...run }: BenchResult, heading: string): string[] {
  const { cores, cpu, memoryGB, kernel, fdatasyncMs, node, checksums } = machine;
  const facts = Object.entries({
    Machine: `${plural(cores, 'core')} (${cpu}), ${memoryGB} GB of memory, ${kernel}`,
    ...(fdatasyncMs !== undefined && { Disk: `A flush of 4 KiB takes ${fdatasyncMs} ms` }),
    Software: `Highwater ${run.version}, Node ${node}, checksums by ${checksums}`,
    ...conditions,
    Run: `Started at ${run.startedAt}, and took ${formatFigure(run.seconds)} s`,
  });
  return [
    textElement('h2', heading),
    htmlTable(
      [],
      facts.map((cells) => ({ cells })),
    ),
  ];
}

function alignedTable({ header, rows }: Table): string {
  return htmlTable(
    header,
    rows.map((cells) => ({ cells })),
    (column) => column > 0,
  );
}
