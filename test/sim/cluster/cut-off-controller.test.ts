/** An active controller that the other voters reach, and brokers do not (rule B4.19). */
import { expect, it } from 'vitest';
import { nodeId } from '../../../proto/model/ids.ts';
import { startCluster } from '../scenarios/setup.ts';

/** Brokers 1 to 3 hold one record, and these of them are then cut off from the active one of controllers 4 to 6. */
async function cutOff(...brokers: number[]) {
  const { world, cluster, client } = await startCluster(
    ['broker', 'broker', 'broker', 'controller', 'controller', 'controller'],
    3_000,
  );
  const { time, network } = world;
  await time.complete(client.admin.createTopic({ name: 't', assignment: [[1, 2, 3]] }), 30_000);
  const producer = client.producer({ acks: 'all' });
  const write = () => time.complete(producer.send({ topic: 't', value: 'v' }), 10_000);
  await write();
  const former = nodeId(cluster.activeController?.id ?? 0);
  for (const broker of brokers) network.cutBoth(nodeId(broker), former);
  const handOvers = async () => {
    const told = [];
    for await (const event of client.admin.events({ kind: 'controller-cut-off' })) told.push(event);
    return told;
  };
  return { time, cluster, write, former, handOvers: () => time.complete(handOvers(), 5_000) };
}

it.each([[[1, 2, 3]], [[1, 2]]])('hands over once where %j do not reach it', async (brokers) => {
  const { time, cluster, write, former, handOvers } = await cutOff(...brokers);
  await time.advance(2_000);
  expect(await write()).toMatchObject({ offset: 1n });
  await time.advance(40_000);
  expect(cluster.isFullyReplicated).toBe(true);
  expect(await handOvers()).toMatchObject([
    { subject: `controller ${former}`, evidence: { brokers: brokers.join(',') } },
  ]);
});

it('hands over for brokers that have restarted, and cannot register', async () => {
  const { cluster, write } = await cutOff(1, 2, 3);
  for (const broker of cluster.brokers) {
    broker.kill();
    broker.start();
  }
  expect(await write()).toMatchObject({ offset: 1n });
});

it('stays where the other brokers are enough', async () => {
  const { time, cluster, write, former } = await cutOff(1);
  await time.advance(15_000);
  expect(await write()).toMatchObject({ offset: 1n, storedBy: [2, 3] });
  expect(cluster.activeController?.id).toBe(former);
});
