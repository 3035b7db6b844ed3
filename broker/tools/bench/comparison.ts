/** Pairs the rows of two results. A setting that is fixed within each run may differ between them. */
import { formatFigure } from '../../../client/cli/report/figures.ts';
import { labelsFor, phraseOf, settingNames, varies } from './labels.ts';
import type { BenchResult, Scenario, Spread, Summary } from './result.ts';
import { scenariosOf, type Table } from './table.ts';

/** Has a row for each scenario of either result. */
export function comparisonTable(a: BenchResult, b: BenchResult): Table {
  const swept = settingNames.filter((name) =>
    [a, b].some((run) => varies(scenariosOf([run]), name)),
  );
  const keyOf = (scenario: Scenario): string => swept.map((name) => scenario[name]).join();
  const scenarios = scenariosOf([a, b]);
  const label = labelsFor(scenarios, swept);
  const rows = Array.from(new Map(scenarios.map((at) => [keyOf(at), at])), ([key, scenario]) => {
    const pair = [a, b].map((run) => run.rows.find((row) => keyOf(row.scenario) === key)?.summary);
    const cells = (figure: (summary: Summary) => number | undefined, note = ''): string[] => {
      const [before, after] = pair.map((summary) => summary && figure(summary));
      const change = before && after !== undefined ? formatChange(after / before) + note : '–';
      return [`${formatFigure(before)} → ${formatFigure(after)}`, change];
    };
    const isNoise = overlap(pair[0]?.recordsPerSecond, pair[1]?.recordsPerSecond);
    return [
      label(scenario) || 'the only one',
      ...cells(
        ({ recordsPerSecond }) => recordsPerSecond?.median,
        isNoise ? ' (within range)' : '',
      ),
      ...cells(({ ack }) => ack?.p50),
      ...cells(({ ack }) => ack?.p99),
      ...cells(({ endToEnd }) => endToEnd?.p99),
    ];
  });
  const figures = ['records/s', 'ack p50 ms', 'ack p99 ms', 'e2e p99 ms'];
  return { header: ['scenario', ...figures.flatMap((name) => [name, 'change'])], rows };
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
  const { machine, settings, clusters, rows } = result;
  const scenarios = scenariosOf([result]);
  const fixed = settingNames.filter((name) => !varies(scenarios, name));
  return new Map([
    ...rows
      .slice(0, 1)
      .flatMap(({ scenario }) => [
        ...fixed.map((name) => [name, phraseOf(scenario, name)] as const),
        ['content', `${scenario.content} values`] as const,
      ]),
    ['machine', `${machine.cores} cores of ${machine.cpu}`],
    ['protocol', clusters[0]?.protocol === 'kafka' ? 'a Kafka client' : 'the TypeScript client'],
    ['brokers', `${clusters[0]?.brokerCount} brokers`],
    ['generators', `--generators ${settings.generators}`],
    ['duration', `samples of ${settings.durationMs} ms`],
  ]);
}

function formatChange(ratio: number): string {
  const percent = Math.round(100 * (ratio - 1));
  return `${percent > 0 ? '+' : ''}${percent}%`;
}

function overlap(a: Spread | undefined, b: Spread | undefined): boolean {
  return a !== undefined && b !== undefined && a.min <= b.max && b.min <= a.max;
}
