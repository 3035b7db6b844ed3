/** A broker whose disk is full stays in sync where nothing is written. As the leader it would refuse every write. */
import { expect, it } from 'vitest';
import { connectClient, createCluster } from '../scenarios/setup.ts';

const reserveBytes = 8 * 1024 * 1024;

/** Of the brokers 2 to 6 the first three have a partition. */
async function withFull(...full: readonly number[]) {
  const roles = ['controller', 'broker', 'broker', 'broker', 'broker', 'broker'] as const;
  const { world, cluster } = createCluster(roles, undefined, { bounds: { reserveBytes } });
  const { time } = world;
  const run = <Value>(promise: Promise<Value>) => time.complete(promise, 30_000);
  for (const node of cluster.nodes) node.start();
  await time.advance(2_000);
  const client = await run(connectClient(cluster));
  await run(client.admin.createTopic({ name: 't', assignment: [[2, 3, 4]] }));
  const write = () => run(client.producer().send({ topic: 't', value: 'v' }));
  await write();
  const leave = (bytes: number): void => {
    for (const { id, disk } of cluster.brokers)
      if (full.includes(id)) disk.capacityBytes = disk.usedBytes + bytes;
  };
  leave(reserveBytes / 2);
  await time.advance(3_000);
  const after = async (ms: number) => {
    await time.advance(ms);
    return cluster.partitions()[0]?.state;
  };
  return { cluster, admin: client.admin, run, write, leave, after };
}

it('another is elected when the leader is lost', async () => {
  const { cluster, after } = await withFull(3);
  cluster.node(2)?.kill();
  expect(await after(3_000)).toMatchObject({ leader: 4 });
});

it('a drain hands over to another, and writes go on', async () => {
  const { admin, run, write, after } = await withFull(3);
  await run(admin.drain(2));
  expect(await after(1_000)).toMatchObject({ leader: 4 });
  expect(await write()).toMatchObject({ offset: 1n });
});

it.each([
  ['adds a replica', [3, 4, 5]],
  ['only drops it', [3, 4]],
])('so does a move that drops the leader, and %s', async (_, replicas) => {
  const { admin, run, after } = await withFull(3);
  await run(admin.reassign({ topic: 't', partition: 0 }, replicas));
  expect(await after(2_000)).toMatchObject({ leader: 4, replicas });
});

it('so does a move that is taken back from its new leader', async () => {
  const { admin, run, after } = await withFull(2, 6);
  const place = { topic: 't', partition: 0 };
  await run(admin.reassign(place, [5, 6, 4]));
  await run(admin.elect(place, { leader: 5 }));
  expect(await after(1_000)).toMatchObject({ leader: 5, adding: [5, 6] });
  await run(admin.reassign(place, []));
  expect(await after(2_000)).toMatchObject({ leader: 3, replicas: [2, 3, 4] });
});

it('it does take over where all are full', async () => {
  const { admin, run, after } = await withFull(2, 3, 4);
  await run(admin.drain(2));
  expect(await after(1_000)).toMatchObject({ leader: 3 });
});

it('as the preferred leader it gets the lead back only once it has room', async () => {
  const { admin, run, leave, after } = await withFull(2);
  await run(admin.elect({ topic: 't', partition: 0 }, { leader: 3 }));
  expect(await after(31_000)).toMatchObject({ leader: 3 });
  leave(2 * reserveBytes);
  expect(await after(33_000)).toMatchObject({ leader: 2 });
});

it('a removal copies to another', async () => {
  const { admin, run, after } = await withFull(5);
  await run(admin.remove(4));
  expect(await after(5_000)).toMatchObject({ replicas: [2, 3, 6] });
});

it('new topics and added partitions are placed on others', async () => {
  const { cluster, admin, run, after } = await withFull(5);
  await run(admin.createTopic({ name: 'new', partitions: 5 }));
  await run(admin.addPartitions('t', 5));
  await after(1_000);
  const hosts = cluster.partitions().flatMap(({ state }) => state.replicas);
  expect(hosts).toHaveLength(30);
  expect(hosts).not.toContain(5);
});
