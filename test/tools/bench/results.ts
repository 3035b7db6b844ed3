/** Builds results of benchmarks from a few figures. */
import { labelsFor } from '../../../tools/bench/labels.ts';
import type { BenchResult, Figures, Scenario } from '../../../tools/bench/result.ts';
import { Run } from '../../../tools/bench/run.ts';
import { workloads } from '../../../tools/bench/workloads.ts';

export const silent = { note() {}, status() {} };

interface PlannedRow {
  readonly scenario: Scenario;
  readonly samples: readonly Figures[];
}

export function sampleOf(perSecond: number, overrides: Figures = {}): Figures {
  return { per_s: perSecond, records: perSecond, seconds: 1, lost: 0, ...overrides };
}

export function rowOf(overrides: Partial<Scenario>, ...samples: Figures[]): PlannedRow {
  const base = { cluster: 'Highwater', workload: 'bulk', acks: 'all', fault: 'none' } as const;
  return { scenario: { ...workloads.bulk, ...base, replicationFactor: 3, ...overrides }, samples };
}

export function resultOf(...rows: PlannedRow[]): BenchResult {
  const run = new Run('sweep', silent, 'short');
  const label = labelsFor(rows.map(({ scenario }) => scenario));
  for (const { scenario, samples } of rows) {
    run.describe(label(scenario), { scenario });
    for (const sample of samples) run.record(label(scenario), sample);
  }
  return finish(run);
}

/** A result of one round whose rows have no scenario, like those of `bench/`. */
export function resultOfFigures(rows: Readonly<Record<string, Figures>>): BenchResult {
  const run = new Run('compare', silent, 'long');
  for (const [name, figures] of Object.entries(rows)) run.record(name, figures);
  return finish(run);
}

function finish(run: Run): BenchResult {
  const result = run.finish({});
  return { ...result, machine: { ...result.machine, node: 'v26.0.0' } };
}
