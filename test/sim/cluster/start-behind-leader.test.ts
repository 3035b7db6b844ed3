/** A replica has deleted more than the winner of an unclean election ever had. */
import { expect, it } from 'vitest';
import { valuesOf } from '../../client/support/records.ts';
import { startCluster } from '../scenarios/setup.ts';

it.each(['delete', 'compact,delete'])('it copies all of that log, at %s', async (policy) => {
  const roles = ['controller', 'broker', 'broker'] as const;
  const { world, cluster, client } = await startCluster(roles, 2_000);
  const run = <Value>(promise: Promise<Value>) => world.time.complete(promise, 30_000);
  const write = (key: string) => run(client.producer().send({ topic: 't', key, value: key }));
  const target = { topic: 't', partition: 0 };
  const config = { 'cleanup.policy': policy, 'min.insync.replicas': '1' };
  await run(client.admin.createTopic({ name: 't', assignment: [[2, 3]], config }));
  await write('kept');
  cluster.node(3)?.kill();
  for (const key of ['deleted', 'lost']) await write(key);
  await run(client.admin.deleteRecords({ ...target, before: 2n }));
  cluster.node(2)?.kill();
  cluster.node(3)?.start();
  await world.time.advance(3_000);
  await run(client.admin.elect(target, { unclean: true }));
  cluster.node(2)?.start();
  await world.time.advance(3_000);

  expect(cluster.partitions()[0]?.state.isr).toEqual([3, 2]);
  const reader = client.reader({ topic: 't', readFrom: 2, level: 'any', follow: false });
  expect(await run(valuesOf(reader))).toEqual(['kept']);
});
