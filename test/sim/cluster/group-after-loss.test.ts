/** An operator goes on with a replica of the log of groups that is behind. */
import { expect, it } from 'vitest';
import { nextRecord } from '../../client/support/records.ts';
import { startCluster } from '../scenarios/setup.ts';

/** A static member was started again while the survivor was down; it runs, and the other brokers are lost. */
async function behindOnMember() {
  const roles = ['controller', 'broker', 'broker', 'broker'] as const;
  const { world, cluster, client } = await startCluster(roles, 2_000);
  const { time } = world;
  const run = <Value>(promise: Promise<Value>) => time.complete(promise, 30_000);
  const [survivor, ...lost] = cluster.brokers;
  if (survivor === undefined) throw new Error('there are three brokers');
  await run(client.admin.createTopic({ name: 't', assignment: [[survivor.id]] }));
  const join = () => client.consumer({ group: 'g', topics: ['t'], instance: 'i' });
  const first = join();
  void first.run(() => undefined);
  await time.runUntil(() => first.assignment.length > 0, 10_000);
  await run(first.close());
  survivor.kill();
  await time.advance(3_000);
  const next = nextRecord(join()[Symbol.asyncIterator]());
  await time.advance(3_000);
  for (const node of lost) node.loseDisk();
  survivor.start();
  await time.advance(4_000);
  return { time, cluster, client, run, lost, next };
}

it('a static member is not turned away for the process that it had replaced', async () => {
  const { time, cluster, client, run, lost, next } = await behindOnMember();
  for (const { topic, state } of cluster.partitions()) {
    const target = { topic: topic.name, partition: state.partition };
    if (state.leader === undefined) await run(client.admin.elect(target, { unclean: true }));
  }
  for (const node of lost) node.start();
  await run(client.producer().send({ topic: 't', value: 'v' }));
  expect((await run(next)).text()).toBe('v');
  await time.advance(20_000);
  expect((await run(client.groups.describe('g'))).members).toMatchObject([{ instance: 'i' }]);
});
