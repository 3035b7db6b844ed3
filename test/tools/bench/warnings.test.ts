import { describe, expect, it } from 'vitest';
import type { ClusterFacts } from '../../../tools/bench/clusters.ts';
import { findWarnings } from '../../../tools/bench/warnings.ts';
import { resultOf, rowOf, sampleOf } from './results.ts';

const steady = rowOf({ acks: 'leader' }, sampleOf(100), sampleOf(120));

function warningsOf(rows: Parameters<typeof resultOf>, clusters: ClusterFacts[] = []): string[] {
  const settings = { kind: 'sweep', warmUpMs: 0, durationMs: 1_000 } as const;
  return findWarnings({ ...resultOf(...rows), settings, clusters });
}

describe('the warnings of a benchmark', () => {
  it('are empty for steady rounds with an idle generator', () => {
    expect(warningsOf([steady])).toEqual([]);
  });

  it('say that a cluster has too few live brokers for three replicas', () => {
    const clusters = [{ name: 'Highwater', brokerCount: 2 } as ClusterFacts];
    expect(warningsOf([steady], clusters)).toEqual([
      expect.stringContaining('has only 2 live brokers'),
    ]);
  });

  it('start with a busy machine, and name a cut-off that proved nothing', () => {
    const result = resultOf(steady, rowOf({ acks: 'leader', fault: 'cut-off' }, sampleOf(1)));
    const settings = { kind: 'trade-off', warmUpMs: 0, durationMs: 1_000 } as const;
    const machine = { ...result.machine, busyShare: 0.5, isDiskInMemory: true };
    expect(findWarnings({ ...result, machine, settings, clusters: [] })).toEqual([
      expect.stringMatching(/^The machine was busy: other work used 50% of/),
      expect.stringContaining('in memory'),
      expect.stringContaining('those cut-offs missed the load'),
    ]);
  });

  it.each([
    ['The load generator was the limit', [sampleOf(100, { writer_busy_share: 0.95 })]],
    ['The reading process was the limit', [sampleOf(100, { reader_busy_share: 0.95 })]],
    ['A leader changed or a replica was out of sync', [sampleOf(100, { disturbed: 1 })]],
    ['The rounds disagree by over 25%', [sampleOf(100), sampleOf(130)]],
    ['The disk limit cut the samples short', [sampleOf(100, { seconds: 0.2 })]],
    ['The cluster fell behind the fixed rate', [sampleOf(100, { offered_per_s: 500 })]],
  ])('name the row in which: %s', (text, samples) => {
    expect(warningsOf([steady, rowOf({ acks: 'all' }, ...samples)])).toEqual([
      expect.stringContaining(`${text} in "acks=all"`),
    ]);
  });
});
