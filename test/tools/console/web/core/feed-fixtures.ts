/** Feed messages for a cluster with one partition, orders/0, on three replicas. */

import type {
  EventRow,
  PartitionRow,
  StateMessage,
} from '../../../../../tools/console/messages.ts';
import { applyMessage, emptyState } from '../../../../../tools/console/web/core/cluster-state.ts';

export const row: PartitionRow = {
  topic: 1,
  partition: 0,
  leader: 1,
  leaderEpoch: 1,
  partitionEpoch: 1,
  replicas: [1, 2, 3],
  isr: [1, 2, 3],
  minInsyncReplicas: 2,
  isUnderReplicated: false,
  elr: [],
  semiSync: [],
  suspects: [],
};

export function message(overrides: Partial<StateMessage>): StateMessage {
  return {
    kind: 'state',
    isFull: false,
    timestampMs: 1_000,
    revision: 1,
    isStale: false,
    controller: 1,
    term: 1,
    nodes: [],
    topics: [],
    deletedTopics: [],
    partitions: [],
    replicas: [],
    ...overrides,
  };
}

export const orders = { handle: 1, name: 'orders', isInternal: false };
export const snapshot = message({
  isFull: true,
  topics: [orders],
  partitions: [row],
  replicas: [
    [1, 0, 1, 0, 100, 100, 80, 1],
    [1, 0, 2, 0, 90, 80, 80, -1],
    [1, 0, 3, 0, 10, 10, 10, -1],
  ],
});

export function buildState(...messages: StateMessage[]) {
  const state = emptyState();
  for (const next of messages) applyMessage(state, next);
  return state;
}

export function event(sequence: number): EventRow {
  return {
    sequence,
    term: 1,
    revision: sequence,
    timestampMs: 1_000,
    kind: 'leader-elected',
    subject: `orders/${sequence}`,
    reason: 'leader-lost',
    details: {},
  };
}
