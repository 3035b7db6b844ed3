import { describe, expect, it } from 'vitest';
import type { StateMessage } from '../../../../../tools/console/messages.ts';
import { applyMessage, emptyState } from '../../../../../tools/console/web/core/cluster-state.ts';
import { groupEvents } from '../../../../../tools/console/web/core/event-groups.ts';
import {
  partitionHealth,
  uncommittedCount,
} from '../../../../../tools/console/web/core/partition-health.ts';
import { buildState, event, message, orders, row, snapshot } from './feed-fixtures.ts';

describe('web console cluster state', () => {
  it('applies deltas on top of the snapshot', () => {
    const state = buildState(
      snapshot,
      message({ partitions: [{ ...row, isr: [1] }], replicas: [[1, 0, 1, 0, 120, 120, 80, 1]] }),
    );
    const [view] = state.ordered;
    if (view === undefined) throw new Error('expected a partition');
    expect(partitionHealth(view)).toBe('under-min-isr');
    expect(uncommittedCount(view)).toBe(40);
  });

  it('drops deleted topics and those missing from a new snapshot', () => {
    expect(buildState(snapshot, message({ isFull: true })).ordered).toEqual([]);
    expect(buildState(snapshot, message({ deletedTopics: [1] })).ordered).toEqual([]);
  });

  it('updates partition health when min ISR changes', () => {
    const [view] = buildState(
      snapshot,
      message({ topics: [orders], partitions: [{ ...row, minInsyncReplicas: 4 }] }),
    ).ordered;
    expect(view === undefined ? undefined : partitionHealth(view)).toBe('under-min-isr');
  });

  it('deduplicates events, even across controller terms', () => {
    const state = buildState(snapshot);
    applyMessage(state, { kind: 'events', events: [event(1)] });
    applyMessage(state, { kind: 'events', events: [event(1), event(2)] });
    expect(state.events.map(({ sequence }) => sequence)).toEqual([1, 2]);
    // The next active controller has a copy and reports it with its own term.
    const again = [event(1), event(2), event(3)].map((copy) => ({ ...copy, term: copy.term + 1 }));
    applyMessage(state, { kind: 'events', events: again });
    expect(state.events.map(({ sequence }) => sequence)).toEqual([1, 2, 3]);
  });

  it('orders events by revision regardless of controller clocks', () => {
    const state = buildState(snapshot);
    applyMessage(state, { kind: 'events', events: [{ ...event(1), timestampMs: 3_600_000 }] });
    applyMessage(state, { kind: 'events', events: [event(2), event(3)] });
    expect(state.events.map(({ sequence }) => sequence)).toEqual([1, 2, 3]);
    expect(groupEvents(state.events, 10).map(({ count }) => count)).toEqual([2, 1]);
  });

  it('clears the events when the cluster ID changes', () => {
    const state = emptyState();
    const keptAfter = (clusterId: string): number => {
      applyMessage(state, { kind: 'events', events: [event(1)] });
      applyMessage(state, { kind: 'hello', node: 1, clusterId });
      return state.events.length;
    };
    expect(['one', '', 'one', '', 'other'].map(keptAfter)).toEqual([1, 1, 1, 1, 0]);
  });
});

describe('web console cluster state with thousands of topics', () => {
  const handles = Array.from({ length: 4_000 }, (_, index) => index + 1);
  const emptyDelta: StateMessage = {
    ...{ kind: 'state', isFull: false, timestampMs: 1_000, revision: 1, isStale: false },
    ...{ controller: 1, term: 1, nodes: [], topics: [], deletedTopics: [], partitions: [] },
    replicas: [],
  };
  const manyTopics: StateMessage = {
    ...emptyDelta,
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

  it('visits each partition only once when the topics are deleted', () => {
    const state = emptyState();
    applyMessage(state, manyTopics);
    let visits = 0;
    for (const partition of state.ordered) {
      const { topic } = partition;
      const get = (): typeof topic => {
        visits++;
        return topic;
      };
      if (topic.handle > 1) Object.defineProperty(partition, 'topic', { get });
    }
    applyMessage(state, { ...emptyDelta, deletedTopics: handles.slice(1) });
    expect(visits).toBe(manyTopics.partitions.length - 3);
    expect(state.ordered).toHaveLength(3);
  });
});
