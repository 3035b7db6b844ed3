/** Finds the reasons why the figures of a valid run may still mislead. */
import { plural } from '../../../client/cli/output.ts';
import { formatFigure, median } from '../../../client/cli/report/figures.ts';
import { labelsFor } from './labels.ts';
import {
  type BenchResult,
  mainSamples,
  type Row,
  type Sample,
  samplesOf,
  summarize,
} from './result.ts';

type Run = Pick<BenchResult, 'settings' | 'clusters' | 'machine'> & {
  readonly rows: readonly Row[];
};

/** A process that waits for less of the time than this could not have gone faster. */
const maxBusyShare = 0.9;
const maxRoundRatio = 1.25;
/** How much longer than planned a fixed-rate sample may take. Its last acknowledgement always comes late. */
const maxOverrun = { share: 0.1, seconds: 0.5 };
/** Kafka's JIT compiler needs about this long under load. */
const warmJvmMs = 300_000;

export function findWarnings(run: Run): string[] {
  return [...setUpWarnings(run), ...rowWarnings(run)];
}

function setUpWarnings({ clusters, machine, settings }: Run): string[] {
  const candidates: [applies: boolean | undefined, text: string][] = [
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
      machine.loadAverage > machine.cores / 2,
      `The machine was already busy, with a load average of ${machine.loadAverage} on ${machine.cores} cores.`,
    ],
    [
      settings.warmUpMs < warmJvmMs && clusters.some(({ name }) => name === 'Kafka'),
      `Kafka was warmed up for ${settings.warmUpMs / 1_000} s. If it was started recently, it gets faster for several minutes; use --warm-up 5m.`,
    ],
  ];
  return candidates.flatMap(([applies, text]) => (applies ? text : []));
}

function rowWarnings({ rows, settings }: Run): string[] {
  const label = labelsFor(rows.map(({ scenario }) => scenario));
  const warn = (applies: (row: Row) => boolean, text: (where: string) => string): string[] => {
    const found = rows.filter(applies).map(({ scenario }) => label(scenario));
    if (found.length === 0) return [];
    return [
      text(
        found.length === rows.length && rows.length > 1 ? 'every row' : `"${found.join('", "')}"`,
      ),
    ];
  };
  return [
    ...warn(
      (row) => median(mainSamples(row).map((sample) => sample.writerBusyShare)) > maxBusyShare,
      (where) =>
        `The load generator was the limit in ${where}, so the cluster may be faster. Add --generators, or run it on another machine.`,
    ),
    ...warn(
      (row) => isReaderBusy(row.samples.filter((sample) => sample.readPerSecond !== undefined)),
      (where) => `The reading process was the limit in ${where}, so the cluster may read faster.`,
    ),
    ...warn(
      (row) => isReaderBusy(samplesOf(row, 'latency')),
      (where) =>
        `The reading process was saturated in ${where}, which inflates the end-to-end latency.`,
    ),
    ...warn(
      (row) => row.scenario.fault === 'none' && row.samples.some((sample) => sample.isDisturbed),
      (where) =>
        `A leader changed or a replica was out of sync in ${where}, so fewer copies may have been written.`,
    ),
    ...warn(
      roundsDisagree,
      (where) =>
        `The rounds disagree by over ${formatFigure(100 * (maxRoundRatio - 1))}% in ${where}. Use a longer --duration or --warm-up, or a quieter machine.`,
    ),
    ...warn(
      (row) => samplesOf(row, 'latency').some(fellBehind),
      (where) =>
        `The cluster fell behind the fixed rate in ${where}, so the latency is that of a growing backlog.`,
    ),
    ...warn(
      (row) => mainSamples(row).some(({ seconds }) => 1_000 * seconds < settings.durationMs / 2),
      (where) => `The disk limit cut the samples short in ${where}. Raise --max-disk.`,
    ),
  ];
}

function roundsDisagree(row: Row): boolean {
  const { min = 0, max = 0 } = summarize(row).recordsPerSecond ?? {};
  return max > maxRoundRatio * min;
}

function isReaderBusy(samples: readonly Sample[]): boolean {
  return median(samples.map(({ readerBusyShare }) => readerBusyShare)) > maxBusyShare;
}

function fellBehind({ records, seconds, offeredPerSecond = 1 }: Sample): boolean {
  const planned = records / offeredPerSecond;
  return seconds - planned > Math.max(maxOverrun.seconds, maxOverrun.share * planned);
}
