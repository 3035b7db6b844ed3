/** A broker that the metadata names does not serve the partition, or sends what is not whole. */
import { expect, it } from 'vitest';
import { HighwaterError } from '../../../proto/model/errors.ts';
import { offset } from '../../../proto/model/offset.ts';
import { ordersCluster } from '../support/orders-cluster.ts';
import { collect, numbers, readAll, writeRecords } from '../support/records.ts';
import { rejection } from '../support/rejection.ts';

/** A reader that has read ten records from broker 1, and follows. */
async function following() {
  const { cluster, topic, hw } = await ordersCluster();
  await writeRecords({ cluster, hw }, 0, 10);
  const reading = collect(hw, { topic: 'orders' });
  await cluster.time.advance(50);
  return { cluster, topic, hw, ...reading };
}

it('a broker that has not heard of the topic gets its time, however long it was away before', async () => {
  const { cluster, hw, texts } = await following();
  cluster.network.crash('b1', true);
  await cluster.time.advance(20_000);
  cluster.start(1);
  cluster.broker(1).partitionError = 'UNKNOWN_TOPIC';
  await cluster.time.advance(3_000);
  cluster.broker(1).partitionError = undefined;
  await writeRecords({ cluster, hw }, 10, 20);
  await cluster.time.advance(2_000);
  expect(texts).toEqual(numbers(0, 20));
});

it('a broker that never hears of the partition is given up', async () => {
  const { cluster, failed } = await following();
  cluster.broker(1).partitionError = 'UNKNOWN_PARTITION';
  cluster.broker(1).endFetches(new HighwaterError('CONNECTION_LOST', 'gone'));
  expect(await cluster.run(rejection(failed), 15_000)).toMatchObject({
    code: 'UNKNOWN_PARTITION',
    facts: { topic: 'orders', partition: '0' },
  });
});

it.each([
  ['a wrong byte', (bytes: Buffer) => Buffer.concat([bytes.subarray(0, -1), Buffer.from('?')])],
  ['its end missing', (bytes: Buffer) => bytes.subarray(0, -1)],
])('a batch that comes with %s is not handed out, and is asked for again', async (_, spoil) => {
  const { cluster, topic, hw } = await ordersCluster();
  await writeRecords({ cluster, hw }, 0, 30);
  const batches = topic.partitions[0]?.batches ?? [];
  const [, whole] = batches;
  if (whole === undefined) throw new Error('there are three batches');
  batches[1] = { ...whole, bytes: spoil(whole.bytes) };
  const { texts } = collect(hw, { topic: 'orders' });
  await cluster.time.advance(500);
  expect(texts).toEqual(numbers(0, 10));
  batches[1] = whole;
  await cluster.time.advance(2_000);
  expect(texts).toEqual(numbers(0, 30));
});

it('a reader that follows waits for a leader to say where to go on behind what is not kept', async () => {
  const { cluster, topic, hw } = await ordersCluster();
  await writeRecords({ cluster, hw }, 0, 10);
  cluster.elect(topic, 0, undefined);
  const beyond = { topic: 'orders', from: { offset: 50n }, readFrom: 2 };
  const { texts } = collect(hw, { ...beyond, onOutOfRange: 'earliest' });
  await cluster.time.advance(40_000);
  expect(texts).toEqual([]);
  cluster.elect(topic, 0, 1);
  await cluster.time.advance(2_000);
  expect(texts).toEqual(numbers(0, 10));
});

it('one that has an end fails instead, for want of a leader', async () => {
  const { cluster, topic, hw } = await ordersCluster();
  await writeRecords({ cluster, hw }, 0, 10);
  cluster.elect(topic, 0, undefined);
  const beyond = { topic: 'orders', from: { offset: 50n }, to: { offset: 60n }, readFrom: 2 };
  const { failed } = collect(hw, { ...beyond, onOutOfRange: 'earliest' });
  expect((await cluster.run(rejection(failed), 40_000)).code).toBe('LEADER_NOT_AVAILABLE');
});

it('what neither a replica nearby nor the leader keeps is told, and not asked for without end', async () => {
  const { cluster, topic, hw } = await ordersCluster();
  await writeRecords({ cluster, hw }, 0, 20);
  for (const partition of topic.partitions) partition.start = offset(10);
  const nearby = { topic: 'orders', readFrom: 'nearest', rack: 'rack-3' } as const;
  const { failed } = collect(hw, { ...nearby, from: { offset: 5n } });
  expect((await cluster.run(rejection(failed), 5_000)).code).toBe('OFFSET_OUT_OF_RANGE');
});

it('a place of an epoch that the client has not heard of yet is read from', async () => {
  const { cluster, topic, hw } = await ordersCluster();
  await writeRecords({ cluster, hw }, 0, 10);
  cluster.elect(topic, 0, 2);
  const from = { offset: 8n, leaderEpoch: 2 };
  const records = await cluster.run(readAll(hw, { topic: 'orders', from, to: { offset: 10n } }));
  expect(records.map((record) => record.text())).toEqual(['8', '9']);
});
