import { describe, expect, it, test } from 'vitest';
import { type AnomalyName, checkHistory, inconclusiveReason } from './checker.ts';
import { cleanHistory } from './clean-history.ts';
import type { Operation, Poll, Send } from './operation.ts';

const history = cleanHistory({ seed: 'base', sends: 400 });
/** An acknowledged send from the middle of partition p0. */
const victim = acknowledged('p0')[60];
if (victim === undefined) throw new Error('the generated history is too short');

function acknowledged(partition: string): Send[] {
  return history.filter(
    (operation) =>
      operation.kind === 'send' && operation.outcome === 'ok' && operation.partition === partition,
  ) as Send[];
}

function mapOperations(change: (operation: Operation) => Operation): Operation[] {
  return history.map(change);
}

function mapPolls(change: (poll: Poll) => Poll): Operation[] {
  return mapOperations((operation) => (operation.kind === 'poll' ? change(operation) : operation));
}

function findAnomalies(operations: readonly Operation[]): AnomalyName[] {
  return [...new Set(checkHistory(operations).anomalies.map(({ name }) => name))].sort();
}

const isVictim = ({ value }: { readonly value: string }): boolean => value === victim.value;

const mutations: ReadonlyArray<readonly [AnomalyName, string, () => Operation[]]> = [
  [
    'unseen',
    'the last record is on no replica',
    () => {
      const last = acknowledged('p0').at(-1);
      return mapPolls((poll) => ({
        ...poll,
        records: poll.records.filter(({ value }) => value !== last?.value),
      }));
    },
  ],
  [
    'lost-on-node',
    'one replica ends earlier than the others',
    () =>
      mapPolls((poll) =>
        poll.finalReplica === 2 ? { ...poll, records: poll.records.slice(0, -30) } : poll,
      ),
  ],
  [
    'aborted-read',
    'a rejected record was read',
    () =>
      mapOperations((operation) => {
        if (operation.kind !== 'send' || !isVictim(operation)) return operation;
        const { offset: _offset, ...unacknowledged } = operation;
        return { ...unacknowledged, outcome: 'fail' };
      }),
  ],
  [
    'phantom-read',
    'a record was read but never sent',
    () => history.filter((operation) => operation.kind !== 'send' || !isVictim(operation)),
  ],
  [
    'inconsistent-offsets',
    'readers saw different values at one offset',
    () => {
      const offset = victim.offset ?? 0;
      const other = { ...victim, kind: 'send', value: 'other', outcome: 'info' } as const;
      const { offset: _offset, ...indeterminate } = other;
      const process = 'one more reader';
      const times = { invokedMs: victim.completedMs, completedMs: victim.completedMs };
      const records = [{ offset, value: 'other' }];
      const poll: Poll = { kind: 'poll', process, partition: 'p0', ...times, records };
      return [...history, { ...indeterminate, process: 'one more producer' }, poll];
    },
  ],
  [
    'double-leader',
    'two brokers acknowledged in one epoch',
    () =>
      mapOperations((operation) =>
        operation.kind === 'send' && isVictim(operation) ? { ...operation, leader: 9 } : operation,
      ),
  ],
  [
    'nonmonotonic-poll',
    'a reader gets the same record again',
    () =>
      mapPolls((poll) =>
        poll.finalReplica === 1 && poll.partition === 'p0'
          ? { ...poll, records: [...poll.records, ...poll.records.slice(-1)] }
          : poll,
      ),
  ],
];

describe('chaos test history checker', () => {
  it.each([1, 2, 3, 4, 5])('finds no anomalies in a clean history (seed %i)', (seed) => {
    const report = checkHistory(cleanHistory({ seed: String(seed), sends: 1_000 }));
    expect(report.anomalies).toEqual([]);
    expect(inconclusiveReason(report)).toBeUndefined();
  });

  it.each(mutations)('reports only %s when %s', (name, _scenario, mutate) => {
    expect(findAnomalies(mutate())).toEqual([name]);
  });

  it('reports a lost write and a skipped record when an acknowledged record is never read', () => {
    const lost = mapPolls((poll) => ({
      ...poll,
      records: poll.records.filter((record) => !isVictim(record)),
    }));
    expect(findAnomalies(lost)).toEqual(['lost-write', 'poll-skip']);
  });

  it('reports only duplicate when a record appears at two offsets', () => {
    const copies = mapPolls((poll) => ({
      ...poll,
      records: poll.records.flatMap((record) =>
        isVictim(record) ? [record, { ...record, offset: record.offset + 0.5 }] : [record],
      ),
    }));
    expect(findAnomalies(copies)).toEqual(['duplicate']);
  });

  it('reports a skipped record when one reader misses a record that others read', () => {
    const skipping = mapPolls((poll) =>
      poll.finalReplica === undefined
        ? poll
        : poll.finalReplica === 1
          ? { ...poll, records: poll.records.filter((record) => !isVictim(record)) }
          : poll,
    );
    expect(findAnomalies(skipping)).toContain('poll-skip');
  });

  it('reports two sends of one producer that are reordered in the log', () => {
    const own = acknowledged('p0').filter(({ process }) => process === victim.process);
    const after = own[own.indexOf(victim) + 1];
    if (after === undefined) throw new Error('expected a later send from the same producer');
    const offsets = new Map([
      [victim.value, after.offset ?? 0],
      [after.value, victim.offset ?? 0],
    ]);
    const swapped = mapOperations((operation) => {
      if (operation.kind === 'send') {
        const offset = offsets.get(operation.value);
        return offset === undefined ? operation : { ...operation, offset };
      }
      if (operation.kind !== 'poll') return operation;
      const records = operation.records.map(({ offset, value }) => ({
        offset: offsets.get(value) ?? offset,
        value,
      }));
      return { ...operation, records: records.sort((a, b) => a.offset - b.offset) };
    });
    expect(findAnomalies(swapped)).toEqual(
      expect.arrayContaining(['nonmonotonic-send', 'realtime-order']),
    );
  });
});

test('a history with too few acknowledged sends is reported as inconclusive', () => {
  const unacknowledged = history.map(
    (operation): Operation =>
      operation.kind === 'send' ? { ...operation, outcome: 'info' } : operation,
  );
  expect(inconclusiveReason(checkHistory(unacknowledged))).toContain('only 0 of');
});

test('a history in which one reader read nothing is reported as inconclusive', () => {
  const unread = history.filter(
    (operation) =>
      operation.kind !== 'poll' || operation.partition !== 'p0' || 'finalReplica' in operation,
  );
  expect(inconclusiveReason(checkHistory(unread))).toMatch(/only 0 of .* of p0 were read/);
});
