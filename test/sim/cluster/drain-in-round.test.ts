/** A drain is looked at while a partition is between two leaders, and may go back to the first. */
import { expect, it } from 'vitest';
import { clusterDrainCommand } from '../../../client/cli/commands/cluster-drain.ts';
import { nodeId } from '../../../proto/model/ids.ts';
import { runSimulated } from '../../client/support/run-command.ts';
import { startCluster } from '../scenarios/setup.ts';

async function withTopic(replicas: readonly number[]) {
  const roles = ['controller', 'broker', 'broker', 'broker'] as const;
  const { world, cluster, client } = await startCluster(roles, 2_000);
  const run = <Value>(promise: Promise<Value>) => world.time.complete(promise, 40_000);
  await run(client.admin.createTopic({ name: 't', assignment: [replicas] }));
  const clientRuntime = () => cluster.clientRuntime('operator');
  const drain = (through: number) =>
    runSimulated(
      { addresses: [`host-${through}:9092`], clientRuntime: clientRuntime, run },
      clusterDrainCommand,
      '2',
    );
  return { world, cluster, client, drain, leader: () => cluster.partitions()[0]?.state.leader };
}

it.each([false, true])(
  'it does not end before another leads; begun before: %s',
  async (isBegun) => {
    const { world, client, drain, leader } = await withTopic([2, 3]);
    // Too late for the first round, which gives the lead back.
    world.network.setDelay(nodeId(1), nodeId(3), { latencyMs: 700, jitterMs: 0 });
    if (isBegun) {
      void client.admin.drain(2);
      await world.time.runUntil(() => leader() === undefined, 5_000);
    }
    const { code } = await drain(2);
    expect({ code, leader: leader() }).toEqual({ code: 0, leader: 3 });
  },
);

it('it does not wait for a partition that is without a leader since the node is down', async () => {
  const { world, cluster, drain } = await withTopic([2]);
  cluster.node(2)?.kill();
  await world.time.advance(2_000);
  expect(await drain(3)).toMatchObject({ code: 0, err: '' });
});

it('it names a partition whose election waits for others that are down, and ends', async () => {
  const { world, cluster, client, drain } = await withTopic([3, 4, 2]);
  const sent = client.producer({ acks: 'semi-sync' }).send({ topic: 't', value: 'v' });
  await world.time.complete(sent, 5_000);
  for (const id of [3, 4]) cluster.node(id)?.kill();
  await world.time.advance(2_000);
  const { code, err } = await drain(2);
  expect(err).toContain('t/0: replicas on 3, 4, 2; ISR 2');
  expect(code).toBe(1);
});

it('a hand-over to the node that was asked for before does not make it lead afterwards', async () => {
  const { world, client, drain, leader } = await withTopic([3, 2]);
  const { time, network } = world;
  const producer = client.producer({ acks: 'leader' });
  network.setDelay(nodeId(3), nodeId(2), { latencyMs: 200, jitterMs: 0 });
  await time.complete(producer.send({ topic: 't', value: 'v' }), 5_000);
  await time.complete(client.admin.elect({ topic: 't', partition: 0 }, { leader: 2 }), 5_000);
  expect(await drain(4)).toMatchObject({ code: 0 });
  const leaders = new Set<number | undefined>();
  for (let look = 0; look < 300; look++) {
    leaders.add(leader());
    await time.advance(5);
  }
  expect([...leaders]).toEqual([3]);
});

it('it does not end in the round in which the node gives way, and gets the lead back', async () => {
  const { world, client, drain, leader } = await withTopic([2, 3, 4]);
  const { time, network } = world;
  const send = () => client.producer({ acks: 'all' }).send({ topic: 't', value: 'v' });
  await time.complete(send(), 5_000);
  for (const follower of [3, 4]) {
    network.cutBoth(nodeId(2), nodeId(follower));
    network.setDelay(nodeId(1), nodeId(follower), { latencyMs: 700, jitterMs: 0 });
  }
  void send().catch(() => undefined);
  await time.runUntil(() => leader() === undefined, 10_000);
  const { code } = await drain(2);
  await time.advance(1_000);
  expect({ code, leader: leader() }).toEqual({ code: 1, leader: 2 });
});
