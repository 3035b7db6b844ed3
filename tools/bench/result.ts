/** The result of a benchmark, as `--json` prints it. Those in `bench/` have the same format. */
import type { Acks } from '../../proto/model/acks.ts';
import type { NetworkPreset } from '../testing/network.ts';
import type { MachineFacts } from './machine.ts';
import type { Workload } from './workloads.ts';

export const faults = ['none', 'slow-follower', 'pause-leader', 'kill-leader', 'cut-off'] as const;
export type Fault = (typeof faults)[number];

export interface Scenario extends Workload {
  readonly cluster: string;
  readonly workload: string;
  readonly acks: Acks;
  readonly replicationFactor: number;
  readonly fault: Fault;
  /** With a network or a fault, one near node leads every partition. */
  readonly network?: NetworkPreset | undefined;
}

/** The measurements of one sample. Each name ends in its unit, as in `ack_p50_ms`. */
export type Figures = Readonly<Record<string, number>>;

/** A figure over all samples that have it. */
export interface Spread {
  readonly median: number;
  readonly min: number;
  readonly max: number;
}

export interface Row {
  readonly name: string;
  readonly scenario?: Scenario;
  readonly samples: readonly Figures[];
  readonly summary: Readonly<Record<string, Spread | undefined>>;
  /** With a fault: the slowest acknowledgement in each tenth of a second of the first round. */
  readonly timeline?: readonly number[];
}

export type ScenarioRow = Row & { readonly scenario: Scenario };

export const resultFormat = 'highwater-bench-2';

export interface BenchResult {
  readonly format: typeof resultFormat;
  /** `trade-off`, `sweep`, `find-max`, or the name of a benchmark in `bench/`. */
  readonly name: string;
  readonly version: string;
  /** In ISO 8601. */
  readonly startedAt: string;
  readonly seconds: number;
  readonly machine: MachineFacts;
  /** Descriptions of the load, clusters and settings, keyed by heading. */
  readonly conditions: Readonly<Record<string, string>>;
  readonly rows: readonly Row[];
  readonly warnings: readonly string[];
  readonly valid: boolean;
  /** Why the run is invalid. */
  readonly errors: readonly string[];
}

export function scenarioRows(...results: readonly Pick<BenchResult, 'rows'>[]): ScenarioRow[] {
  const all = results.flatMap(({ rows }) => rows);
  return all.filter((row): row is ScenarioRow => row.scenario !== undefined);
}

export function spreadOf(result: BenchResult, row: string, figure: string): Spread | undefined {
  return result.rows.find(({ name }) => name === row)?.summary[figure];
}

export function totalOf({ samples }: Row, figure: string): number {
  return samples.reduce((sum, sample) => sum + (sample[figure] ?? 0), 0);
}

export function overlap(a: Spread, b: Spread): boolean {
  return a.min <= b.max && b.min <= a.max;
}

export const maxRoundRatio = 1.25;

/** Whether the rounds disagree by more than they do on a quiet machine. */
export function isNoisy({ min, max }: Spread): boolean {
  return max > maxRoundRatio * min;
}

/** A cut-off during the load must cost `acks=leader` records. If it did not, it tests no stronger level either. */
export function provedNothing({
  scenario,
  samples,
}: Pick<ScenarioRow, 'scenario' | 'samples'>): boolean {
  const isControl = scenario.fault === 'cut-off' && scenario.acks === 'leader';
  return isControl && samples.every((sample) => sample['lost'] === 0);
}
