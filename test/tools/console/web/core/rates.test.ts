import { describe, expect, it } from 'vitest';
import type { NodeRow } from '../../../../../tools/console/messages.ts';
import { createRateMeter, sampleRates } from '../../../../../tools/console/web/core/rates.ts';

describe('web console throughput sampling', () => {
  it('resumes immediately when the node clock goes backwards', () => {
    const meter = createRateMeter();
    sampleRates(meter, [node(0)], 9_000);
    sampleRates(meter, [node(1_000)], 10_000);
    sampleRates(meter, [node(2_000)], 1_000);
    sampleRates(meter, [node(3_000)], 2_000);
    expect(meter.samples.map(({ timestampMs }) => timestampMs)).toEqual([2_000]);
  });

  it('treats a decreasing counter as reset to zero', () => {
    const meter = createRateMeter();
    sampleRates(meter, [node(5_000)], 1_000);
    sampleRates(meter, [node(6_000)], 2_000);
    sampleRates(meter, [node(500)], 3_000);
    expect(meter.samples.map((sample) => sample.writtenBytesPerSecond)).toEqual([1_000, 500]);
  });

  it('does not use stale node stats as a baseline', () => {
    const meter = createRateMeter();
    // The first viewer in an hour receives the stats from an hour ago.
    sampleRates(meter, [{ ...node(0), statsAgeMs: 3_600_000 }], 1_000);
    sampleRates(meter, [node(9_000_000)], 2_000);
    sampleRates(meter, [node(9_001_000)], 3_000);
    expect(meter.samples.map((sample) => sample.writtenBytesPerSecond)).toEqual([0, 1_000]);
  });
});

function node(producedBytes: number): NodeRow {
  return {
    id: 1,
    address: '',
    rack: '',
    state: 'active',
    intent: 'serve',
    voter: null,
    leaders: 0,
    replicas: 0,
    statsAgeMs: 0,
    http: '',
    stats: {
      isReady: true,
      coordinatorProblems: [],
      residentBytes: 0,
      loopDelayUs: 0,
      producedBytes,
      producedRecords: 0,
      fetchedBytes: 0,
      produceMs: [],
    },
  };
}
