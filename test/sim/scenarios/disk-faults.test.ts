import { describe, expect, it } from 'vitest';
import { truncateFile } from '../../support/runtime/disk-damage.ts';
import { allOf, failWith, onOperation, onPath } from '../../support/runtime/disk-faults.ts';
import type { SimNode } from '../cluster/sim-node.ts';
import { startCluster } from './setup.ts';

describe('a log that loses its tail while the node runs', { tags: 'slow' }, () => {
  /** Fills two segments and leaves space for one more record in a third. */
  const records = 8;
  const valueBytes = 1_200;

  /** Creates three replicas and picks the one in `role` to damage. */
  async function withRecords(role: 'leader' | 'follower') {
    const { world, cluster, client } = await startCluster(
      ['controller', 'broker', 'broker', 'broker'],
      3_000,
    );
    const { time } = world;
    const producer = client.producer({ acks: 'all' });
    const value = Buffer.alloc(valueBytes);
    const send = () => time.complete(producer.send({ topic: 't', value }), 30_000);
    const topic = { name: 't', partitions: 1, config: { 'segment.bytes': '4096' } } as const;
    await time.complete(client.admin.createTopic({ ...topic, replicationFactor: 3 }), 30_000);
    for (let sent = 0; sent < records; sent++) await send();
    const [placed] = cluster.partitions();
    const node = cluster.brokers.find(
      ({ id }) => (id === placed?.state.leader) === (role === 'leader'),
    );
    if (placed === undefined || node === undefined) throw new Error('the replica is missing');
    const folder = `/data/logs/${placed.topic.topicId}-0`;
    const pathsAt = async ({ disk } = node): Promise<string[]> => {
      const names = await time.complete(disk.mount(time.clock).list(folder), 1_000);
      return names.sort().map((name) => `${folder}/${name}`);
    };
    const logAt = async (broker: typeof node): Promise<Buffer> =>
      Buffer.concat((await pathsAt(broker)).map((path) => broker.disk.file(path).content()));
    const remove = async (count: number): Promise<void> => {
      for (const path of (await pathsAt()).slice(-count))
        await time.complete(node.disk.mount(time.clock).remove(path), 1_000);
    };
    const shorten = async (): Promise<void> =>
      truncateFile(node.disk, (await pathsAt()).at(-1) ?? '', 1.5 * valueBytes);
    return { time, cluster, node, admin: client.admin, send, logAt, remove, shorten };
  }

  type Fixture = Awaited<ReturnType<typeof withRecords>>;

  /**
   * Expects the node to match the other replicas byte for byte and be in sync, without a restart.
   */
  async function expectRefilled({ time, cluster, node, send, logAt }: Fixture, withinMs: number) {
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
    ['is short', (fixture: Fixture) => fixture.shorten()],
    ['is missing', (fixture: Fixture) => fixture.remove(1)],
    ['is missing with the one before it', (fixture: Fixture) => fixture.remove(2)],
    ['is missing with all others', (fixture: Fixture) => fixture.remove(records)],
  ])('when it is idle and its last segment %s', (_, lose) => {
    it.each(['leader', 'follower'] as const)(
      'is repaired when a write finds the damage on a %s',
      async (role) => {
        const fixture = await withRecords(role);
        await fixture.time.advance(20_000);
        await lose(fixture);
        await fixture.send();
        await expectRefilled(fixture, 10_000);
      },
    );

    it('is repaired when the background scan finds the damage', async () => {
      const fixture = await withRecords('follower');
      await fixture.time.advance(20_000);
      await lose(fixture);
      await fixture.time.advance(70_000);
      expect((await fixture.logAt(fixture.node)).length).toBeGreaterThan(records * valueBytes);
      await expectRefilled(fixture, 0);
    });
  });

  it('is repaired when the active segment is removed during writes', async () => {
    const fixture = await withRecords('follower');
    await fixture.time.advance(20_000);
    await fixture.send();
    await fixture.remove(1);
    await expectRefilled(fixture, 70_000);
  });

  it.each(['leader', 'follower'] as const)(
    'completes a record deletion that discovers the damage on a %s',
    async (role) => {
      const fixture = await withRecords(role);
      await fixture.time.advance(20_000);
      await fixture.shorten();
      const deleting = fixture.admin.deleteRecords({ topic: 't', partition: 0, before: 1n });
      expect(await fixture.time.complete(deleting, 60_000)).toMatchObject({ logStartOffset: 1n });
      // The background scan has not run yet.
      expect(fixture.time.now()).toBeLessThan(60_000);
    },
  );
});

describe('a leader that gets EACCES on its log files', { tags: 'slow' }, () => {
  it.each([
    ['the beginning', 'earliest'],
    ['a time', { timestamp: 0 }],
  ] as const)('exits, and a read from %s continues on another broker', async (_, from) => {
    const { world, cluster, client } = await startCluster(
      ['controller', 'broker', 'broker', 'broker'],
      2_000,
    );
    const { time } = world;
    const [leader] = cluster.brokers as [SimNode];
    await time.complete(client.admin.createTopic({ name: 't', assignment: [[2, 3, 4]] }), 30_000);
    await time.complete(client.producer().send({ topic: 't', value: 'kept' }), 30_000);
    await time.advance(20_000);
    leader.kill();
    leader.start();
    await time.advance(60_000);

    const { running } = leader;
    leader.disk.faults.add(
      allOf(onOperation('open', 'list'), onPath(/\/logs\/./)),
      failWith('EACCES'),
    );
    const read = async (): Promise<bigint[]> => {
      const offsets: bigint[] = [];
      for await (const record of client.reader({ topic: 't', from, follow: false }))
        offsets.push(record.offset);
      return offsets;
    };
    expect(await time.complete(read(), 30_000)).toEqual([0n]);
    expect(leader.running).not.toBe(running);
  });
});
