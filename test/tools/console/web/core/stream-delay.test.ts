import { describe, expect, it } from 'vitest';
import type { StateMessage } from '../../../../../tools/console/messages.ts';
import { StreamDelay } from '../../../../../tools/console/web/core/stream-delay.ts';

/** Calls `isBehind` for a snapshot and then one delta per second, with the given delays. */
function verdicts(...delaysMs: number[]): boolean[] {
  const delay = new StreamDelay();
  return delaysMs.map((delayMs, at) => {
    const message: StateMessage = {
      ...{ kind: 'state', isFull: at === 0, timestampMs: at * 1_000, revision: 1, isStale: false },
      ...{ controller: 1, term: 1, nodes: [], topics: [], deletedTopics: [], partitions: [] },
      replicas: [],
    };
    return delay.isBehind(message, message.timestampMs + delayMs);
  });
}

describe('web console update delay detection', () => {
  it.each([0, 3_600_000, -3_600_000])(
    'detects a growing delay with a clock skew of %i ms',
    (ms) => {
      expect(verdicts(ms, ms, ms + 4_000, ms + 8_000)).toEqual([false, false, false, true]);
    },
  );

  it('tolerates a shrinking delay after a slow snapshot', () => {
    expect(verdicts(2_000, 20_000, 19_500, 19_000)).not.toContain(true);
  });
});
