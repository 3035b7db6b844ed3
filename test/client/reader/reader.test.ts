import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import type { ReaderOptions } from '../../../client/reader/reader-options.ts';
import { Session } from '../../../client/session.ts';
import { nodeId } from '../../../proto/model/ids.ts';
import { offset } from '../../../proto/model/offset.ts';
import { FakeCluster } from '../support/fake-cluster.ts';
import { numbers, readAll, withRecords, writeRecords } from '../support/records.ts';
import { rejection } from '../support/rejection.ts';

let cluster: FakeCluster;
beforeEach(() => {
  cluster = new FakeCluster();
});
afterEach(() => cluster.close());

describe('a reader', () => {
  it('reads all partitions to what is the end, with keys, headers and offsets', async () => {
    const hw = await withRecords(cluster, 90, 3);
    const records = await cluster.run(readAll(hw, { topic: 'orders', follow: false }));
    expect(records).toHaveLength(90);
    const one = records.find((record) => record.text() === '42');
    expect(one).toMatchObject({ topic: 'orders', partition: 1, offset: 12n, timestamp: 1_042 });
    expect(one?.key?.toString()).toBe('k42');
    expect(one?.header('n')?.toString()).toBe('42');
  });

  it('asks each leader once where a topic begins and ends, however many partitions it has', async () => {
    const hw = await withRecords(cluster, 600, 60);
    const records = await cluster.run(readAll(hw, { topic: 'orders', follow: false }));
    expect(records).toHaveLength(600);
    expect([...cluster.brokers.values()].map(({ offsetCalls }) => offsetCalls)).toEqual([1, 1, 1]);
  });

  it('begins and ends where it is told, also inside a batch', async () => {
    const hw = await withRecords(cluster, 50);
    const read = async (options: Partial<ReaderOptions>) =>
      (
        await cluster.run(readAll(hw, { topic: 'orders', partition: 0, to: 'latest', ...options }))
      ).map((record) => record.text());
    expect(await read({ from: { offset: 13n }, to: { offset: 27n } })).toEqual(numbers(13, 27));
    expect(await read({ from: { last: 4 } })).toEqual(numbers(46, 50));
    expect(await read({ from: { last: 400 } })).toEqual(numbers(0, 50));
    expect(await read({ from: 'latest' })).toEqual([]);
    expect(await read({ from: { timestamp: 1_030 } })).toEqual(numbers(30, 50));
    expect(await read({ from: { timestamp: 1_034 } })).toEqual(numbers(34, 50));
    expect(await read({ from: { timestamp: 99_999 } })).toEqual([]);
  });

  it('waits for no offset that is not written yet, unless it follows', async () => {
    const hw = await withRecords(cluster, 20, 2);
    const read = (to: bigint) =>
      readAll(hw, { topic: 'orders', follow: false, to: { offset: to } });
    expect(await cluster.run(read(4n))).toHaveLength(8);
    expect(await cluster.run(read(1_000n))).toHaveLength(20);
  });

  it('ends behind what its session wrote, unless it may read anything', async () => {
    const hw = await withRecords(cluster, 20);
    const [partition] = cluster.topics.get('orders')?.partitions ?? [];
    if (partition !== undefined) partition.watermark = offset(10);
    const options = { topic: 'orders', follow: false } as const;
    expect(await cluster.run(readAll(hw, options))).toHaveLength(20);
    expect(await cluster.run(readAll(hw, { ...options, level: 'any' }))).toHaveLength(10);
    expect(await cluster.run(readAll(hw, { ...options, session: new Session() }))).toHaveLength(10);
  });

  it('ends where nothing is left of what it should read', async () => {
    const hw = await withRecords(cluster, 20);
    const [partition] = cluster.topics.get('orders')?.partitions ?? [];
    if (partition !== undefined) partition.start = offset(20);
    const options = { topic: 'orders', follow: false, onOutOfRange: 'earliest' } as const;
    const records = readAll(hw, { ...options, from: { offset: 3n } });
    expect(await cluster.run(records, 10_000)).toEqual([]);
  });

  it('asks the leader for what a replica nearby does not keep any more', async () => {
    const hw = await withRecords(cluster, 20);
    const [partition] = cluster.topics.get('orders')?.partitions ?? [];
    partition?.starts.set(nodeId(2), offset(10));
    for (const onOutOfRange of ['fail', 'earliest'] as const) {
      const near = { readFrom: 'nearest', rack: 'rack-2', onOutOfRange } as const;
      const records = readAll(hw, { topic: 'orders', follow: false, ...near });
      expect(await cluster.run(records, 10_000)).toHaveLength(20);
    }
    // Where nobody else may be asked, what that replica has is all there is.
    const there = { readFrom: 2, follow: false, onOutOfRange: 'earliest' } as const;
    const records = readAll(hw, { topic: 'orders', ...there });
    expect(await cluster.run(records, 10_000)).toHaveLength(10);
  });

  it('says what is wrong with its start', async () => {
    const hw = await withRecords(cluster, 10);
    const wrong: readonly Partial<ReaderOptions>[] = [
      { from: { offset: 11n } },
      { partition: 9 },
      { topic: 'nothing' },
      { from: { offset: -1n } },
    ];
    const codes = [];
    for (const options of wrong) {
      const read = readAll(hw, { topic: 'orders', ...options });
      codes.push((await cluster.run(rejection(read))).code);
    }
    expect(codes).toEqual([
      'OFFSET_OUT_OF_RANGE',
      'UNKNOWN_PARTITION',
      'UNKNOWN_TOPIC',
      'INVALID_REQUEST',
    ]);
  });

  it('does not go on in a topic that was made again at a place that was found in the one before', async () => {
    const hw = await withRecords(cluster, 10);
    const before = cluster.topics.get('orders');
    if (before !== undefined) cluster.elect(before, 0, 2);
    await writeRecords({ cluster, hw }, 10, 20);
    const last = (await cluster.run(readAll(hw, { topic: 'orders', follow: false }))).at(-1);
    cluster.topics.delete('orders');
    cluster.createTopic('orders');
    await cluster.time.advance(10);
    await writeRecords({ cluster, hw }, 0, 30);
    const from = { offset: (last?.offset ?? 0n) + 1n, leaderEpoch: last?.leaderEpoch ?? 0 };
    const error = await cluster.run(
      rejection(readAll(hw, { topic: 'orders', from, follow: false })),
    );
    expect(error).toMatchObject({ code: 'POSITION_LOST', facts: { divergedAt: '0' } });
  });

  it('follows, and says when it has caught up', async () => {
    const hw = await withRecords(cluster, 10);
    const reader = hw.reader({ topic: 'orders' });
    const texts: string[] = [];
    void (async () => {
      for await (const record of reader) texts.push(record.text());
    })();
    await cluster.run(reader.caughtUp());
    expect(texts).toEqual(numbers(0, 10));
    expect(reader.isCaughtUp).toBe(true);
    await writeRecords({ cluster, hw }, 10, 20);
    await cluster.time.advance(10);
    expect(texts).toEqual(numbers(0, 20));
  });

  it('gives batches, whose records are those that were asked for', async () => {
    const hw = await withRecords(cluster, 30);
    const batches: string[][] = [];
    await cluster.run(
      (async () => {
        const reader = hw.reader({ topic: 'orders', from: { offset: 15n }, follow: false });
        for await (const batch of reader.batches())
          batches.push([...batch].map((record) => record.text()));
      })(),
    );
    expect(batches).toEqual([numbers(15, 20), numbers(20, 30)]);
  });

  it('that stops reading holds no more than its bound', async () => {
    cluster.createTopic('orders', 1);
    const hw = await cluster.connect();
    const producer = hw.producer();
    const batchBytes = 10_000;
    for (let n = 0; n < 100; n++) {
      await cluster.run(producer.send({ topic: 'orders', value: Buffer.alloc(batchBytes) }));
    }
    const prefetchBytesMax = 100_000;
    const reader = hw.reader({ topic: 'orders', prefetchBytesMax });
    const iterator = reader[Symbol.asyncIterator]();
    await cluster.run(iterator.next());
    await cluster.time.advance(5_000);
    expect(reader.bufferedBytes).toBeGreaterThan(prefetchBytesMax / 4);
    expect(reader.bufferedBytes).toBeLessThan(prefetchBytesMax + 2 * batchBytes);
    for (let n = 1; n < 100; n++) await cluster.run(iterator.next());
    await cluster.time.advance(100);
    expect(reader.bufferedBytes).toBeLessThan(2 * batchBytes);
  });

  it('gives a broker its share of the bound, though the others have answered first', async () => {
    cluster.createTopic('orders', 3);
    const hw = await cluster.connect();
    const producer = hw.producer();
    const record = { topic: 'orders', partition: 1, value: Buffer.alloc(1_000) };
    for (let n = 0; n < 40; n++) await cluster.run(producer.send(record));
    cluster.latencyMs = 10;
    cluster.hang(2);
    const prefetchBytesMax = 100_000;
    const reader = hw.reader({ topic: 'orders', prefetchBytesMax });
    const first = reader[Symbol.asyncIterator]().next();
    await cluster.time.advance(200);
    cluster.unhang(2);
    await cluster.run(first);
    // No further credit can have brought anything by then.
    await cluster.time.advance(cluster.latencyMs);
    expect(reader.bufferedBytes).toBeGreaterThan(prefetchBytesMax / 4);
  });
});
