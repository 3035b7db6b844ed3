import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { Session } from '../../../client/session.ts';
import { nodeId, partitionNumber } from '../../../proto/model/ids.ts';
import { emptyBatch } from '../../../proto/records/empty-batch.ts';
import { FakeCluster } from '../support/fake-cluster.ts';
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

describe("a reader's truncation detection", () => {
  beforeEach(() => {
    cluster = new FakeCluster();
  });

  it('reports POSITION_LOST once, with the divergence offset', async () => {
    const hw = await withRecords(cluster, 30);
    const { texts, failed } = collect(hw, { topic: 'orders' });
    await cluster.time.advance(50);
    expect(texts).toEqual(numbers(0, 30));
    const topic = cluster.topics.get('orders');
    cluster.network.disconnect('client', 'b1');
    topic?.partitions[0]?.elect(nodeId(2), 1);
    cluster.changed();
    const error = await cluster.run(rejection(failed), 10_000);
    expect(error).toMatchObject({ code: 'POSITION_LOST' });
    expect(error.details).toMatchObject({ divergedAt: '20', topic: 'orders', partition: '0' });
    const again = await cluster.run(readAll(hw, { topic: 'orders', follow: false }), 10_000);
    expect(again.map((record) => record.text())).toEqual(numbers(0, 20));
  });

  it('reports a truncation below the starting offset even if nothing was read', async () => {
    const hw = await withRecords(cluster, 30);
    const { failed } = collect(hw, { topic: 'orders', session: new Session(), from: 'latest' });
    await cluster.time.advance(50);
    const [partition] = cluster.topics.get('orders')?.partitions ?? [];
    partition?.elect(nodeId(2), 1);
    partition?.append(
      emptyBatch({ baseOffset: 0, lastOffset: 19, leaderEpoch: 2, maxTimestamp: 0 }),
    );
    cluster.changed();
    const error = await cluster.run(rejection(failed), 10_000);
    expect(error).toMatchObject({ code: 'POSITION_LOST', details: { divergedAt: '20' } });
  });

  it('fails instead of waiting when the log is truncated below the requested end offset', async () => {
    const hw = await withRecords(cluster, 30);
    const options = { topic: 'orders', session: new Session(), maxPrefetchBytes: 1 };
    const reader = hw.reader({ ...options, follow: false });
    const records = reader[Symbol.asyncIterator]();
    await cluster.run(records.next());
    const topic = cluster.topics.get('orders');
    if (topic !== undefined) cluster.elect(topic, 0, 2, 1);
    const rest = (async () => {
      while ((await records.next()).done !== true);
    })();
    expect(await cluster.run(rejection(rest), 10_000)).toMatchObject({ code: 'POSITION_LOST' });
  });

  it('keeps the read-your-writes position when only later records were truncated', async () => {
    const hw = await withRecords(cluster, 30);
    const topic = cluster.topics.get('orders');
    if (topic === undefined) throw new Error('the topic is missing');
    cluster.elect(topic, 0, 2);
    await writeRecords({ cluster, hw: await cluster.connect() }, 30, 40);
    const reader = hw.reader({ topic: 'orders', follow: false, maxPrefetchBytes: 1 });
    const records = reader[Symbol.asyncIterator]();
    await cluster.run(records.next());
    cluster.elect(topic, 0, 3, 1);
    const rest = (async () => {
      while ((await records.next()).done !== true);
    })();
    expect(await cluster.run(rejection(rest), 10_000)).toMatchObject({ code: 'POSITION_LOST' });
    // The session's own writes survived, so its position is kept.
    expect(hw.session().positionOf(topic.topicId, partitionNumber(0))?.offset).toBe(30);
  });

  it('reports that writes of the same client were lost even if the log has grown past them', async () => {
    const hw = await withRecords(cluster, 30);
    const topic = cluster.topics.get('orders');
    if (topic === undefined) throw new Error('the topic is missing');
    cluster.elect(topic, 0, 2, 1);
    topic.partitions[0]?.append(
      emptyBatch({ baseOffset: 0, lastOffset: 39, leaderEpoch: 2, maxTimestamp: 0 }),
    );
    cluster.changed();
    const reading = readAll(hw, { topic: 'orders', follow: false });
    expect(await cluster.run(rejection(reading), 10_000)).toMatchObject({ code: 'POSITION_LOST' });
  });
});

describe('a read-your-writes session after log truncation', () => {
  /** Truncates the last 10 of 30 buffered records after the reader has delivered the first. */
  async function truncateUnderSlowReader() {
    cluster = new FakeCluster();
    const hw = await withRecords(cluster, 30);
    const topic = cluster.topics.get('orders');
    if (topic === undefined) throw new Error('the topic is missing');
    const records = hw.reader({ topic: 'orders' })[Symbol.asyncIterator]();
    await cluster.run(nextRecord(records));
    await cluster.time.advance(50);
    cluster.elect(topic, 0, 2, 1);
    await cluster.time.advance(50);
    const drain = async (): Promise<void> => {
      while ((await records.next()).done !== true);
    };
    return { hw, topic, records, readUntilError: () => cluster.run(rejection(drain())) };
  }

  it('reports the loss once, even if lost records were still buffered', async () => {
    const { hw, readUntilError } = await truncateUnderSlowReader();
    expect(await readUntilError()).toMatchObject({ code: 'POSITION_LOST' });
    expect(await cluster.run(readAll(hw, { topic: 'orders', follow: false }))).toHaveLength(20);
  });

  it('reports the loss to the next reader if the first loop exited early', async () => {
    const { hw, records } = await truncateUnderSlowReader();
    await records.return?.();
    const reading = readAll(hw, { topic: 'orders', follow: false });
    expect(await cluster.run(rejection(reading))).toMatchObject({ code: 'POSITION_LOST' });
  });

  it('keeps tracking writes made after the truncation', async () => {
    const { hw, topic, readUntilError } = await truncateUnderSlowReader();
    await writeRecords({ cluster, hw }, 20, 40);
    expect(await readUntilError()).toMatchObject({ code: 'POSITION_LOST' });
    expect(hw.session().positionOf(topic.topicId, partitionNumber(0))?.offset).toBe(40);
  });
});
