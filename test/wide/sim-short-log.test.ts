/** The end of a log leaves the disk under a node that runs. */
import { describe, expect, it } from 'vitest';
import { startCluster } from '../sim/scenarios/setup.ts';
import { truncateFile } from '../support/runtime/disk-damage.ts';

/** Two full segments, and one with room for another. */
const records = 8;
const valueBytes = 1_200;

/** Three replicas, of which one is to lose something. */
async function withRecords(role: 'leader' | 'follower') {
  const { world, cluster, client } = await startCluster(
    ['controller', 'broker', 'broker', 'broker'],
    3_000,
  );
  const { time } = world;
  const producer = client.producer({ acks: 'all' });
  const value = Buffer.alloc(valueBytes);
  const send = () => time.complete(producer.send({ topic: 't', value }), 30_000);
  const topic = { name: 't', partitions: 1, config: { 'segment.bytes': '4096' } };
  await time.complete(client.admin.createTopic({ ...topic, replicationFactor: 3 }), 30_000);
  for (let sent = 0; sent < records; sent++) await send();
  const [place] = cluster.partitions();
  const node = cluster.brokers.find(
    ({ id }) => (id === place?.state.leader) === (role === 'leader'),
  );
  if (place === undefined || node === undefined) throw new Error('the topic has its replicas');
  const folder = `/data/logs/${place.topic.topicId}-0`;
  const pathsAt = async ({ disk } = node): Promise<string[]> => {
    const names = await time.complete(disk.mount(time.clock).list(folder), 1_000);
    return names.sort().map((name) => `${folder}/${name}`);
  };
  const logAt = async (one: typeof node): Promise<Buffer> =>
    Buffer.concat((await pathsAt(one)).map((path) => one.disk.file(path).content()));
  const remove = async (count: number): Promise<void> => {
    for (const path of (await pathsAt()).slice(-count))
      await time.complete(node.disk.mount(time.clock).remove(path), 1_000);
  };
  const shorten = async (): Promise<void> =>
    truncateFile(node.disk, (await pathsAt()).at(-1) ?? '', 1.5 * valueBytes);
  return { time, cluster, node, admin: client.admin, send, logAt, remove, shorten };
}

type Bed = Awaited<ReturnType<typeof withRecords>>;

/** The node has every byte that the others have, is in sync, and was not started again for it. */
async function expectRefilled({ time, cluster, node, send, logAt }: Bed, withinMs: number) {
  await time.advance(withinMs);
  await send();
  await time.advance(20_000);
  const logs: Buffer[] = [];
  for (const broker of cluster.brokers) logs.push(await logAt(broker));
  expect(logs[0]?.length).toBeGreaterThan(records * valueBytes);
  expect(new Set(logs.map((log) => log.toString('hex'))).size).toBe(1);
  expect(cluster.partitions()[0]?.state.isr).toHaveLength(3);
  expect([node.state, node.starts]).toEqual(['up', 1]);
}

describe.each([
  ['is short', (bed: Bed) => bed.shorten()],
  ['is missing', (bed: Bed) => bed.remove(1)],
  ['is missing with the one before it', (bed: Bed) => bed.remove(2)],
  ['is missing with all others', (bed: Bed) => bed.remove(records)],
])('a log at rest whose last segment %s is filled again', (_, lose) => {
  it.each(['leader', 'follower'] as const)('when a write meets it at a %s', async (role) => {
    const bed = await withRecords(role);
    await bed.time.advance(20_000);
    await lose(bed);
    await bed.send();
    await expectRefilled(bed, 10_000);
  });

  it('when nobody but the search for damage comes by', async () => {
    const bed = await withRecords('follower');
    await bed.time.advance(20_000);
    await lose(bed);
    await bed.time.advance(70_000);
    expect((await bed.logAt(bed.node)).length).toBeGreaterThan(records * valueBytes);
    await expectRefilled(bed, 0);
  });
});

it('a last segment that is removed while it is written to is made anew', async () => {
  const bed = await withRecords('follower');
  await bed.time.advance(20_000);
  await bed.send();
  await bed.remove(1);
  await expectRefilled(bed, 70_000);
});

it.each(['leader', 'follower'] as const)(
  'records are deleted soon where the deletion is first to meet the short end at a %s',
  async (role) => {
    const bed = await withRecords(role);
    await bed.time.advance(20_000);
    await bed.shorten();
    const deleting = bed.admin.deleteRecords({ topic: 't', partition: 0, before: 1n });
    expect(await bed.time.complete(deleting, 60_000)).toMatchObject({ logStartOffset: 1n });
    // The search for damage has not come by yet.
    expect(bed.time.now()).toBeLessThan(60_000);
  },
);
