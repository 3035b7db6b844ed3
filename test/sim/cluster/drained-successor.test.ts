/** A leader stops in order, and the only other replica in sync is one that is to lead nothing. */
import { expect, it } from 'vitest';
import { nodeId } from '../../../proto/model/ids.ts';
import { startCluster } from '../scenarios/setup.ts';

it.each(['drain', 'remove'] as const)(
  'what it has acknowledged alone is kept, where the other is under a %s',
  async (intent) => {
    const roles = ['controller', 'broker', 'broker', 'broker'] as const;
    const { world, cluster, client } = await startCluster(roles, 2_000);
    const { time, network } = world;
    const run = <Value>(promise: Promise<Value>) => time.complete(promise, 5_000);
    await run(client.admin.createTopic({ name: 't', assignment: [[2, 3]] }));
    const producer = client.producer({ acks: 'leader' });
    const send = () => run(producer.send({ topic: 't', value: 'v' }));
    await send();
    // The copy that a removal makes is still under way, and the follower is a moment behind.
    network.cutBoth(nodeId(2), nodeId(4));
    network.setDelay(nodeId(2), nodeId(3), { latencyMs: 50, jitterMs: 0 });
    await run<unknown>(client.admin[intent](3));
    await time.advance(500);

    await send();
    cluster.node(2)?.restart();
    await time.runUntil(() => cluster.partitions()[0]?.state.leader === 3, 1_000);
    expect((await send()).offset).toBe(2n);
  },
);

it.each([[[4]], [[3, 4]]])(
  'one that is too slow to take over is not asked until the time of the stop is up; drained: %j',
  async (drained) => {
    const roles = ['controller', 'broker', 'broker', 'broker'] as const;
    const { world, cluster, client } = await startCluster(roles, 2_000);
    const { time } = world;
    const run = <Value>(promise: Promise<Value>) => time.complete(promise, 5_000);
    await run(client.admin.createTopic({ name: 't', assignment: [[2, 3, 4]] }));
    for (const node of drained) await run(client.admin.drain(node));
    cluster.node(3)?.slowDown(2_500);
    const producer = client.producer({ acks: 'leader' });
    const write = (): void => {
      void producer.send({ topic: 't', value: 'v' });
      time.clock.after(100, write);
    };
    write();
    await time.advance(200);

    cluster.node(2)?.restart();
    const leader = () => cluster.partitions()[0]?.state.leader;
    await time.runUntil(() => leader() === 4, 3_000);
    expect(leader()).toBe(4);
  },
);
