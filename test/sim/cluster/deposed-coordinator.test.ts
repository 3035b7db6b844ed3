/** A coordinator is cut off from the other nodes, not from clients, and does not know that it has a successor. */
import { expect, it } from 'vitest';
import { coordinatorPartition } from '../../../broker/coordinator/runtime/coordinator-runtime.ts';
import { groupService } from '../../../proto/generated/highwater/v1/group.ts';
import { groupsTopic } from '../../../proto/metadata/topic-name.ts';
import { nextRecord } from '../../client/support/records.ts';
import { rejection } from '../../client/support/rejection.ts';
import { startCluster } from '../scenarios/setup.ts';

const options = { group: 'g', topics: ['t'], instance: 'i', from: 'earliest' } as const;

/** What it knows of the group is a static member that has been closed. */
async function withDeposed() {
  const roles = ['controller', 'broker', 'broker', 'broker'] as const;
  const { world, cluster, client } = await startCluster(roles, 2_000);
  const { time, network } = world;
  const run = <Value>(promise: Promise<Value>) => time.complete(promise, 30_000);
  await run(client.admin.createTopic({ name: 't', partitions: 1 }));
  const first = client.consumer(options);
  void first.run(() => undefined);
  await time.runUntil(() => first.assignment.length > 0, 10_000);
  await run(first.close());
  const deposed = cluster
    .partitions()
    .find(
      ({ topic, state }) =>
        topic.name === groupsTopic && state.partition === coordinatorPartition('g', topic),
    )?.state.leader;
  if (deposed === undefined) throw new Error('there is a group');
  for (const { id } of cluster.nodes) if (id !== deposed) network.cutBoth(id, deposed);
  await time.advance(3_000);
  return { time, network, cluster, client, run, deposed };
}

it('it does not end a static member for the process that this one has replaced elsewhere', async () => {
  const { time, network, cluster, client, run, deposed } = await withDeposed();
  const second = client.consumer(options);
  const next = nextRecord(second[Symbol.asyncIterator]());
  await time.runUntil(() => second.assignment.length > 0, 30_000);

  const others = cluster.brokers.filter(({ id }) => id !== deposed);
  for (const node of others) node.kill();
  await time.advance(2_000);
  for (const node of others) node.start();
  network.healAll();
  await run(client.producer().send({ topic: 't', value: 'v' }));
  expect((await run(next)).text()).toBe('v');
});

it('it does not refuse a deletion for good because of members that it remembers', async () => {
  const { cluster, run, deposed } = await withDeposed();
  const channel = cluster.clientRuntime('w').connector.connect(`host-${deposed}:9092`, 'control');
  const answer = channel.unary(groupService.deleteGroup, { group: 'g' }, { deadlineMs: 20_000 });
  expect(await run(rejection(answer))).toMatchObject({ retriable: true });
});
