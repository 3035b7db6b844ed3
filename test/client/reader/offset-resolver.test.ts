import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import type { Client } from '../../../client/client.ts';
import type { ReaderOptions } from '../../../client/reader/reader-options.ts';
import { Session } from '../../../client/session.ts';
import { nodeId } from '../../../proto/model/ids.ts';
import { offset } from '../../../proto/model/offset.ts';
import { readBatchHeader } from '../../../proto/records/batch-header.ts';
import { emptyBatch } from '../../../proto/records/empty-batch.ts';
import { FakeCluster, type FakeTopic } from '../support/fake-cluster.ts';
import {
  collect,
  nextRecord,
  numbers,
  readAll,
  withRecords,
  writeRecords,
} from '../support/records.ts';
import { rejection } from '../support/rejection.ts';

let cluster: FakeCluster;

afterEach(() => cluster.close());

describe('the offset range of a reader', () => {
  beforeEach(() => {
    cluster = new FakeCluster();
  });

  it('is resolved with one ListOffsets request per leader', async () => {
    const hw = await withRecords(cluster, 600, 60);
    const records = await cluster.run(readAll(hw, { topic: 'orders', follow: false }));
    expect(records).toHaveLength(600);
    expect([...cluster.brokers.values()].map(({ offsetCalls }) => offsetCalls)).toEqual([1, 1, 1]);
  });

  it('can start and end in the middle of a batch', async () => {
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

  it('is capped at the log end when follow is false', async () => {
    const hw = await withRecords(cluster, 20, 2);
    const read = (to: bigint) =>
      readAll(hw, { topic: 'orders', follow: false, to: { offset: to } });
    expect(await cluster.run(read(4n))).toHaveLength(8);
    expect(await cluster.run(read(1_000n))).toHaveLength(20);
  });

  it('includes writes of the same client above the high watermark, unless the read level is "any"', async () => {
    const hw = await withRecords(cluster, 20);
    const [partition] = cluster.topics.get('orders')?.partitions ?? [];
    if (partition !== undefined) partition.watermark = offset(10);
    const options = { topic: 'orders', follow: false } as const;
    expect(await cluster.run(readAll(hw, options))).toHaveLength(20);
    expect(await cluster.run(readAll(hw, { ...options, level: 'any' }))).toHaveLength(10);
    expect(await cluster.run(readAll(hw, { ...options, session: new Session() }))).toHaveLength(10);
  });

  it('is empty if retention has deleted all of it', async () => {
    const hw = await withRecords(cluster, 20);
    const [partition] = cluster.topics.get('orders')?.partitions ?? [];
    if (partition !== undefined) partition.start = offset(20);
    const options = { topic: 'orders', follow: false, onOutOfRange: 'earliest' } as const;
    const records = readAll(hw, { ...options, from: { offset: 3n } });
    expect(await cluster.run(records, 10_000)).toEqual([]);
  });

  it('fails with a specific error for an invalid offset, partition or topic', async () => {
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

  it('fails with POSITION_LOST for a position from before the topic was recreated', async () => {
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
    expect(error).toMatchObject({ code: 'POSITION_LOST', details: { divergedAt: '0' } });
  });
});

describe('a reader starting with an unavailable partition', () => {
  let topic: FakeTopic;
  let hw: Client;

  /** Partition 0 has the records 0 to 9, partition 1 those from 10 to 19. */
  beforeEach(async () => {
    cluster = new FakeCluster();
    topic = cluster.createTopic('orders', 2);
    hw = await cluster.connect();
    await writeRecords({ cluster, hw }, 0, 20, 2);
  });

  async function elect(leader: number | undefined, thenMs: number): Promise<void> {
    cluster.elect(topic, 1, leader);
    await cluster.time.advance(thenMs);
  }

  it.each([
    ['earliest', 0],
    [{ timestamp: 1_005 }, 5],
  ] as const)(
    'reads the available partitions from %o while the leaderless one waits for an election',
    async (from, first) => {
      await elect(undefined, 10);
      const { texts } = collect(hw, { topic: 'orders', from });
      await cluster.time.advance(2_000);
      expect(texts).toEqual(numbers(first, 10));
      await cluster.time.advance(40_000);
      await elect(3, 2_000);
      expect(texts).toEqual(numbers(first, 20));
    },
  );

  it('reads the other partitions while one leader hangs', async () => {
    cluster.hang(2);
    const { texts } = collect(hw, { topic: 'orders' });
    await cluster.time.advance(2_000);
    expect(texts).toEqual(numbers(0, 10));
    cluster.unhang(2);
  });

  it('from latest, is not caught up until that partition has a leader', async () => {
    await elect(undefined, 10);
    const reader = hw.reader({ topic: 'orders', from: 'latest' });
    const first = nextRecord(reader);
    await cluster.time.advance(5_000);
    expect(reader.isCaughtUp).toBe(false);
    cluster.elect(topic, 1, 3);
    await cluster.run(reader.caughtUp(), 2_000);
    await writeRecords({ cluster, hw }, 30, 31, 2);
    expect((await cluster.run(first, 1_000)).text()).toBe('30');
  });

  it('does not finish a read with an end offset until that partition has been read', async () => {
    await elect(undefined, 10);
    const { texts, failed } = collect(hw, { topic: 'orders', follow: false });
    await cluster.time.advance(5_000);
    expect(texts).toEqual(numbers(0, 10));
    cluster.elect(topic, 1, 3);
    await cluster.run(failed, 2_000);
    expect(texts).toEqual(numbers(0, 20));
  });

  it('fails a read with an end offset only after delivering the other partitions', async () => {
    await elect(undefined, 10);
    const { texts, failed } = collect(hw, { topic: 'orders', follow: false });
    expect(await cluster.run(rejection(failed), 40_000)).toMatchObject({
      code: 'LEADER_NOT_AVAILABLE',
      details: { topic: 'orders', partition: '1' },
    });
    expect(texts).toEqual(numbers(0, 10));
  });

  it('briefly waits for a slow leader before delivering anything', async () => {
    cluster.hang(2);
    const { texts } = collect(hw, { topic: 'orders', follow: false });
    await cluster.time.advance(500);
    expect(texts).toEqual([]);
    cluster.unhang(2);
    await cluster.time.advance(100);
    expect(texts.toSorted()).toEqual(numbers(0, 20).toSorted());
  });
});

describe('a reader starting at a timestamp', () => {
  /** Creates a topic with one record per timestamp. */
  async function withTimes(...times: readonly number[]) {
    cluster = new FakeCluster();
    const topic = cluster.createTopic('orders');
    const [partition] = topic.partitions;
    const hw = await cluster.connect();
    const producer = hw.producer();
    const write = (timestamp: number, to = 0) =>
      cluster.run(
        producer.send({ topic: 'orders', partition: to, value: String(timestamp), timestamp }),
      );
    for (const time of times) await write(time);
    const readSince = (timestamp: number): string[] => {
      const texts: string[] = [];
      void (async () => {
        for await (const record of hw.reader({ topic: 'orders', from: { timestamp } }))
          texts.push(record.text());
      })();
      return texts;
    };
    return { topic, partition, write, readSince };
  }

  it('does not skip records written during the offset lookup', async () => {
    const { write, readSince } = await withTimes(100);
    const texts = readSince(200);
    await cluster.time.runUntil(() => cluster.brokers.get(nodeId(1))?.offsetCalls === 1, 1_000);
    await write(300);
    await cluster.time.advance(1_000);
    expect(texts).toEqual(['300']);
  });

  it('skips older records even if compaction removed the matching one', async () => {
    const { partition, readSince } = await withTimes(100, 50, 200, 60);
    const bytes = emptyBatch({ baseOffset: 0, lastOffset: 0, leaderEpoch: 1, maxTimestamp: 100 });
    const header = readBatchHeader(bytes, 0);
    if (header.kind === 'batch') partition?.batches.splice(0, 1, { bytes, header });
    const texts = readSince(90);
    await cluster.time.advance(1_000);
    expect(texts).toEqual(['200', '60']);
  });

  it('skips new records until one reaches the timestamp', async () => {
    const { write, readSince } = await withTimes(100);
    const texts = readSince(200);
    await cluster.time.advance(1_000);
    for (const time of [150, 200, 160]) await write(time);
    await cluster.time.advance(1_000);
    expect(texts).toEqual(['200', '160']);
  });

  it('applies the timestamp to a partition that is added later', async () => {
    const { topic, write, readSince } = await withTimes();
    const texts = readSince(200);
    await cluster.time.advance(1_000);
    cluster.grow(topic, 2);
    await cluster.time.advance(1_000);
    for (const time of [150, 200]) await write(time, 1);
    await cluster.time.advance(1_000);
    expect(texts).toEqual(['200']);
  });
});
