import { describe, expect, it } from 'vitest';
import { BatchWaiters, type GroupWaiter } from '../../../client/producer/batch-waiters.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';

const error = new HighwaterError('CLOSED', 'the end');

/** `records` has one character per record: a group name, or a dot for an individual promise. */
function createWaiters(records: string, notified: string[]): BatchWaiters {
  const waiters = new BatchWaiters();
  const createGroup = (name: string): GroupWaiter => ({
    onWritten: () => undefined,
    onFailed: (_error, count) => notified.push(name.repeat(count)),
  });
  for (let index = 0; index < records.length; index++) {
    const name = records.charAt(index);
    if (name === '.') waiters.addRecord(index, { resolve: () => void notified.push('.') });
    else if (name !== records[index - 1]) waiters.addGroup(index, createGroup(name));
  }
  return waiters;
}

const sorted = (letters: string): string => letters.split('').sort().join('');

describe('pending sends of a producer batch', () => {
  it.each(['aaaaaa', '......', 'aa.abb', '.aabb.', 'abab.a'])(
    'get the result of the part that holds their records when batch %s is split twice',
    (records) => {
      for (let second = 2; second < records.length; second++) {
        for (let first = 1; first < second; first++) {
          const notified: string[] = [];
          const front = createWaiters(records, notified);
          const middle = front.splice(first);
          const back = middle.splice(second - first);
          for (const [waiters, own] of [
            [front, records.slice(0, first)],
            [middle, records.slice(first, second)],
            [back, records.slice(second)],
          ] as const) {
            waiters.fail(error, own.length);
            expect(notified).not.toContain('');
            expect(sorted(notified.splice(0).join(''))).toBe(sorted(own));
          }
        }
      }
    },
  );
});
