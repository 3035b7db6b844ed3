/** Records are deleted while a replica is away, and it is back in time for the next election. */
import { expect, it } from 'vitest';
import { nodeId } from '../../../proto/model/ids.ts';
import { valuesOf } from '../../client/support/records.ts';
import { startCluster } from '../scenarios/setup.ts';

it('they stay deleted, though it is preferred and has as much as those in sync', async () => {
  const roles = ['controller', 'broker', 'broker', 'broker'] as const;
  const { world, cluster, client } = await startCluster(roles, 2_000);
  const { time, network } = world;
  const run = <Value>(promise: Promise<Value>) => time.complete(promise, 30_000);
  const place = () => cluster.partitions()[0]?.state;
  await run(client.admin.createTopic({ name: 't', assignment: [[2, 3, 4]] }));
  for (const value of ['gone', 'kept']) await run(client.producer().send({ topic: 't', value }));
  network.cut(nodeId(2), nodeId(3));
  await time.runUntil(() => place()?.isr.length === 2, 30_000);
  await run(client.admin.deleteRecords({ topic: 't', partition: 0, before: 1n }));
  cluster.node(2)?.kill();
  await time.advance(5_000);

  const read = () => valuesOf(client.reader({ topic: 't', follow: false }));
  expect(await run(read())).toEqual(['kept']);
  expect(place()).toMatchObject({ leader: 4, isr: [4, 3] });
});
