/** A commit is taken, its answer is lost, and the group has changed before it is sent again. */
import { expect, it } from 'vitest';
import { nextRecord } from '../../client/support/records.ts';
import { rejection } from '../../client/support/rejection.ts';
import { startCluster } from '../scenarios/setup.ts';

it('it is not called unwritten because the next attempt is refused', async () => {
  const { world, cluster, client } = await startCluster(['controller', 'broker'], 2_000);
  const run = <Value>(promise: Promise<Value>) => world.time.complete(promise, 30_000);
  await run(client.admin.createTopic({ name: 't', partitions: 1 }));
  await run(client.producer().send({ topic: 't', value: 'v' }));
  const options = { group: 'g', topics: ['t'], from: 'earliest', sessionTimeoutMs: 2_000 } as const;
  const consumer = client.consumer(options);
  const record = await run(nextRecord(consumer[Symbol.asyncIterator]()));

  cluster.rpc.hold('host-2', 'c');
  const refusal = rejection(consumer.commit(record));
  await world.time.advance(8_000);
  cluster.rpc.release('host-2', 'c');
  const { code, outcome } = await run(refusal);
  expect((await run(client.groups.describe('g'))).partitions).toMatchObject([{ committed: 1n }]);
  expect(code).toMatch(/UNKNOWN_MEMBER|STALE_GENERATION/);
  expect(outcome).toBe('maybe-written');
});
