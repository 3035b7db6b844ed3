import { expect, it } from 'vitest';
import { PartitionQueue } from '../../../../client/producer/core/partition-queue.ts';
import { HighwaterError } from '../../../../proto/model/errors.ts';
import { QueueWorld } from './queue-world.ts';

const notLeader = new HighwaterError('NOT_LEADER', 'not here');

it('a former leader’s refusal costs the present one no pause, and its own does', () => {
  const one = new QueueWorld(new PartitionQueue<number[]>(true));
  one.append(1);
  const { queue } = one;
  const batch = queue.next(0);
  if (batch === undefined) throw new Error('there is one to send');
  queue.send(batch);
  queue.leaderChanged();
  queue.reject(batch, notLeader, 0, 50);
  expect(queue.next(0)).toBe(batch);
  queue.send(batch);
  queue.reject(batch, notLeader, 0, 50);
  expect(queue.next(49)).toBeUndefined();
});
