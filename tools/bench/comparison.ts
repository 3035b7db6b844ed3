/** Pairs the rows of two results. A setting that is fixed within each run may differ between them. */
import { formatFigure } from '../lib/report/figures.ts';
import { labelsFor, phraseOf, settingNames, varies } from './labels.ts';
import {
  type BenchResult,
  overlap,
  type Row,
  type Scenario,
  type Spread,
  scenarioRows,
} from './result.ts';
import type { Table } from './table.ts';

const mainFigures = ['per_s', 'MB_per_s', 'ack_p50_ms', 'ack_p99_ms', 'e2e_p99_ms'];

/** The rate of a cut-off is mostly the wait for a new leader. */
function isMain(figure: string, { fault }: Scenario): boolean {
  if (figure === 'lost') return fault !== 'none';
  return fault !== 'cut-off' && mainFigures.includes(figure);
}

/** Has a line for each main figure of each row of either result. */
export function comparisonTable(a: BenchResult, b: BenchResult): Table {
  const swept = settingNames.filter((name) => [a, b].some((run) => varies(scenariosOf(run), name)));
  const label = labelsFor(scenariosOf(a, b), swept);
  const nameOf = ({ name, scenario }: Row): string => (scenario ? label(scenario) : name);
  const rows = [...new Set([...a.rows, ...b.rows].map(nameOf))].flatMap((name) => {
    const pair = [a, b].map((run) => run.rows.find((row) => nameOf(row) === name));
    const figures = new Set(pair.flatMap((row) => Object.keys(row?.summary ?? {})));
    const { scenario } = pair[0] ?? pair[1] ?? {};
    return [...figures]
      .filter((figure) => scenario === undefined || isMain(figure, scenario))
      .map((figure) => {
        const [before, after] = pair.map((row) => row?.summary[figure]);
        const medians = [before, after].map((spread) => formatFigure(spread?.median));
        return [name ? `${name}: ${figure}` : figure, ...medians, formatChange(before, after)];
      });
  });
  return { header: ['figure', 'A', 'B', 'change'], rows };
}

/** Names what else, besides the figures, is not the same in the two runs. */
export function describeDifferences(a: BenchResult, b: BenchResult): string[] {
  const [before, after] = [conditionsOf(a), conditionsOf(b)];
  return Array.from(before).flatMap(([name, text]) => {
    const other = after.get(name) ?? text;
    return other === text ? [] : `The runs differ: A has ${text}, and B has ${other}.`;
  });
}

function conditionsOf(result: BenchResult): Map<string, string> {
  const scenarios = scenariosOf(result);
  const fixed = settingNames.filter((name) => !varies(scenarios, name));
  const { Load: _, ...conditions } = result.conditions;
  return new Map([
    ...scenarios
      .slice(0, 1)
      .flatMap((first) => fixed.map((name) => [name, phraseOf(first, name)] as const)),
    ...Object.entries(conditions).map(([name, text]) => [name, `"${text}"`] as const),
    ['machine', `${result.machine.cores} cores of ${result.machine.cpu}`],
  ]);
}

function scenariosOf(...results: readonly BenchResult[]): Scenario[] {
  return scenarioRows(...results).map(({ scenario }) => scenario);
}

function formatChange(before: Spread | undefined, after: Spread | undefined): string {
  if (before === undefined || after === undefined || before.median === 0) return '–';
  const ratio = after.median / before.median;
  const percent = (100 * (ratio - 1)).toFixed(ratio < 0.05 ? 1 : 0);
  const change = `${ratio > 1 ? '+' : ''}${Number(percent)}%`;
  if (before.min === before.max && after.min === after.max) return `${change} (no range)`;
  return overlap(before, after) ? `${change} (within range)` : change;
}
