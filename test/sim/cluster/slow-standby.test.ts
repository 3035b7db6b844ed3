/** A controller applies a change, and tells brokers of it, only after its own flush. */
import { expect, it } from 'vitest';
import { startCluster } from '../scenarios/setup.ts';

const flushMs = 400;

it.each([1, 2])(
  'a failover does not wait for the slow disk of standby controller %i',
  async (slow) => {
    const roles = ['controller', 'controller', 'controller', 'broker', 'broker', 'broker'] as const;
    const { world, cluster, client } = await startCluster(roles, 3_000);
    const { time } = world;
    await time.complete(client.admin.transferController(3), 10_000);
    await time.advance(500);
    await time.complete(client.admin.createTopic({ name: 't', assignment: [[4, 5, 6]] }), 10_000);
    const producer = client.producer();
    await time.complete(producer.send({ topic: 't' }), 10_000);
    cluster.node(slow)?.slowDown(flushMs);
    cluster.node(4)?.kill();
    expect(await time.complete(producer.send({ topic: 't' }), flushMs)).toMatchObject({
      offset: 1n,
    });
  },
);
