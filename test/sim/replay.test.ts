import { describe, expect, it } from 'vitest';
import { simulateCluster } from './cluster/simulate.ts';

describe('cluster simulation replay', { tags: 'slow' }, () => {
  it('produces the same trace for the same seed', async () => {
    for (const seed of [20, 21]) {
      const first = await simulateCluster(seed);
      const second = await simulateCluster(seed);
      expect(second.traceHash).toBe(first.traceHash);
      expect(second.events).toBe(first.events);
      expect(second.tail).toEqual(first.tail);
    }
  }, 60_000);
});
