/** A connection takes its time, most of all to a node that has only just started. */
import { expect, it } from 'vitest';
import { openClient } from '../../../client/client.ts';
import { partitionNumber } from '../../../proto/model/ids.ts';
import type { RpcConnector } from '../../../proto/runtime/rpc.ts';
import { startCluster } from '../scenarios/setup.ts';

it('a producer connects to the successor while the lead moves, and only once', async () => {
  const { world, cluster, client } = await startCluster(
    ['controller', 'broker', 'broker', 'broker'],
    2_000,
  );
  const { time } = world;
  await time.complete(client.admin.createTopic({ name: 't', assignment: [[2, 3, 4]] }), 30_000);
  const leader = () =>
    [...cluster.image.topics.values()].at(-1)?.partitions.get(partitionNumber(0))?.leader;
  const machine = cluster.clientRuntime('p');
  /** Who led at each connection that was made for records. */
  const leaders: (number | undefined)[] = [];
  const connector: RpcConnector = {
    connect(address, purpose) {
      if (purpose === 'produce') leaders.push(leader());
      return machine.connector.connect(address, purpose);
    },
  };
  const opening = openClient({ ...machine, connector }, { brokers: cluster.addresses });
  const producer = (await time.complete(opening, 30_000)).producer();
  const send = () => producer.send({ topic: 't', value: 'v' });
  await time.complete(send(), 30_000);

  const all: Promise<unknown>[] = [client.admin.elect({ topic: 't', partition: 0 }, { leader: 3 })];
  for (let sent = 0; sent < 50; sent++) {
    all.push(send());
    await time.advance(2);
  }
  await time.complete(Promise.all(all), 1_000);
  expect(leader()).toBe(3);
  expect(leaders).toHaveLength(2);
  expect(leaders).not.toContain(3);
});
