/** Broker 2 hands over to 3, and 4, which lacks the last record, is the first to answer the round. */
import { expect, it } from 'vitest';
import { nodeId } from '../../../proto/model/ids.ts';
import { connectClient, createCluster } from '../scenarios/setup.ts';

const first = { topic: 't', partition: 0 };

async function withLateHolders(lateMs: number) {
  const roles = ['controller', 'broker', 'broker', 'broker'] as const;
  const { world, cluster } = createCluster(roles, undefined, { sessionMs: 5_000 });
  const { time, network } = world;
  const run = <Value>(promise: Promise<Value>) => time.complete(promise, 20_000);
  for (const node of cluster.nodes) node.start();
  await time.advance(2_000);
  const client = await run(connectClient(cluster));
  await run(client.admin.createTopic({ name: 't', assignment: [[2, 3, 4]] }));
  const producer = client.producer({ acks: 'leader' });
  const send = async () => (await run(producer.send({ topic: 't', value: 'v' }))).offset;
  const delay = (from: number, to: number, latencyMs: number) =>
    network.setDelay(nodeId(from), nodeId(to), { latencyMs, jitterMs: 0 });
  await send();
  await time.advance(200);
  delay(2, 4, 4_000);
  for (const holder of [2, 3]) delay(1, holder, lateMs);
  await send();
  const leader = () => cluster.partitions()[0]?.state.leader;
  const untilRound = () => time.runUntil(() => leader() === undefined, 5_000);
  const sendAfterRound = async () => {
    await time.runUntil(() => leader() !== undefined, 10_000);
    await time.advance(1_000);
    return send();
  };
  const elect = () => void client.admin.elect(first, { leader: 3 }).catch(() => undefined);
  return { cluster, client, elect, untilRound, sendAfterRound };
}

it('a stop loses nothing where the leader and its successor answer a moment late', async () => {
  const { cluster, untilRound, sendAfterRound } = await withLateHolders(50);
  cluster.node(2)?.restart();
  await untilRound();
  expect(await sendAfterRound()).toBe(2n);
});

it('nor does a drain', async () => {
  const { client, untilRound, sendAfterRound } = await withLateHolders(50);
  void client.admin.drain(2);
  await untilRound();
  expect(await sendAfterRound()).toBe(2n);
});

it('nor an election where both are later than a successor is waited for', async () => {
  const { elect, untilRound, sendAfterRound } = await withLateHolders(600);
  elect();
  await untilRound();
  expect(await sendAfterRound()).toBe(2n);
});

it('nor the stop of the successor in that round', async () => {
  const { cluster, elect, untilRound, sendAfterRound } = await withLateHolders(200);
  elect();
  await untilRound();
  cluster.node(3)?.restart();
  expect(await sendAfterRound()).toBe(2n);
});
