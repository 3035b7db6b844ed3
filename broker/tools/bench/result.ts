/** The result of a run, as `--json` prints it, and the figures that summarize its samples. */
import type { Percentiles } from '../../../client/cli/load/latency-histogram.ts';
import { median } from '../../../client/cli/report/figures.ts';
import type { MachineFacts } from './machine.ts';
import type { Workload } from './workloads.ts';

export const levels = ['leader', 'semi-sync', 'all'] as const;
export const faults = ['none', 'slow-follower', 'pause-leader', 'kill-leader'] as const;
export type Fault = (typeof faults)[number];

export interface Scenario extends Workload {
  /** The name of one of the result's `clusters`. */
  readonly cluster: string;
  readonly workload: string;
  readonly acks: (typeof levels)[number];
  readonly replicationFactor: number;
  readonly fault: Fault;
}

export interface RunSettings {
  readonly rounds: number;
  /** The length of one sample, unless the disk limit ends it sooner. */
  readonly durationMs: number;
  /** Unmeasured load on each cluster before the first round. */
  readonly warmUpMs: number;
  /** Records per second at which the latency of a full-speed workload is measured. */
  readonly latencyRate: number;
  /** The shares of a scenario's throughput at which its latency is also measured. */
  readonly loadShares: readonly number[];
  readonly generators: number;
  readonly maxDiskBytes: number;
  /** The existing topic that was used instead of new ones. */
  readonly topic?: string | undefined;
}

export interface ClusterFacts {
  readonly name: string;
  readonly brokers: readonly string[];
  readonly brokerCount: number;
  readonly protocol: 'grpc' | 'kafka';
  readonly isStartedByBench: boolean;
  /** False also if the principal may not list them. */
  readonly hasQuotas: boolean;
}

export interface Sample {
  /** `throughput` is at full speed. `latency` is at the same rate for all levels, and `load` at a share of their throughput. */
  readonly kind: 'throughput' | 'latency' | 'load';
  /** Since the run began. */
  readonly startSecond: number;
  readonly offeredPerSecond?: number | undefined;
  readonly records: number;
  readonly seconds: number;
  readonly recordsPerSecond: number;
  readonly readPerSecond?: number | undefined;
  readonly ack?: Percentiles | undefined;
  readonly endToEnd?: Percentiles | undefined;
  /** The share of the time in which the busiest writing or reading process was not waiting. */
  readonly writerBusyShare: number;
  readonly readerBusyShare: number;
  /** Acknowledged records that could not be read back. */
  readonly lost: number;
  /** Set if a leader changed during the sample, or an ISR was incomplete at its end. */
  readonly isDisturbed?: boolean;
  readonly timeline: {
    readonly intervalMs: number;
    readonly records: readonly number[];
    readonly maxAckMs: readonly number[];
  };
  /** Since the sample began. */
  readonly faultSeconds?: readonly [from: number, to: number] | undefined;
}

export interface Row {
  readonly scenario: Scenario;
  readonly samples: readonly Sample[];
}

export const resultFormat = 'highwater-bench-1';

export interface BenchResult {
  readonly format: typeof resultFormat;
  readonly version: string;
  /** In ISO 8601. */
  readonly startedAt: string;
  readonly seconds: number;
  readonly settings: RunSettings;
  readonly clusters: readonly ClusterFacts[];
  readonly machine: MachineFacts;
  readonly rows: readonly (Row & { readonly summary: Summary })[];
  readonly warnings: readonly string[];
  readonly valid: boolean;
  /** Why the run is invalid. */
  readonly errors: readonly string[];
}

/** A figure over all rounds. */
export interface Spread {
  readonly median: number;
  readonly min: number;
  readonly max: number;
}

export interface Summary {
  readonly recordsPerSecond: Spread | undefined;
  readonly megabytesPerSecond: number | undefined;
  readonly readMegabytesPerSecond: number | undefined;
  /** The median of each percentile over the rounds, except that `max` is the highest of all. `count` is per round. */
  readonly ack: Percentiles | undefined;
  readonly endToEnd: Percentiles | undefined;
  readonly lost: number;
}

export function samplesOf({ samples }: Row, kind: Sample['kind']): Sample[] {
  return samples.filter((sample) => sample.kind === kind);
}

/** The samples that give a row's throughput. A fixed-rate workload has none at full speed. */
export function mainSamples(row: Row): Sample[] {
  return samplesOf(row, row.scenario.rate === undefined ? 'throughput' : 'latency');
}

export function summarize(row: Row): Summary {
  const written = spreadOf(mainSamples(row).map((sample) => sample.recordsPerSecond));
  const read = spreadOf(samplesOf(row, 'throughput').flatMap((at) => at.readPerSecond ?? []));
  const megabytes = (rate?: Spread) => rate && (rate.median * row.scenario.recordBytes) / 1e6;
  const timed = samplesOf(row, 'latency');
  return {
    recordsPerSecond: written,
    megabytesPerSecond: megabytes(written),
    readMegabytesPerSecond: megabytes(read),
    ack: combine(timed.flatMap(({ ack }) => ack ?? [])),
    endToEnd: combine(timed.flatMap(({ endToEnd }) => endToEnd ?? [])),
    lost: row.samples.reduce((sum, { lost }) => sum + lost, 0),
  };
}

function spreadOf(values: readonly number[]): Spread | undefined {
  if (values.length === 0) return undefined;
  return { median: median(values), min: Math.min(...values), max: Math.max(...values) };
}

function combine(rounds: readonly Percentiles[]): Percentiles | undefined {
  if (rounds.length === 0) return undefined;
  const at = (name: keyof Percentiles): number => median(rounds.map((round) => round[name]));
  const max = Math.max(...rounds.map((round) => round.max));
  return {
    count: at('count'),
    p50: at('p50'),
    p90: at('p90'),
    p99: at('p99'),
    p999: at('p999'),
    max,
  };
}
