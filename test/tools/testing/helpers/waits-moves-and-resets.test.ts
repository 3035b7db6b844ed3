import { afterAll, beforeAll, beforeEach, describe, expect, it } from 'vitest';
import { connect } from '../../../../client/index.ts';
import { type Cluster, startCluster } from '../../../../tools/testing/index.ts';
import { clients, connected, highwaterOn, kafkaOn, valuesOf } from '../clients.ts';

let cluster: Cluster;
const atOnce = { timeoutMs: 0 };

beforeAll(async () => {
  cluster = await startCluster({
    topics: [{ name: 'orders', partitions: 2 }, { name: 'prices', records: ['1', '2'] }, 'bills'],
    settings: { 'session-ms': 1_000 },
  });
});
beforeEach(() => cluster.reset());
afterAll(() => cluster.close());

describe('reading a topic', () => {
  it('returns records as text and as bytes, by partition and offset', async () => {
    const producer = (await highwaterOn(cluster)).producer({ compression: 'gzip' });
    await producer.send({ topic: 'orders', partition: 1, value: Buffer.of(255), timestamp: 7 });
    await producer.send({
      topic: 'orders',
      partition: 0,
      key: 'ann',
      headers: { a: 'é', b: null },
      timestamp: 8,
    });
    expect(await cluster.read('orders')).toEqual([
      {
        partition: 0,
        offset: 0,
        timestamp: 8,
        key: 'ann',
        value: null,
        headers: { a: 'é', b: null },
        keyBytes: Buffer.from('ann'),
        valueBytes: null,
      },
      {
        partition: 1,
        offset: 0,
        timestamp: 7,
        key: null,
        value: '\uFFFD',
        headers: {},
        keyBytes: null,
        valueBytes: Buffer.of(255),
      },
    ]);
    expect(await cluster.read('orders', { partition: 1 })).toMatchObject([{ partition: 1 }]);
    expect(await cluster.read('orders', { where: ({ key }) => key === 'ann' })).toMatchObject([
      { partition: 0 },
    ]);
  });

  it('shows each write that only the leader has acknowledged', async () => {
    const producer = await connected(kafkaOn(cluster).producer());
    for (let sent = 1; sent <= 20; sent++) {
      await producer.send({ topic: 'bills', acks: 1, messages: [{ value: 'bill' }] });
      expect(await cluster.read('bills')).toHaveLength(sent);
    }
  });

  it('shows a transaction as soon as it has committed, and others only on request', async () => {
    const producer = await connected(kafkaOn(cluster).producer({ transactionalId: 'shop' }));
    const write = async (value: string) => {
      const transaction = await producer.transaction();
      await transaction.send({ topic: 'bills', messages: [{ value }] });
      return transaction;
    };
    await (await write('aborted')).abort();
    const open = await write('committed');
    await expect(cluster.waitForRecords('bills', 1, atOnce)).rejects.toThrow(
      'it has 0 records. A transaction is still open',
    );
    await open.commit();
    expect(await valuesOf(cluster, 'bills')).toEqual(['committed']);
    expect(await cluster.read('bills', { isolation: 'uncommitted' })).toHaveLength(2);
  });

  it('names the topics and partitions that exist instead of one that does not', async () => {
    await expect(cluster.read('order')).rejects.toMatchObject({
      code: 'UNKNOWN_TOPIC',
      message: 'topic "order" does not exist; the cluster has bills, orders, prices',
    });
    await expect(cluster.read('orders', { partition: 2 })).rejects.toThrow('it has 2 partitions');
  });
});

describe('waiting for records', () => {
  it('waits for a topic that does not exist yet', async () => {
    const records = cluster.waitForRecords('new', 2);
    const hw = await highwaterOn(cluster);
    await hw.ensure(['new']);
    for (const value of ['a', 'b']) await hw.producer().send({ topic: 'new', value });
    expect(await records).toMatchObject([{ value: 'a' }, { value: 'b' }]);
  });

  it('says what the topic has when it times out', async () => {
    await expect(
      cluster.waitForRecords('prices', 1, { ...atOnce, where: ({ value }) => value === '3' }),
    ).rejects.toMatchObject({
      code: 'DEADLINE_EXCEEDED',
      message:
        'timed out after 0 ms waiting for 1 matching record in topic "prices", but it has 2 records, of which 0 match: "1", "2"',
    });
  });
});

describe.each(clients)('a group of $name', (client) => {
  const generation = async () =>
    (await (await highwaterOn(cluster)).groups.describe('billing')).generation;

  it('has caught up only when it has committed every record', async () => {
    const commit = cluster.faults.hold({ request: 'OffsetCommit', times: Infinity });
    await (await client.producer(cluster)).send('orders', 'book');
    const consumer = await client.consumer(cluster);
    await expect.poll(() => consumer.seen).toEqual(['book']);
    await expect(cluster.waitForGroup('billing', atOnce)).rejects.toThrow(
      /it has 1 member \("billing"\), and .*1 record left in orders\/\d with nothing committed \("book"\)/,
    );
    commit.release();
    await cluster.waitForGroup('billing');
  });

  it('that starts at the end misses nothing that is sent once it has caught up', async () => {
    const producer = await client.producer(cluster);
    await producer.send('orders', 'old');
    const lookup = cluster.faults.hold({ request: 'ListOffsets' });
    const consumer = await client.consumer(cluster, { from: 'latest' });
    await lookup.wait();
    await expect(cluster.waitForGroup('billing', atOnce)).rejects.toThrow('timed out');
    lookup.release();
    await cluster.waitForGroup('billing');
    await producer.send('orders', 'new');
    await cluster.waitForGroup('billing');
    expect(consumer.seen).toEqual(['new']);
  });

  it('is not mistaken for another group that has the same client ID', async () => {
    await (await client.producer(cluster)).send('orders', 'old');
    await client.consumer(cluster, { group: 'audit', from: 'latest' });
    await cluster.waitForGroup('audit');

    const fetch = cluster.faults.hold({ request: 'Fetch', times: Infinity });
    await client.consumer(cluster, { from: 'earliest' });
    await fetch.wait();
    await cluster.waitForGroup('audit');
    await expect(cluster.waitForGroup('billing', atOnce)).rejects.toThrow('timed out');
    fetch.release();
    await cluster.waitForGroup('billing');

    await client.consumer(cluster, { group: 'mail', from: 'latest' });
    await cluster.waitForGroup('mail');
  });

  it('rebalances on request, and keeps its members', async () => {
    await Promise.all(['one', 'two'].map((clientId) => client.consumer(cluster, { clientId })));
    await cluster.waitForGroup('billing', { members: 2 });
    const before = await generation();
    await cluster.rebalance('billing');
    expect(await generation()).toBeGreaterThan(before);
    await cluster.waitForGroup('billing', { members: 2 });
  });

  it('goes on after a member is expelled and its coordinator has moved', async () => {
    const consumer = await client.consumer(cluster);
    await cluster.waitForGroup('billing');
    const before = await generation();
    await expect(cluster.expelMember('billing', 'nobody', atOnce)).rejects.toThrow(
      'it has 1 member ("billing")',
    );
    await cluster.expelMember('billing', 'billing');
    await cluster.waitForGroup('billing', { members: 1 });
    expect(await generation()).toBeGreaterThan(before);

    const coordinator = await cluster.coordinatorOf('billing');
    const moved = await cluster.moveCoordinator('billing');
    expect(moved).not.toBe(coordinator);
    await (await client.producer(cluster)).send('orders', 'book');
    await cluster.waitForGroup('billing');
    expect([consumer.seen[0], await cluster.coordinatorOf('billing')]).toEqual(['book', moved]);
  });

  it('that is still running reads the records of every test, although the cluster is reset between them', async () => {
    const [producer, consumer] = [
      await client.producer(cluster),
      await client.consumer(cluster, { from: 'latest' }),
    ];
    await cluster.waitForGroup('billing');
    for (const item of ['book', 'lamp', 'chair']) {
      await producer.send('orders', item);
      await producer.send('bills', item);
      await cluster.waitForGroup('billing');
      expect([await valuesOf(cluster, 'orders'), await valuesOf(cluster, 'bills')]).toEqual([
        [item],
        [item],
      ]);
      await cluster.reset();
    }
    expect(consumer.seen).toEqual(['book', 'lamp', 'chair']);
  });
});

describe('moving a leader', () => {
  it('makes the new leader the preferred one, so that it does not move back', async () => {
    const before = await cluster.leaderOf('orders', 1);
    const leader = await cluster.moveLeader('orders', 1);
    const { partitions } = await (await highwaterOn(cluster)).admin.describeTopic('orders');
    expect(leader).not.toBe(before);
    expect([partitions[1]?.leader, partitions[1]?.replicas[0]]).toEqual([leader, leader]);
    expect(await cluster.moveLeader('orders', 1, { to: before })).toBe(before);
  });

  it('moves the coordinator of a transactional ID', async () => {
    const key = { transactionalId: 'shop' };
    const before = await cluster.coordinatorOf(key);
    expect(await cluster.moveCoordinator(key)).not.toBe(before);
  });

  it('is refused if no other node has a replica', async () => {
    await (await highwaterOn(cluster)).admin.createTopic({ name: 'single', assignment: [[2]] });
    await expect(cluster.moveLeader('single')).rejects.toThrow(
      'single/0 has replicas only on node 2',
    );
  });
});

describe('a reset', () => {
  it('removes what a test has added, and restores what it has changed', async () => {
    const hw = await highwaterOn(cluster);
    await hw.ensure(['extra']);
    await hw.admin.deleteTopic('orders');
    await hw.admin.alterTopic('prices', { 'retention.ms': 5 });
    await hw.admin.alterTopicDefaults({ 'num.partitions': 7 });
    await hw.admin.createQueue({ name: 'mail', topics: ['extra'] });
    await hw.admin.users.set('ann', { password: 'secret' });
    await hw.admin.acls.grant({ principal: 'User:ann', topic: 'extra', operations: ['read'] });
    await hw.admin.quotas.set('User:ann', { connections: 1 });
    await hw.groups.alter('billing', { 'consumer.session.timeout.ms': 9_000 });
    await hw.groups.reset('billing', { topic: 'prices', to: 'latest' });
    const transaction = await (
      await connected(kafkaOn(cluster).producer({ transactionalId: 'open' }))
    ).transaction();
    await transaction.send({ topic: 'prices', messages: [{ value: '3' }] });
    const fault = cluster.faults.disconnect({ request: 'Metadata', times: Infinity });

    await cluster.reset();

    const { admin, groups, transactions } = await highwaterOn(cluster);
    expect(fault.fired).toBe(false);
    expect(
      (await admin.listTopics()).map(({ name }) => name).filter((name) => !name.startsWith('__')),
    ).toEqual(['bills', 'orders', 'prices']);
    expect(await cluster.read('prices')).toMatchObject([
      { offset: 0, value: '1' },
      { offset: 1, value: '2' },
    ]);
    expect(await admin.describeTopic('prices')).toMatchObject({
      partitions: [{}],
      config: { 'retention.ms': 604_800_000 },
    });
    const lists = [
      admin.listQueues(),
      admin.users.list(),
      admin.acls.list(),
      admin.quotas.list(),
      groups.list(),
      transactions.list({ unfinished: true }),
    ];
    expect(await Promise.all(lists)).toEqual(lists.map(() => []));
    expect((await groups.config('billing')).every(({ isDefault }) => isDefault)).toBe(true);
  });

  it('ends only when a distant client knows the new topics', async () => {
    await using own = await startCluster({ nodes: 1, topics: ['bills'], network: 'remote-client' });
    await using hw = await connect({ brokers: own.brokers, logger: false });
    const producer = hw.producer();
    await producer.send({ topic: 'bills', value: 'old' });
    await own.reset();
    await producer.send({ topic: 'bills', value: 'new' });
    expect(await valuesOf(own, 'bills')).toEqual(['new']);
  });

  it('lets a running schedule go on', { tags: 'slow' }, async () => {
    await using own = await startCluster({ nodes: 1, topics: ['bills'] });
    await using hw = await connect({ brokers: own.brokers, logger: false });
    await hw.schedule('monthly', { cron: '* * * * * *', topic: 'bills', value: 'bill' });
    await own.waitForRecords('bills');
    await own.reset();
    expect(await own.waitForRecords('bills')).not.toEqual([]);
  });

  it('brings back nodes that are down, paused, cut off or wiped', { tags: 'slow' }, async () => {
    await cluster.cutPower(1);
    cluster.pause(2);
    cluster.isolate(3);
    await cluster.reset();
    await cluster.wipe(2);
    await cluster.reset();
    const { partitions } = await (await highwaterOn(cluster)).admin.describeTopic('prices');
    expect([partitions[0]?.isr.toSorted(), await valuesOf(cluster, 'prices')]).toEqual([
      [1, 2, 3],
      ['1', '2'],
    ]);
  });
});
