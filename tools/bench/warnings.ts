/** Finds the reasons why the figures of a valid run may still mislead. */
import { plural } from '../lib/command-line/output.ts';
import { formatFigure } from '../lib/report/figures.ts';
import type { ClusterFacts } from './clusters.ts';
import { wasBusy } from './machine.ts';
import type { RunSettings } from './plan.ts';
import {
  type BenchResult,
  type Figures,
  isNoisy,
  maxRoundRatio,
  provedNothing,
  type ScenarioRow,
  scenarioRows,
} from './result.ts';

type Run = Pick<BenchResult, 'machine' | 'rows'> & {
  readonly settings: Pick<RunSettings, 'kind' | 'warmUpMs' | 'durationMs'>;
  readonly clusters: readonly ClusterFacts[];
};

/** A process that waits for less of the time than this could not have gone faster. */
const maxBusyShare = 0.9;
const maxNamedRows = 3;
/** How much longer than planned a fixed-rate sample may take. Its last acknowledgement always comes late. */
const maxOverrun = { share: 0.1, seconds: 0.5 };
/** Kafka's JIT compiler needs about this long under load. */
const warmJvmMs = 300_000;

export function findWarnings(run: Run): string[] {
  return [...setUpWarnings(run), ...rowWarnings(run), ...cutOffWarnings(run)];
}

function setUpWarnings({ clusters, machine, settings }: Run): string[] {
  const candidates: [applies: boolean | undefined, text: string][] = [
    [
      wasBusy(machine),
      `The machine was busy: other work used ${formatFigure(100 * (machine.busyShare ?? 0))}% of its ${plural(machine.cores, 'core')}, so the figures are unreliable. Repeat the run on an idle machine.`,
    ],
    ...clusters.map(({ name, brokerCount }): [boolean, string] => [
      brokerCount < 3,
      `${name} has only ${plural(brokerCount, 'live broker')}, so the figures do not show the cost of three replicas. Start any node that is down, or use --own-cluster.`,
    ]),
    ...clusters.map(({ name, hasQuotas }): [boolean, string] => [
      hasQuotas,
      `${name} has quotas. If one applies to this principal, the figures show that limit.`,
    ]),
    [
      machine.isDiskInMemory,
      'The data directory is in memory, so flushing cost nothing. Use --data to choose a real disk.',
    ],
    [
      settings.warmUpMs < warmJvmMs && clusters.some(({ name }) => name === 'Kafka'),
      `Kafka was warmed up for ${settings.warmUpMs / 1_000} s. If it was started recently, it gets faster for several minutes; use --warm-up 5m.`,
    ],
  ];
  return candidates.flatMap(([applies, text]) => (applies ? text : []));
}

function cutOffWarnings(run: Run): string[] {
  const rows = run.settings.kind === 'trade-off' ? scenarioRows(run).filter(provedNothing) : [];
  return rows.map(
    ({ name }) =>
      `Even "${name}" lost nothing, so those cut-offs missed the load. Their results are left out for every level.`,
  );
}

function rowWarnings(run: Run): string[] {
  const { kind, durationMs } = run.settings;
  const rows = scenarioRows(run).filter(({ scenario }) => scenario.fault !== 'cut-off');
  const warn = (applies: (row: ScenarioRow) => boolean, text: string): string[] => {
    const names = rows.filter(applies).map(({ name }) => `"${name}"`);
    const where =
      names.length > maxNamedRows ? `${names.length} of ${rows.length} rows` : names.join(', ');
    return names.length === 0 ? [] : [text.replace('ROWS', where)];
  };
  // A search ends beyond what the machine can do, so only its last rate that met the limit counts.
  const isBusy = (figure: string) => (row: ScenarioRow) => {
    const best = row.samples.findLast((sample) => sample['meets_limit'] === 1);
    return (best?.[figure] ?? row.summary[figure]?.median ?? 0) > maxBusyShare;
  };
  return [
    ...warn(
      (row) => isBusy(row.summary['per_s'] ? 'writer_busy_share' : 'timed_writer_busy_share')(row),
      'The load generator was the limit in ROWS, so the cluster may be faster. Add --generators, or run it on another machine.',
    ),
    ...warn(
      (row) => kind === 'sweep' && isBusy('reader_busy_share')(row),
      'The reading process was the limit in ROWS, so the cluster may read faster.',
    ),
    ...warn(
      isBusy('timed_reader_busy_share'),
      'The reading process was saturated in ROWS, which inflates the end-to-end latency.',
    ),
    ...warn(
      ({ scenario, summary }) => scenario.fault === 'none' && summary['disturbed']?.max === 1,
      'A leader changed or a replica was out of sync in ROWS, so fewer copies may have been written.',
    ),
    ...warn(
      ({ summary: { per_s: rate } }) => rate !== undefined && isNoisy(rate),
      `The rounds disagree by over ${formatFigure(100 * (maxRoundRatio - 1))}% in ROWS. Use a longer --duration or --warm-up, or a quieter machine.`,
    ),
    ...warn(
      ({ samples }) => kind !== 'find-max' && samples.some(fellBehind),
      'The cluster fell behind the fixed rate in ROWS, so the latency is that of a growing backlog.',
    ),
    ...warn(
      ({ summary }) => 1_000 * (summary['seconds']?.min ?? Infinity) < durationMs / 2,
      'The disk limit cut the samples short in ROWS. Raise --max-disk.',
    ),
  ];
}

export function fellBehind({ records = 0, seconds = 0, offered_per_s: rate }: Figures): boolean {
  const planned = records / (rate ?? Number.NaN);
  return seconds - planned > Math.max(maxOverrun.seconds, maxOverrun.share * planned);
}
