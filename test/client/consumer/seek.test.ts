import { afterEach, describe, expect, it } from 'vitest';
import { ReadBatch, type ReadRecord } from '../../../client/records/read-record.ts';
import { offset } from '../../../proto/model/offset.ts';
import { FakeCluster } from '../support/fake-cluster.ts';
import { nextRecord, withRecords } from '../support/records.ts';

let cluster: FakeCluster;

const target = { topic: 'orders', partition: 0 };

afterEach(() => cluster.close());

describe('Consumer.seek', () => {
  async function clusterWith(records: number) {
    cluster = new FakeCluster(1);
    const [partition] = cluster.createTopic('orders').partitions;
    if (partition === undefined) throw new Error('no partition');
    const hw = await cluster.connect();
    const producer = hw.producer();
    for (let at = 0; at < records; at++)
      await cluster.run(producer.send({ topic: 'orders', value: String(at) }));
    return { hw, partition };
  }

  it('does not let a partition be released while a handler from before the seek is running', async () => {
    const { hw } = await clusterWith(3);
    const events: string[] = [];
    const consumer = hw.consumer({
      group: 'billing',
      topics: ['orders'],
      from: 'earliest',
      onEvent: ({ kind }) => events.push(kind),
    });
    const { promise: held, resolve: end } = Promise.withResolvers<void>();
    void consumer.run(() => held);
    await cluster.time.advance(1_000);
    consumer.seek({ ...target, offset: 2n });
    cluster.assignPartitions(0);
    await cluster.time.advance(1_000);
    expect(events).toEqual(['assigned']);
    end();
    await cluster.time.advance(1_000);
    expect(events).toEqual(['assigned', 'revoked']);
  });

  it('throws for a partition that is being revoked', async () => {
    const { hw, partition } = await clusterWith(3);
    const consumer = hw.consumer({ group: 'billing', topics: ['orders'], from: 'earliest' });
    const records = consumer[Symbol.asyncIterator]();
    await cluster.run(nextRecord(records));
    expect(consumer.assignment).toEqual([target]);
    cluster.assignPartitions(0);
    await cluster.time.advance(1_000);
    expect(consumer.assignment).toEqual([]);
    expect(() => consumer.seek({ ...target, offset: 0n })).toThrow(
      expect.objectContaining({ code: 'STALE_GENERATION' }),
    );
    await cluster.time.advance(1_000);
    expect(partition.watchers.size).toBe(0);
  });

  it('takes precedence over an offset reset in flight', async () => {
    const { hw, partition } = await clusterWith(20);
    const options = { group: 'billing', topics: ['orders'], from: 'earliest' } as const;
    const consumer = hw.consumer({ ...options, onOutOfRange: 'earliest' });
    const records = consumer[Symbol.asyncIterator]();
    expect((await cluster.run(nextRecord(records))).text()).toBe('0');
    cluster.latencyMs = 50;
    partition.start = offset(10);
    consumer.seek({ ...target, offset: 3n });
    const next = nextRecord(records);
    await cluster.time.advance(130);
    // The fetch has failed by now, and the offset reset is in flight.
    consumer.pause([target]);
    consumer.seek({ ...target, offset: 15n });
    await cluster.time.advance(1_000);
    consumer.resume([target]);
    expect((await cluster.run(next)).text()).toBe('15');
  });

  it('applies to a recreated topic while a record of the old one is being handled', async () => {
    const { hw } = await clusterWith(1);
    const consumer = hw.consumer({ group: 'billing', topics: ['orders'], from: 'earliest' });
    const handled: string[] = [];
    const { promise: held, resolve: end } = Promise.withResolvers<void>();
    const handler = (record: ReadRecord): Promise<void> | undefined => {
      handled.push(record.text());
      return record.text() === '0' ? held : undefined;
    };
    void consumer.run(handler, { concurrency: { byKey: 2 } });
    await cluster.time.advance(1_000);
    cluster.topics.clear();
    cluster.createTopic('orders');
    cluster.assignPartitions(1);
    await cluster.time.advance(1_000);
    consumer.pause([target]);
    for (const value of ['passed over', 'new'])
      await cluster.run(hw.producer().send({ topic: 'orders', value }));
    await cluster.time.advance(1_000);
    expect(handled).toEqual(['0']);
    consumer.seek({ ...target, offset: 1n });
    consumer.resume([target]);
    await cluster.time.advance(1_000);
    expect(handled).toEqual(['0', 'new']);
    end();
  });

  it('to an earlier offset stops a running handler from committing the records to be replayed', async () => {
    const { hw } = await clusterWith(6);
    const consumer = hw.consumer({ group: 'billing', topics: ['orders'], from: 'earliest' });
    const ends: (() => void)[] = [];
    const handled: string[] = [];
    void consumer.run(async (record) => {
      if (handled.length >= 4) await new Promise<void>((resolve) => ends.push(resolve));
      await consumer.commit(record);
      handled.push(record.text());
    });
    await cluster.time.advance(1_000);
    consumer.seek({ ...target, offset: 1n });
    for (const index of [0, 1]) {
      await cluster.time.advance(1_000);
      ends[index]?.();
    }
    await cluster.time.advance(1_000);
    expect(handled).toEqual(['0', '1', '2', '3', '4', '1']);
    expect(cluster.commits).toEqual([1, 2, 3, 4, 2]);
  });

  it.each(['record', 'batch', 'record of a batch'])(
    'to an earlier offset prevents committing a %s delivered before the seek',
    async (kind) => {
      const { hw } = await clusterWith(6);
      const consumer = hw.consumer({ group: 'billing', topics: ['orders'], from: 'earliest' });
      const loop = kind === 'record' ? consumer : consumer.batches();
      const items: AsyncIterator<ReadRecord | ReadBatch, unknown> = loop[Symbol.asyncIterator]();
      const lastOf = async (count: number): Promise<ReadRecord | ReadBatch> => {
        for (let taken = 1; taken < count; taken++) await cluster.run(items.next());
        const last = await cluster.run(items.next());
        if (last.done === true) throw new Error('the loop ended early');
        const { value } = last;
        const [record] = kind === 'record of a batch' && value instanceof ReadBatch ? value : [];
        return record ?? value;
      };
      const old = await lastOf(4);
      consumer.seek({ ...target, offset: 1n });
      const replayed = await lastOf(1);
      await lastOf(3);
      await expect(cluster.run(consumer.commit(old))).rejects.toMatchObject({
        code: 'STALE_GENERATION',
      });
      await cluster.run(consumer.commit(replayed));
      expect(cluster.commits).toEqual([2]);
    },
  );

  it('to a later offset from inside a handler still lets that handler commit', async () => {
    const { hw } = await clusterWith(6);
    const consumer = hw.consumer({ group: 'billing', topics: ['orders'], from: 'earliest' });
    const run = consumer.run(async (record) => {
      if (record.offset === 0n) consumer.seek({ ...target, offset: 4n });
      await consumer.commit(record);
    });
    await Promise.race([run, cluster.time.advance(1_000)]);
    expect(cluster.commits).toEqual([5, 6]);
  });

  it('applies the last of several seeks per partition in one tick', async () => {
    cluster = new FakeCluster(1);
    const hw = await withRecords(cluster, 20, 2);
    const consumer = hw.consumer({ group: 'billing', topics: ['orders'] });
    const texts: string[] = [];
    void consumer.run((record) => void texts.push(record.text()));
    await cluster.time.advance(100);
    consumer.seek({ topic: 'orders', partition: 0, offset: 9n });
    consumer.seek({ topic: 'orders', partition: 1, offset: 2n });
    consumer.seek({ topic: 'orders', partition: 1, offset: 9n });
    await cluster.time.advance(100);
    expect(texts).toEqual(['9', '19']);
  });
});

describe('offset commits before and after a seek', () => {
  const lastCommitted = () => cluster.commits.at(-1);

  async function consumerOfTenRecords() {
    cluster = new FakeCluster(1);
    cluster.createTopic('orders');
    const hw = await cluster.connect();
    await cluster.run(hw.producer().sendBatch(Array.from({ length: 10 }, () => target)));
    const consumer = hw.consumer({ group: 'billing', topics: ['orders'], from: 'earliest' });
    await cluster.time.advance(1_000);
    return consumer;
  }

  /** A member that has taken `count` records of one partition. */
  async function memberAt(count: number) {
    cluster = new FakeCluster();
    cluster.createTopic('orders');
    const hw = await cluster.connect();
    const producer = hw.producer();
    for (let at = 0; at < 10; at++)
      await cluster.run(producer.send({ topic: 'orders', value: String(at) }));
    const consumer = hw.consumer({ group: 'billing', topics: ['orders'], from: 'earliest' });
    const iterator = consumer[Symbol.asyncIterator]();
    const take = async (): Promise<ReadRecord> => {
      const step = await cluster.run(iterator.next());
      if (step.done === true) throw new Error('the loop ended');
      return step.value;
    };
    const taken: ReadRecord[] = [];
    while (taken.length < count) taken.push(await take());
    return { consumer, take, taken };
  }

  function last(records: readonly ReadRecord[]): ReadRecord {
    const record = records.at(-1);
    if (record === undefined) throw new Error('no record');
    return record;
  }

  it.each([
    ['to the current record keeps earlier progress', 3n, 3],
    ['beyond the log commits earlier progress, but not the target', 1_000n, 3],
    ['backwards commits nothing that will be replayed', 1n, undefined],
  ])('closing after a seek %s', async (_, to, committed) => {
    const consumer = await consumerOfTenRecords();
    void consumer.run(({ offset }) => {
      if (offset < 3n) return;
      consumer.pause();
      consumer.seek({ ...target, offset: to });
    });
    await cluster.time.advance(10);
    await cluster.run(consumer.close());
    expect(lastCommitted()).toBe(committed);
  });

  it('an in-flight commit does not suppress a lower one after the seek', async () => {
    const { consumer, take, taken } = await memberAt(6);
    cluster.acceptsCommits = false;
    const before = consumer.commit(last(taken));
    await cluster.time.advance(100);
    consumer.seek({ topic: 'orders', partition: 0, offset: 2n });
    cluster.acceptsCommits = true;
    await cluster.run(before);
    const again = await take();
    expect(again.text()).toBe('2');
    await cluster.run(consumer.commit(again));
    expect(cluster.commits).toEqual([6, 3]);
  });

  it('an unsent commit is not merged with one after the seek', async () => {
    const { consumer, take, taken } = await memberAt(6);
    cluster.acceptsCommits = false;
    const [first] = taken;
    const commits = [consumer.commit(first)];
    await cluster.time.advance(100);
    commits.push(consumer.commit(last(taken)));
    consumer.seek({ topic: 'orders', partition: 0, offset: 2n });
    const again = await take();
    commits.push(consumer.commit(again));
    cluster.acceptsCommits = true;
    await cluster.run(Promise.all(commits));
    expect(cluster.commits).toEqual([1, 6, 3]);
  });

  it('without a seek, a lower commit does not undo one in flight', async () => {
    const { consumer, taken } = await memberAt(6);
    cluster.acceptsCommits = false;
    const commits = [consumer.commit(last(taken))];
    await cluster.time.advance(100);
    commits.push(consumer.commit(taken[2]));
    cluster.acceptsCommits = true;
    await cluster.run(Promise.all(commits));
    expect(cluster.commits).toEqual([6]);
  });
});
