/** A broker that stops in order still has its clients for a second, and hears of nothing in it. */
import { expect, it } from 'vitest';
import { openClient } from '../../../client/client.ts';
import { runningCluster } from './calm-cluster.ts';
import type { SimNode } from './sim-node.ts';

it('a client that follows a broker which stops hears at once of a lead that moves meanwhile', async () => {
  const { world, cluster, client } = await runningCluster(
    ['controller', 'broker', 'broker', 'broker'],
    2_000,
  );
  const { time } = world;
  const [followed] = cluster.brokers as [SimNode];
  const assignment = [
    [3, 4],
    [2, 3],
  ];
  await time.complete(client.admin.createTopic({ name: 't', assignment }), 30_000);
  const brokers = cluster.addresses.filter((address) => address.startsWith(followed.host));
  const follower = await time.complete(openClient(cluster.clientMachine('f'), { brokers }), 30_000);
  const producer = follower.producer();
  const send = (partition: number) => producer.send({ topic: 't', partition, value: 'v' });
  // Its stream to that broker makes it wait for as long as it may.
  await time.complete(Promise.all([send(0), send(1)]), 30_000);

  followed.restart();
  await time.advance(200);
  await time.complete(client.admin.elect({ topic: 't', partition: 0 }, { leader: 4 }), 200);
  await time.advance(100);
  await time.complete(send(0), 100);
  expect(followed.state).toBe('stopping');
});
