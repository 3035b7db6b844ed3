import { beforeEach, describe, expect, it } from 'vitest';
import { Ledger, type SendOutcome, type SentRecord } from './clients/ledger.ts';
import { auditCompacted, type KeyedRecord } from './compacted-audit.ts';

describe('the audit of a compacted log', () => {
  let ledger: Ledger;

  const sent = (number: number, key: string, fate: SendOutcome = 'in-flight'): SentRecord => {
    const value = `1-${number}`;
    const one = { value, partitionKey: 't/0', key, writer: 1, number, acks: 'all' as const };
    const record: SentRecord = { ...one, outcome: fate, offset: undefined, topicId: undefined };
    ledger.sent(record);
    return record;
  };
  const at = (offset: number, number: number, key: string): KeyedRecord => ({
    offset,
    key,
    value: `1-${number}`,
  });
  const judge = (...logs: KeyedRecord[][]): void =>
    auditCompacted(
      't/0',
      logs.map((found, index) => ({ node: index + 1, start: 0, found })),
      ledger,
    );

  beforeEach(() => {
    ledger = new Ledger(() => undefined);
    for (const [number, key] of ['a', 'b', 'a', 'b'].entries())
      ledger.acknowledge(sent(number + 1, key), number, false);
    sent(5, 'b', 'maybe-written');
  });

  it('holds with the last of each key, whatever older ones are left', () => {
    judge([at(2, 3, 'a'), at(3, 4, 'b')], [at(0, 1, 'a'), at(2, 3, 'a'), at(3, 4, 'b')]);
    judge([at(2, 3, 'a'), at(4, 5, 'b')]);
  });

  it('misses no key below the start of a log, and every one from there on', () => {
    const whole = { node: 2, start: 0, found: [at(2, 3, 'a'), at(3, 4, 'b')] };
    const from = (start: number) => () =>
      auditCompacted('t/0', [{ node: 1, start, found: [at(3, 4, 'b')] }, whole], ledger);
    expect(from(3)).not.toThrow();
    expect(from(2)).toThrow('a ends with number 0');
  });

  it.each<[string, KeyedRecord[][]]>([
    ['b ends with number 2, 4 was acknowledged', [[at(1, 2, 'b'), at(2, 3, 'a')]]],
    ['a ends with number 0', [[at(3, 4, 'b')]]],
    [
      'replicas-agree',
      [
        [at(2, 3, 'a'), at(3, 4, 'b')],
        [at(2, 3, 'a'), at(4, 5, 'b')],
      ],
    ],
    ['acknowledged at 2', [[at(7, 3, 'a'), at(8, 4, 'b')]]],
    ['order', [[at(3, 4, 'b'), at(4, 2, 'b')]]],
    ['nobody sent', [[at(2, 9, 'a')]]],
    ['nobody sent', [[at(2, 3, 'b')]]],
  ])('%s: a violation', (what, logs) => {
    if (what === 'order') ledger.guaranteed.length = 0;
    expect(() => judge(...logs)).toThrow(what);
  });

  it('a record that was refused: a violation', () => {
    sent(6, 'a', 'not-written');
    expect(() => judge([at(2, 3, 'a'), at(3, 4, 'b'), at(6, 6, 'a')])).toThrow('refused');
  });
});
