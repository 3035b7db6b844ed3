/** A member in another language ends its side of the stream with its last message, as a generator does. */
import { expect, it } from 'vitest';
import { groupService } from '../../../proto/generated/highwater/v1/group.ts';
import { startCluster } from '../scenarios/setup.ts';

const hello = {
  ...{ group: 'g', member: 'm', instance: '', assignor: '', clientHost: '' },
  ...{ topics: ['t'], topicPattern: '', sessionTimeoutMs: 0, generation: 0 },
};

it('its stream ends once the leave is committed, and not before', async () => {
  const roles = ['controller', 'broker', 'broker', 'broker'] as const;
  const { world, cluster, client } = await startCluster(roles, 2_000);
  const run = <Value>(promise: Promise<Value>) => world.time.complete(promise, 30_000);
  await run(client.admin.createTopic({ name: 't', partitions: 1 }));
  await run(client.groups.reset('g', { topic: 't', to: 'earliest' }));
  const { connector } = cluster.clientRuntime('w');
  const any = connector.connect(cluster.addresses[0] ?? '', 'control');
  const { nodeId, host, port } = await run(
    any.unary(groupService.findCoordinator, { group: 'g' }, { deadlineMs: 30_000 }),
  );
  const closedWith: unknown[] = [];
  const stream = connector.connect(`${host}:${port}`, 'control').stream(groupService.join, {
    onMessage() {},
    onClose: (error) => void closedWith.push(error),
  });
  stream.send({ message: { kind: 'hello', value: hello } });
  await world.time.advance(300);

  const followers = cluster.brokers.filter(({ id }) => id !== nodeId);
  for (const node of followers) node.pause();
  stream.send({ message: { kind: 'leave', value: {} } });
  stream.end();
  await world.time.advance(300);
  expect(closedWith).toEqual([]);
  for (const node of followers) node.resume();
  await world.time.advance(300);
  expect(closedWith).toEqual([undefined]);
});
