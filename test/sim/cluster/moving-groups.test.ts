/** Groups go to other coordinators, which hear of it later than the one that had them. */
import { expect, it } from 'vitest';
import { nodeId } from '../../../proto/model/ids.ts';
import { startCluster } from '../scenarios/setup.ts';

it('a list that is asked for meanwhile lacks none of them', async () => {
  const roles = ['controller', 'broker', 'broker', 'broker'] as const;
  const { world, client } = await startCluster(roles, 2_000);
  const { time, network } = world;
  const run = <Value>(promise: Promise<Value>) => time.complete(promise, 60_000);
  await run(client.admin.createTopic({ name: 't', partitions: 1 }));
  for (const group of 'abcdefgh')
    await run(client.groups.reset(group, { topic: 't', to: 'earliest' }));

  for (const late of [2, 4])
    network.setDelay(nodeId(1), nodeId(late), { latencyMs: 30, jitterMs: 0 });
  void client.admin.drain(3);
  const lists = [];
  for (let asked = 0; asked < 30; asked++) {
    lists.push(client.groups.list());
    await time.advance(2);
  }
  const counts = (await run(Promise.all(lists))).map(({ length }) => length);
  expect(new Set(counts)).toEqual(new Set([8]));
});
