import { beforeEach, describe, expect, it } from 'vitest';
import { Ledger, type SendOutcome, type SentRecord } from './clients/ledger.ts';
import { auditCompacted, type KeyedRecord } from './compacted-audit.ts';

describe('audit of a compacted log', () => {
  let ledger: Ledger;

  const sent = (number: number, key: string, outcome: SendOutcome = 'in-flight'): SentRecord => {
    const value = `1-${number}`;
    const fields = { value, partitionKey: 't/0', key, writer: 1, number, acks: 'all' as const };
    const record: SentRecord = {
      ...fields,
      outcome: outcome,
      offset: undefined,
      topicId: undefined,
    };
    ledger.sent(record);
    return record;
  };
  const at = (offset: number, number: number, key: string): KeyedRecord => ({
    offset,
    key,
    value: `1-${number}`,
  });
  const audit = (...logs: KeyedRecord[][]): void =>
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

  it('passes when each key has its last record, whichever older ones remain', () => {
    audit([at(2, 3, 'a'), at(3, 4, 'b')], [at(0, 1, 'a'), at(2, 3, 'a'), at(3, 4, 'b')]);
    audit([at(2, 3, 'a'), at(4, 5, 'b')]);
  });

  it('requires only the keys at or above the log start offset', () => {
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
    ['never sent', [[at(2, 9, 'a')]]],
    ['never sent', [[at(2, 3, 'b')]]],
  ])('reports "%s"', (message, logs) => {
    if (message === 'order') ledger.guaranteed.length = 0;
    expect(() => audit(...logs)).toThrow(message);
  });

  it('fails when the log holds a rejected record', () => {
    sent(6, 'a', 'not-written');
    expect(() => audit([at(2, 3, 'a'), at(3, 4, 'b'), at(6, 6, 'a')])).toThrow('rejected');
  });
});
