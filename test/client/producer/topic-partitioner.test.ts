import { afterEach, describe, expect, it } from 'vitest';
import { nodeId } from '../../../proto/model/ids.ts';
import { FakeCluster } from '../support/fake-cluster.ts';

let cluster: FakeCluster;

afterEach(() => cluster.close());

describe('TopicPartitioner', () => {
  async function setUp() {
    cluster = new FakeCluster();
    const topic = cluster.createTopic('orders', 6);
    const producer = (await cluster.connect()).producer({ deliveryTimeoutMs: 3_000 });
    const leadOnly = async (...led: number[]): Promise<void> => {
      for (let at = 0; at < 6; at++) cluster.elect(topic, at, led.includes(at) ? 1 : undefined);
      await cluster.time.advance(100);
    };
    const partitionsWritten = async (): Promise<Set<number>> => {
      const seen = new Set<number>();
      for (let count = 0; count < 50; count++)
        seen.add((await cluster.run(producer.send({ topic: 'orders' }))).partition);
      return seen;
    };
    return { producer, leadOnly, partitionsWritten };
  }

  it('keeps records with the same key in one partition, in order', async () => {
    cluster = new FakeCluster();
    const topic = cluster.createTopic('orders', 6);
    const hw = await cluster.connect();
    const producer = hw.producer();
    const sends = Array.from({ length: 300 }, (_, n) =>
      producer.send({ topic: 'orders', key: `k${n % 3}`, value: `${n % 3}:${n}` }),
    );
    await cluster.run(Promise.all(sends));
    for (const key of ['0', '1', '2']) {
      const holders = topic.partitions.filter((item) =>
        item.values().some((value) => value.startsWith(`${key}:`)),
      );
      expect(holders).toHaveLength(1);
      const numbers = (holders[0]?.values() ?? [])
        .filter((value) => value.startsWith(`${key}:`))
        .map((value) => Number(value.slice(2)));
      expect(numbers).toEqual(numbers.toSorted((a, b) => a - b));
      expect(numbers).toHaveLength(100);
    }
  });

  it('spreads keyless records across partitions one batch at a time', async () => {
    cluster = new FakeCluster(1);
    const topic = cluster.createTopic('orders', 3);
    const hw = await cluster.connect();
    const producer = hw.producer();
    for (let round = 0; round < 30; round++) {
      const sends = Array.from({ length: 10 }, () => producer.send({ topic: 'orders' }));
      await cluster.run(Promise.all(sends));
    }
    for (const partition of topic.partitions) {
      expect(partition.batches.length).toBeGreaterThan(3);
      for (const { header } of partition.batches) expect(header.recordCount).toBe(10);
    }
  });

  it('sends keyless records only to partitions that currently have a leader', async () => {
    const { leadOnly, partitionsWritten } = await setUp();
    for (const led of [[5], [0, 2], [1], [0, 1, 2, 3, 4, 5]]) {
      await leadOnly(...led);
      expect(await partitionsWritten()).toEqual(new Set(led));
    }
  });

  it('holds keyless records while no partition has a leader', async () => {
    const { producer, leadOnly } = await setUp();
    await leadOnly();
    const sent = producer.send({ topic: 'orders' });
    await leadOnly(0, 1, 2, 3, 4, 5);
    expect(await cluster.run(sent)).toMatchObject({ offset: 0n });
  });
});

describe('sticky partitioning with unreachable leaders', () => {
  /** Brokers 1, 2 and 3 lead the partitions round-robin. */
  async function setUp(partitions: number) {
    cluster = new FakeCluster();
    cluster.createTopic('orders', partitions);
    const producer = (await cluster.connect()).producer({ deliveryTimeoutMs: 10_000 });
    /** Sends sequentially for 15 seconds. */
    const sendMany = async () => {
      const leaders = new Set<number>();
      let failed = 0;
      for (let count = 0; count < 60; count++) {
        await cluster.run(producer.send({ topic: 'orders' }), 11_000).then(
          ({ partition }) => leaders.add((partition % 3) + 1),
          () => failed++,
        );
        await cluster.time.advance(250);
      }
      return { leaders, failed };
    };
    await sendMany();
    return { producer, sendMany };
  }

  const faults = {
    'is silent': { begin: () => cluster.hang(2), end: () => cluster.unhang(2) },
    'has crashed': { begin: () => cluster.network.crash('b2', true), end: () => cluster.start(2) },
  };

  it.each([
    ['is silent', 2, [1]],
    ['is silent', 30, [1, 3]],
    ['has crashed', 2, [1]],
    ['has crashed', 30, [1, 3]],
  ] as const)(
    'avoids a leader that %s until it recovers (%i partitions)',
    async (fault, count, others) => {
      const { sendMany } = await setUp(count);
      faults[fault].begin();
      expect((await sendMany()).failed).toBeLessThanOrEqual(1);
      expect(await sendMany()).toEqual({ leaders: new Set(others), failed: 0 });
      faults[fault].end();
      expect(await sendMany()).toEqual({ leaders: new Set([...others, 2]), failed: 0 });
    },
  );

  it('spreads records across all partitions when no leader is reachable', async () => {
    const { producer } = await setUp(3);
    for (const id of [1, 2, 3]) cluster.network.crash(`b${id}`, true);
    await cluster.time.advance(100);
    const value = Buffer.alloc(600_000);
    const sends = Array.from({ length: 20 }, () => producer.send({ topic: 'orders', value }));
    await cluster.time.advance(100);
    for (const id of [1, 2, 3]) cluster.start(id);
    const receipts = await cluster.run(Promise.all(sends), 9_000);
    expect(new Set(receipts.map(({ partition }) => partition))).toEqual(new Set([0, 1, 2]));
  });

  it.each([
    ['before', true],
    ['after', false],
  ])(
    'avoids an unreachable leader in other topics first written %s the failure',
    async (_, isKnown) => {
      const { producer } = await setUp(3);
      const topics = Array.from({ length: 30 }, (_, at) => cluster.createTopic(`t${at}`, 3).name);
      const sendAll = () =>
        cluster.run(Promise.all(topics.map((topic) => producer.send({ topic }))));
      if (isKnown) await sendAll();
      faults['has crashed'].begin();
      await cluster.time.advance(1_000);
      expect(new Set((await sendAll()).map(({ partition }) => partition))).toEqual(new Set([0, 2]));
    },
  );

  it.each([
    ['leader', 0],
    ['all', 1],
  ] as const)(
    'sends at acks=%s to partition %i when the reachable partition 0 is below min ISR',
    async (acks, partition) => {
      cluster = new FakeCluster();
      for (const [at, state] of cluster.createTopic('orders', 2).partitions.entries())
        state.replicas = (at === 0 ? [1, 3] : [2, 1]).map(nodeId);
      cluster.fence(3);
      const producer = (await cluster.connect()).producer({ acks });
      await cluster.run(producer.send({ topic: 'orders' }));
      faults['has crashed'].begin();
      await cluster.time.advance(1_000);
      const sent = producer.send({ topic: 'orders' });
      await cluster.time.advance(1_000);
      faults['has crashed'].end();
      expect(await cluster.run(sent)).toMatchObject({ partition });
      const next = producer.send({ topic: 'orders' }, { acks: 'all' });
      expect(await cluster.run(next)).toMatchObject({ partition: 1 });
    },
  );
});
