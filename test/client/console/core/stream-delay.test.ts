import { expect, it } from 'vitest';
import { StreamDelay } from '../../../../client/console/core/stream-delay.ts';
import type { StateMessage } from '../../../../proto/console/messages.ts';

/** What is said of messages that are sent each second, a snapshot first, and arrive so much later. */
function verdicts(...delaysMs: number[]): boolean[] {
  const delay = new StreamDelay();
  return delaysMs.map((delayMs, at) => {
    const message: StateMessage = {
      ...{ kind: 'state', isFull: at === 0, wallMs: at * 1_000, revision: 1, isStale: false },
      ...{ controller: 1, term: 1, nodes: [], topics: [], goneTopics: [], partitions: [] },
      replicas: [],
    };
    return delay.isBehind(message, message.wallMs + delayMs);
  });
}

it.each([0, 3_600_000, -3_600_000])(
  'a delay that grows is found, with clocks %i ms apart',
  (ms) => {
    expect(verdicts(ms, ms, ms + 4_000, ms + 8_000)).toEqual([false, false, false, true]);
  },
);

it('a page that took long for its beginning is left to catch up', () => {
  expect(verdicts(2_000, 20_000, 19_500, 19_000)).not.toContain(true);
});
