import { describe, expect, it } from 'vitest';
import { mergeMetrics } from '../../../broker/metrics/merge-metrics.ts';

describe('mergeMetrics', () => {
  it('labels each sample and groups it under one header, even if its node sent none', () => {
    const text = '# TYPE up gauge\nup 1\n# TYPE wait histogram\nwait_sum{of="a b"} 2\n';
    const merged = mergeMetrics(
      new Map([
        [1, 'up 0\n'],
        [2, text],
        [3, text],
      ]),
    );
    expect(merged.split('\n')).toEqual([
      '# TYPE up gauge',
      'up{node="1"} 0',
      'up{node="2"} 1',
      'up{node="3"} 1',
      '# TYPE wait histogram',
      'wait_sum{node="2",of="a b"} 2',
      'wait_sum{node="3",of="a b"} 2',
      '',
    ]);
  });
});
