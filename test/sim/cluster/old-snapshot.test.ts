/** All nodes were killed. The first one that is back has the metadata of its last snapshot, however old that is. */
import { expect, it } from 'vitest';
import { connectClient, createCluster } from '../scenarios/setup.ts';

it('a new client does not write to topics as they were then', async () => {
  const roles = ['broker,controller', 'controller', 'controller'] as const;
  const snapshots = { everyBytes: 1_500, trailingBytes: 500, chunkBytes: 4_096 };
  const { world, cluster } = createCluster(roles, undefined, { snapshots });
  const run = <Value>(promise: Promise<Value>) => world.time.complete(promise, 60_000);
  for (const node of cluster.nodes) node.start();
  const first = await run(connectClient(cluster));
  await world.time.advance(1_000);
  for (const name of ['grown', 'anew']) await run(first.admin.createTopic({ name }));
  await run(first.admin.createTopic({ name: 'fills-the-log', partitions: 60 }));
  await run(first.admin.addPartitions('grown', 4));
  await run(first.admin.deleteTopic('anew'));
  await run(first.admin.createTopic({ name: 'anew' }));
  const keyed = { topic: 'grown', key: 'kk', value: 'a' };
  const { partition } = await run(first.producer().send(keyed));
  expect(partition).not.toBe(0);

  for (const node of cluster.nodes) node.kill();
  cluster.node(1)?.start();
  const sent = connectClient(cluster).then((client) => {
    const producer = client.producer();
    const sends = [producer.send(keyed), producer.send({ topic: 'anew', value: 'b' })];
    return Promise.all(sends.map((send) => send.then((receipt) => receipt.partition, String)));
  });
  await world.time.advance(1_000);
  for (const id of [2, 3]) cluster.node(id)?.start();
  expect(await run(sent)).toEqual([partition, 0]);
});
