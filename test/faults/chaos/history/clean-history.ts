/** Generates anomaly-free histories, which the checker's tests then mutate. */
import { SeededRandom } from '../../../../tools/testing/virtual/seeded-random.ts';
import type { Operation, Send } from './operation.ts';

export interface CleanHistoryOptions {
  readonly seed: string;
  readonly sends: number;
  readonly partitions?: number;
}

const producers = 3;
const readers = 2;
const replicas = [1, 2, 3];
const maxPollRecords = 40;

/** Interleaves sends and polls, and ends with a full read of each replica. */
export function cleanHistory({ seed, sends, partitions = 2 }: CleanHistoryOptions): Operation[] {
  const random = new SeededRandom(seed);
  const operations: Operation[] = [];
  const logs = Array.from({ length: partitions }, () => [] as string[]);
  const positions = new Map<string, number>();
  const names = Array.from({ length: producers }, (_, index) => `producer-${index}`);
  let nowMs = 0;
  for (let count = 0; count < sends; count++) {
    const at = random.below(partitions);
    const producer = random.below(producers);
    const send = randomSend({ random, log: logs[at] ?? [], count, nowMs });
    operations.push({ ...send, process: names[producer] ?? '', partition: `p${at}` });
    if (send.outcome === 'info') names[producer] = `producer-${producer}-after-${count}`;
    nowMs += 1 + random.below(3);
    if (random.below(8) === 0)
      appendPoll(`reader-${random.below(readers)}`, random.below(partitions));
  }
  for (let at = 0; at < partitions; at++)
    for (const node of replicas) {
      const process = `final-${node}`;
      operations.push({ kind: 'assign', process, partition: `p${at}` });
      operations.push(buildPoll({ process, at, from: 0, count: Infinity, finalReplica: node }));
    }
  return operations;

  function appendPoll(process: string, at: number): void {
    const key = `${process}/${at}`;
    const from = positions.get(key) ?? 0;
    const poll = buildPoll({ process, at, from, count: random.below(maxPollRecords) });
    positions.set(key, from + poll.records.length);
    operations.push(poll);
  }

  function buildPoll(request: {
    readonly process: string;
    readonly at: number;
    readonly from: number;
    readonly count: number;
    readonly finalReplica?: number;
  }) {
    const { process, at, from, count, finalReplica } = request;
    const values = (logs[at] ?? []).slice(from, from + count);
    return {
      kind: 'poll' as const,
      process,
      partition: `p${at}`,
      invokedMs: nowMs,
      completedMs: nowMs + 1,
      records: values.map((value, index) => ({ offset: from + index, value })),
      ...(finalReplica === undefined ? {} : { finalReplica }),
    };
  }
}

/** 5% of sends fail and 5% are indeterminate. Half of the indeterminate ones are written. */
function randomSend(input: {
  readonly random: SeededRandom;
  readonly log: string[];
  readonly count: number;
  readonly nowMs: number;
}): Omit<Send, 'process' | 'partition'> {
  const { random, log, count, nowMs } = input;
  const value = `v${count}`;
  const times = { invokedMs: nowMs, completedMs: nowMs + 1 };
  const roll = random.below(40);
  if (roll < 2) return { kind: 'send', value, ...times, outcome: 'fail' };
  if (roll === 2 || roll === 3) {
    if (roll === 2) log.push(value);
    return { kind: 'send', value, ...times, outcome: 'info' };
  }
  log.push(value);
  const leaderEpoch = Math.floor(count / 50);
  const leader = 1 + (leaderEpoch % replicas.length);
  return {
    kind: 'send',
    value,
    ...times,
    outcome: 'ok',
    offset: log.length - 1,
    leaderEpoch,
    leader,
  };
}
