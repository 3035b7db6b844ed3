/** Builds results of `highwater bench` from a few figures. */
import { describeMachine } from '../../../../broker/tools/bench/machine.ts';
import {
  type BenchResult,
  type Row,
  resultFormat,
  type Sample,
  type Scenario,
  summarize,
} from '../../../../broker/tools/bench/result.ts';
import { workloads } from '../../../../broker/tools/bench/workloads.ts';

export function sampleOf(recordsPerSecond: number, overrides: Partial<Sample> = {}): Sample {
  return {
    kind: 'throughput',
    startSecond: 0,
    records: recordsPerSecond,
    seconds: 1,
    recordsPerSecond,
    writerBusyShare: 0.5,
    readerBusyShare: 0.5,
    lost: 0,
    timeline: { intervalMs: 100, records: [1, 2, 3, 4], maxAckMs: [1, 2, 3, 4] },
    ...overrides,
  };
}

export function rowOf(overrides: Partial<Scenario>, ...samples: Sample[]): Row {
  const base = { cluster: 'Highwater', workload: 'bulk', acks: 'all', fault: 'none' } as const;
  return { scenario: { ...workloads.bulk, ...base, replicationFactor: 3, ...overrides }, samples };
}

export function resultOf(...rows: Row[]): BenchResult {
  return {
    format: resultFormat,
    version: '0.1.0',
    startedAt: '2030-01-01T00:00:00.000Z',
    seconds: 1,
    settings: {
      rounds: 3,
      durationMs: 1_000,
      warmUpMs: 0,
      latencyRate: 500,
      loadShares: [],
      generators: 1,
      maxDiskBytes: 1e9,
    },
    clusters: [],
    machine: { ...describeMachine(), loadAverage: 0 },
    rows: rows.map((row) => ({ ...row, summary: summarize(row) })),
    warnings: [],
    valid: true,
    errors: [],
  };
}
