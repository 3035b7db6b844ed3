/** The facts of a small failover: node 1 acknowledges offset 1 alone, dies, and later truncates it. */
import type {
  Election,
  Fact,
  PartitionState,
  ReplicaState,
} from '../../tools/console/lesson-messages.ts';

const about = { cluster: '', partition: 'orders/0' };

function state(
  atMs: number,
  partitionEpoch: number,
  leader: number | null,
  leaderEpoch: number,
  isr: number[],
): PartitionState {
  return {
    kind: 'partition',
    ...about,
    atMs,
    partitionEpoch,
    leader,
    leaderEpoch,
    isr,
    replicas: [1, 2, 3],
    elr: [],
    minInsyncReplicas: 2,
  };
}

function replica(
  atMs: number,
  node: number,
  logEnd: number,
  leadingEpoch: number | null = null,
): ReplicaState {
  return {
    kind: 'replica',
    ...about,
    atMs,
    node,
    leadingEpoch,
    isrSize: 0,
    logEnd,
    storedEnd: logEnd,
    watermark: 1,
    epochs: [[1, 0]],
  };
}

export const election: Election = {
  kind: 'election',
  ...about,
  atMs: 150,
  leader: 2,
  leaderEpoch: 2,
  candidates: [2, 3].map((node) => ({ node, verifiedEpoch: 1, storedEnd: 1, isSuspect: false })),
  explanation: 'A tie.',
};

export const lostRecord = { atMs: 90, acks: 'leader', offset: 1, leaderEpoch: 1, value: 'alone' };

export const failoverFacts: readonly Fact[] = [
  state(1, 1, 1, 1, [1, 2, 3]),
  { kind: 'narration', atMs: 5, style: 'observation', text: 'The cluster is up.' },
  { kind: 'narration', atMs: 10, style: 'chapter', text: 'The leader crashes.' },
  replica(20, 2, 1),
  replica(20, 3, 1),
  replica(90, 1, 2, 1),
  { kind: 'node', atMs: 100, cluster: '', node: 1, condition: 'killed' },
  state(130, 2, null, 2, [2, 3]),
  { kind: 'report', ...about, atMs: 135, node: 3, leaderEpoch: 2, verifiedEpoch: 1, storedEnd: 1 },
  { kind: 'report', ...about, atMs: 140, node: 2, leaderEpoch: 2, verifiedEpoch: 1, storedEnd: 1 },
  state(150, 3, 2, 2, [2, 3]),
  election,
  replica(155, 2, 1, 2),
  { kind: 'narration', atMs: 200, style: 'chapter', text: 'The old leader returns.' },
  { kind: 'truncation', ...about, atMs: 300, node: 1, from: 1, to: 2 },
  replica(300, 1, 1),
  { kind: 'audit', ...about, atMs: 400, acknowledged: 2, lost: [lostRecord] },
];
