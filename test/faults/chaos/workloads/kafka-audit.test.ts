import { describe, expect, it } from 'vitest';
import { auditCopy, auditKafka, type KafkaEvent } from './kafka-audit.ts';

const member = { group: 'g', member: 0, partition: 0 };
const assigned: KafkaEvent = { kind: 'assigned', ...member };
const committed: KafkaEvent = { kind: 'committed', ...member, offset: 0, value: 0 };
const reads = (...offsets: number[]) =>
  offsets.map((offset): KafkaEvent => ({ kind: 'read', ...member, offset, value: offset }));

/** Audits a run in which the values 0, 1 and 2 were acknowledged, and names its violations. */
function audit(values: number[], consumed: KafkaEvent[] = []) {
  const acknowledged = [0, 1, 2].map(
    (value): KafkaEvent => ({ kind: 'acknowledged', partition: 0, offset: value, value }),
  );
  const log = values.map((value, offset) => ({ partition: 0, offset, value }));
  return auditKafka(
    [...acknowledged, assigned, ...consumed],
    log,
    consumed.length > 0 ? ['g'] : [],
  ).map((text) => text.split(':')[0]);
}

describe('auditKafka', () => {
  it('allows uncommitted records to be read again after a rebalance', () => {
    expect(audit([0, 1, 2], [...reads(0, 1), committed, assigned, ...reads(1, 2)])).toEqual([]);
  });

  it.each([
    ['lost', [0, 1]],
    ['duplicate', [0, 1, 2, 2]],
    ['reordered', [0, 2, 1]],
    ['moved', [1, 2]],
    ['phantom', [0, 1, 2, 3]],
  ])('finds a %s record in the log', (name, log) => {
    expect(audit(log)).toContain(name);
  });

  it.each([
    ['misses a record', 'unread', reads(0, 1)],
    ['repeats a record', 'duplicate read', reads(0, 1, 1, 2)],
    [
      'loses its committed offset',
      'duplicate read',
      [...reads(0), committed, assigned, ...reads(0, 1, 2)],
    ],
    ['reads out of order', 'reordered read', reads(0, 2, 1)],
    ['reads a record that is later lost', 'phantom read', reads(0, 1, 2, 3)],
  ])('finds a group that %s', (_, name, consumed) => {
    expect(audit([0, 1, 2], consumed)).toContain(name);
  });
});

describe('the audit of a copy', () => {
  it('reports each record that was not copied exactly once', () => {
    const numbered = (values: number[]) =>
      values.map((value, offset) => ({ partition: 0, offset, value }));
    expect([...auditCopy(numbered([1, 2, 3]), numbered([1, 1, 3]), 'copy')]).toEqual([
      'surplus copy: value 1 at 0@1 of copy',
      'lost copy: value 2 is not in copy',
    ]);
  });
});
