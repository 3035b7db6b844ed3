/** After 2^31 - 1 comes sequence 0, which a leader that has forgotten the producer takes for its first. */
import { expect, it } from 'vitest';
import { PartitionQueue } from '../../../../client/producer/core/partition-queue.ts';
import { HighwaterError } from '../../../../proto/model/errors.ts';
import { QueueWorld } from './queue-world.ts';

/** So many sequences are left, and the log knows nothing of those before. */
function forgotten(left: number): QueueWorld {
  const one = new QueueWorld(new PartitionQueue<number[]>(true));
  one.queue.sequence.take(2 ** 31 - left);
  return one;
}

it.each([1, 2, 3])('a batch does not overtake the %i that use up the sequences', (left) => {
  const one = forgotten(left);
  for (let index = 0; index < 5; index++) one.append(1);
  one.finish();
  expect(one.log.values).toEqual([0, 1, 2, 3, 4]);
  expect([...one.told.values()]).toEqual(Array(5).fill('written'));
});

it('nor does the second half of a batch overtake the first', () => {
  const one = forgotten(1);
  one.append(2, 'all', false);
  one.pump();
  one.handle(new HighwaterError('RECORD_TOO_LARGE', 'the topic takes less by now'));
  one.finish();
  expect(one.log.values).toEqual([0, 1]);
});
