import { expect, it } from 'vitest';
import { BatchWaiters, type GroupWaiter } from '../../../client/producer/batch-waiters.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';

const error = new HighwaterError('CLOSED', 'the end');

/** A letter for each record: the group that waits for it, or a dot for a promise of its own. */
function waitersOf(records: string, told: string[]): BatchWaiters {
  const waiters = new BatchWaiters();
  const groupOf = (name: string): GroupWaiter => ({
    onWritten: () => undefined,
    onFailed: (_error, count) => told.push(name.repeat(count)),
  });
  for (let index = 0; index < records.length; index++) {
    const name = records.charAt(index);
    if (name === '.') waiters.addRecord(index, { resolve() {}, reject: () => void told.push('.') });
    else if (name !== records[index - 1]) waiters.addGroup(index, groupOf(name));
  }
  return waiters;
}

const sorted = (letters: string): string => letters.split('').sort().join('');

it.each(['aaaaaa', '......', 'aa.abb', '.aabb.', 'abab.a'])(
  'wherever %s is cut, and cut again, each part tells those of its own records and nobody else',
  (records) => {
    for (let second = 2; second < records.length; second++) {
      for (let first = 1; first < second; first++) {
        const told: string[] = [];
        const front = waitersOf(records, told);
        const middle = front.splice(first);
        const back = middle.splice(second - first);
        for (const [waiters, own] of [
          [front, records.slice(0, first)],
          [middle, records.slice(first, second)],
          [back, records.slice(second)],
        ] as const) {
          waiters.fail(error, own.length);
          expect(told).not.toContain('');
          expect(sorted(told.splice(0).join(''))).toBe(sorted(own));
        }
      }
    }
  },
);
