import { expect, it } from 'vitest';
import { applyMessage, emptyState } from '../../../client/console/core/cluster-state.ts';
import type { StateMessage } from '../../../proto/console/messages.ts';

const handles = Array.from({ length: 4_000 }, (_, at) => at + 1);
const nothing: StateMessage = {
  ...{ kind: 'state', isFull: false, wallMs: 1_000, revision: 1, isStale: false },
  ...{ controller: 1, term: 1, nodes: [], topics: [], goneTopics: [], partitions: [] },
  replicas: [],
};
const whole: StateMessage = {
  ...nothing,
  topics: handles.map((handle) => ({
    ...{ handle, name: `topic-${handle}`, isInternal: false },
  })),
  partitions: handles.flatMap((topic) =>
    [0, 1, 2].map((partition) => ({
      ...{ topic, partition, leader: 1, leaderEpoch: 1, partitionEpoch: 1, replicas: [1] },
      ...{
        isr: [1],
        minInsyncReplicas: 1,
        isUnderReplicated: false,
        elr: [],
        semiSync: [],
        suspects: [],
      },
    })),
  ),
};

it('topics that go cost the page one look at each partition, however many there are', () => {
  const state = emptyState();
  applyMessage(state, whole);
  let looks = 0;
  for (const partition of state.ordered) {
    const { topic } = partition;
    const get = (): typeof topic => {
      looks++;
      return topic;
    };
    if (topic.handle > 1) Object.defineProperty(partition, 'topic', { get });
  }
  applyMessage(state, { ...nothing, goneTopics: handles.slice(1) });
  expect(looks).toBe(whole.partitions.length - 3);
  expect(state.ordered).toHaveLength(3);
});
