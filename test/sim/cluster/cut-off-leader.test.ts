/** A leader that the controller and the clients reach, and its followers do not (rule B3.20). */
import { expect, it } from 'vitest';
import type { Acks } from '../../../proto/model/acks.ts';
import { nodeId } from '../../../proto/model/ids.ts';
import { valuesOf } from '../../client/support/records.ts';
import { startCluster } from '../scenarios/setup.ts';

/** Broker 2 leads, has taken one record at the level, and is then cut off from 3 and 4. */
async function cutOff(acks: Acks) {
  const { world, cluster, client } = await startCluster(
    ['controller', 'broker', 'broker', 'broker'],
    2_000,
  );
  const { time, network } = world;
  await time.complete(client.admin.createTopic({ name: 't', assignment: [[2, 3, 4]] }), 30_000);
  const producer = client.producer({ acks });
  const write = (value: string) => time.complete(producer.send({ topic: 't', value }), 8_000);
  const cut = (one: number, other: number): void => {
    network.cut(nodeId(one), nodeId(other));
    network.cut(nodeId(other), nodeId(one));
  };
  const read = () =>
    valuesOf(client.reader({ topic: 't', partition: 0, from: 'earliest', follow: false }));
  const place = () => cluster.partitions()[0]?.state;
  const readHealed = async (): Promise<string[]> => {
    network.healAll();
    await time.advance(40_000);
    expect(place()?.leader).toBe(2);
    expect(place()?.isr.toSorted((a, b) => a - b)).toEqual([2, 3, 4]);
    return time.complete(read(), 5_000);
  };
  await write('before');
  await time.advance(500);
  for (const follower of [3, 4]) cut(2, follower);
  return { time, write, cut, place, readHealed };
}

it.each(['all', 'semi-sync'] as const)('gives way, and a write at %s goes on', async (acks) => {
  const { time, write, place, readHealed } = await cutOff(acks);
  expect(await write('meanwhile')).toMatchObject({ offset: 1n, storedBy: [3, 4] });
  await time.advance(40_000);
  expect(place()).toMatchObject({ leader: 3, leaderEpoch: 2 });
  expect(await readHealed()).toEqual(['before', 'meanwhile']);
});

it('keeps the lead, and the record that it has acknowledged alone', async () => {
  const { time, write, place, readHealed } = await cutOff('leader');
  await write('alone');
  await time.advance(20_000);
  expect(place()).toMatchObject({ leader: 2, leaderEpoch: 1, isr: [2] });
  expect(await readHealed()).toEqual(['before', 'alone']);
});

it('passes the lead on once where no broker reaches another', async () => {
  const { time, cut, place, readHealed } = await cutOff('all');
  cut(3, 4);
  await time.advance(40_000);
  expect(place()).toMatchObject({ leader: 3, leaderEpoch: 2, isr: [3] });
  expect(await readHealed()).toEqual(['before']);
});

/** Broker 1 leads five replicas with a minimum of three, and these are cut off from 3, 4 and 5. */
async function ofFive(...parted: number[]) {
  const brokers = Array<'broker'>(5).fill('broker');
  const { world, cluster, client } = await startCluster([...brokers, 'controller'], 2_000);
  const { time, network } = world;
  const topic = { name: 't', assignment: [[1, 2, 3, 4, 5]], config: { 'min.insync.replicas': 3 } };
  await time.complete(client.admin.createTopic(topic), 30_000);
  await time.advance(500);
  for (const follower of [3, 4, 5])
    for (const one of parted) network.cutBoth(nodeId(one), nodeId(follower));
  return { time, cluster, client };
}

it('leads on with what only a follower on its own side has: an election would gain nothing', async () => {
  const { time, cluster, client } = await ofFive(1, 2);
  await time.complete(client.producer({ acks: 'leader' }).send({ topic: 't' }), 5_000);
  await time.advance(10_000);
  expect(cluster.partitions()[0]?.state).toMatchObject({ leader: 1, leaderEpoch: 1, isr: [1, 2] });
});

it('gives way to the only one of four followers that reaches it, also after the lead came back', async () => {
  const { time, cluster, client } = await ofFive(1);
  const producer = client.producer({ acks: 'all' });
  for (let offset = 0n; offset < 35n; offset++) {
    const sent = producer.send({ topic: 't', value: 'v' });
    expect(await time.complete(sent, 8_000)).toMatchObject({ offset });
    await time.advance(1_000);
  }
  expect(cluster.partitions()[0]?.state).toMatchObject({ leader: 2, leaderEpoch: 4 });
});
