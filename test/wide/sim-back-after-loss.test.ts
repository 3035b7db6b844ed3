/** A leader that comes back after an operator has gone on without it, and with less than it had. */
import { expect, it } from 'vitest';
import { decodeBatches } from '../broker/storage/cleaner/keyed-batches.ts';
import { startCluster } from '../sim/scenarios/setup.ts';

/** Brokers 2 and 3 have five records, and 2, which leads, has ten more. */
async function aheadOfSurvivor(settings: Readonly<Record<string, string>> = {}) {
  const { world, cluster, client } = await startCluster(['controller', 'broker', 'broker'], 2_000);
  const { time } = world;
  const run = <Value>(promise: Promise<Value>) => time.complete(promise, 30_000);
  const [former, survivor] = cluster.brokers;
  if (former === undefined || survivor === undefined) throw new Error('there are two brokers');
  const write = async (records: number): Promise<void> => {
    const producer = client.producer({ acks: 'all' });
    for (let sent = 0; sent < records; sent++)
      await run(producer.send({ topic: 't', key: `${sent}`, value: 'v' }));
  };
  const config = { 'min.insync.replicas': '1', ...settings };
  await run(client.admin.createTopic({ name: 't', assignment: [[2, 3]], config }));
  await write(5);
  survivor.kill();
  await write(10);
  /** The survivor is elected and takes so many records; then the former leader, which is down, comes back. */
  const goOn = async (records: number, deletedBefore?: bigint): Promise<void> => {
    survivor.start();
    await time.advance(3_000);
    await run(client.admin.elect({ topic: 't', partition: 0 }, { unclean: true }));
    await write(records);
    if (deletedBefore !== undefined)
      await run(client.admin.deleteRecords({ topic: 't', partition: 0, before: deletedBefore }));
    former.start();
    await time.advance(5_000);
  };
  const keptOffsets = async (): Promise<number[]> => {
    const files = former.disk.mount(time.clockFor('hand'));
    const names = await run(files.list('/data/kept').catch(() => []));
    const bytes = names.map((name) => former.disk.file(`/data/kept/${name}`).content());
    return decodeBatches(Buffer.concat(bytes)).map(({ baseOffset }) => baseOffset);
  };
  return { world, client, run, former, write, goOn, keptOffsets };
}

it.each([3, 8])(
  'one whose log began behind the end of the survivor copies the %i records that were written since',
  async (records) => {
    const { world, client, run, former, goOn } = await aheadOfSurvivor();
    await run(client.admin.deleteRecords({ topic: 't', partition: 0, before: 10n }));
    former.kill();
    await goOn(records);
    await run(client.admin.elect({ topic: 't', partition: 0 }, { leader: former.id }));
    await world.time.advance(1_000);
    const count = async (): Promise<number> => {
      let read = 0;
      const reader = client.reader({ topic: 't', from: 'earliest', follow: false, level: 'any' });
      for await (const { offset } of reader) if (offset >= 5n) read++;
      return read;
    };
    expect(await run(count())).toBe(records);
  },
);

it('one that died before its watermark was on its disk keeps aside what it had acknowledged', async () => {
  const { former, goOn, keptOffsets } = await aheadOfSurvivor();
  former.kill();
  await goOn(1);
  expect(await keptOffsets()).toEqual([5, 6, 7, 8, 9, 10, 11, 12, 13, 14]);
});

it('so does one whose successor has deleted all that both had', async () => {
  const { former, goOn, keptOffsets } = await aheadOfSurvivor();
  former.kill();
  await goOn(8, 12n);
  expect(await keptOffsets()).toEqual(expect.arrayContaining([5, 12, 14]));
});

it.each([15n, 18n])('one that ends below a start of %i warns of what it drops', async (start) => {
  const { world, former, goOn } = await aheadOfSurvivor();
  former.kill();
  await goOn(15, start);
  expect(world.reached.get('log-discarded')).toBe(1);
});

it('one of a compacted topic that is suspect after a power failure keeps its log aside', async () => {
  const settings = { 'cleanup.policy': 'compact', flush: 'os' };
  const { world, client, run, former, write, goOn, keptOffsets } = await aheadOfSurvivor(settings);
  await world.time.advance(15_000);
  await write(1);
  former.losePower();
  await goOn(0);
  expect(await keptOffsets()).toEqual(expect.arrayContaining([0, 5, 14]));
  expect((await run(client.admin.describeTopic('t'))).partitions[0]?.isr).toContain(former.id);
});

it('a suspect compacted replica that was copied anew is not emptied again while it joins', async () => {
  const roles = ['controller', 'broker', 'broker', 'broker'] as const;
  const { world, cluster, client } = await startCluster(roles, 2_000);
  const { time } = world;
  const run = <Value>(promise: Promise<Value>) => time.complete(promise, 30_000);
  const config = { 'cleanup.policy': 'compact', flush: 'os' };
  await run(client.admin.createTopic({ name: 't', assignment: [[2, 3, 4]], config }));
  const producer = client.producer({ acks: 'all' });
  await run(producer.send({ topic: 't', key: 'flushed', value: 'v' }));
  await time.advance(15_000);
  await run(producer.send({ topic: 't', key: 'recent', value: 'v' }));
  for (const broker of cluster.brokers) broker.losePower();
  await time.advance(2_000);
  for (const broker of cluster.brokers) broker.start();
  await time.advance(4_000);
  const elected = client.admin.elect({ topic: 't', partition: 0 }, { unclean: true, leader: 2 });
  await time.runUntil(() => cluster.partitions()[0]?.state.isr.length === 3, 10_000);
  for (const id of [2, 3]) cluster.node(id)?.pause();
  await time.advance(4_000);
  const { topic, state } = cluster.partitions()[0] ?? {};
  expect(state?.leader).toBe(4);
  expect(cluster.replica(4, topic?.topicId ?? '', 0)?.log.storedEnd).toBeGreaterThan(0);
  await run(elected);
});

it('a compacted log that agrees with its leader is copied anew without a warning of lost records', async () => {
  const roles = ['controller', 'broker', 'broker', 'broker'] as const;
  const { world, cluster, client } = await startCluster(roles, 2_000);
  const { time } = world;
  const run = <Value>(promise: Promise<Value>) => time.complete(promise, 30_000);
  const config = { 'cleanup.policy': 'compact', 'min.insync.replicas': '1' };
  await run(client.admin.createTopic({ name: 't', assignment: [[2, 3, 4]], config }));
  const send = () => run(client.producer().send({ topic: 't', key: 'k', value: 'v' }));
  await send();
  await time.advance(15_000);
  for (const id of [3, 4]) cluster.node(id)?.kill();
  await send();
  cluster.node(2)?.kill();
  for (const id of [3, 4]) cluster.node(id)?.start();
  await time.advance(4_000);
  await run(client.admin.elect({ topic: 't', partition: 0 }, { unclean: true }));
  await time.runUntil(() => cluster.partitions()[0]?.state.isr.length === 2, 10_000);
  expect(world.reached.get('committed-records-truncated')).toBeUndefined();
  expect(world.reached.get('compacted-log-recopied')).toBe(1);
});

it('who was elected uncleanly, and is passed over before it has led, is not elected with half a copy', async () => {
  const roles = ['controller', 'broker', 'broker', 'broker'] as const;
  const { world, cluster, client } = await startCluster(roles, 2_000);
  const { time } = world;
  const run = <Value>(promise: Promise<Value>) => time.complete(promise, 30_000);
  const config = { 'cleanup.policy': 'compact', 'min.insync.replicas': '2' };
  await run(client.admin.createTopic({ name: 't', assignment: [[2, 3, 4]], config }));
  const producer = client.producer();
  const send = () => run(producer.send({ topic: 't', value: Buffer.alloc(500_000) }));
  const state = () => cluster.partitions()[0]?.state;
  const topicId = cluster.partitions()[0]?.topic.topicId ?? '';
  const storedAt = (node: number) => cluster.replica(node, topicId, 0)?.log.storedEnd ?? 0;
  for (let sent = 0; sent < 20; sent++) await send();
  cluster.node(3)?.kill();
  await send();
  for (const id of [4, 2]) cluster.node(id)?.kill();
  cluster.node(3)?.start();
  await time.advance(4_000);
  const elected = client.admin.elect({ topic: 't', partition: 0 }, { unclean: true });
  await time.runUntil(() => state()?.leader === 3, 10_000);
  cluster.node(3)?.kill();
  cluster.node(2)?.start();
  await time.advance(4_000);
  cluster.node(3)?.start();
  await time.runUntil(() => state()?.leader === 2 && storedAt(3) > 0 && storedAt(3) < 20, 10_000);
  cluster.node(2)?.kill();
  await time.advance(4_000);
  cluster.node(2)?.start();
  await time.advance(4_000);
  expect([2, 3].map(storedAt)).toEqual([21, 21]);
  await run(elected);
});
