/** What a reader spends on trouble goes by the brokers that it asks, not by its partitions. */
import { getEventListeners } from 'node:events';
import { afterEach, beforeEach, expect, it } from 'vitest';
import { ConnectionPool } from '../../../client/connection/connection-pool.ts';
import { ListOffsetsBatcher } from '../../../client/reader/list-offsets-batcher.ts';
import { nodeId, partitionNumber } from '../../../proto/model/ids.ts';
import { FakeCluster, type FakeTopic } from '../support/fake-cluster.ts';
import { collect, numbers, writeRecords } from '../support/records.ts';
import { rejection } from '../support/rejection.ts';

const partitions = 500;
let cluster: FakeCluster;
let topic: FakeTopic;
beforeEach(() => {
  cluster = new FakeCluster(2);
  topic = cluster.createTopic('orders', partitions);
});
afterEach(() => cluster.close());

function electAll(leader: number | undefined): void {
  for (const partition of topic.partitions)
    partition.elect(leader === undefined ? undefined : nodeId(leader));
  cluster.changed();
}

/** Timers that fire and messages that arrive in that time. */
async function eventsIn(ms: number): Promise<number> {
  const before = cluster.time.executedCount;
  await cluster.time.advance(ms);
  return cluster.time.executedCount - before;
}

it('partitions whose broker is dead try it again together', async () => {
  const hw = await cluster.connect();
  const { texts } = collect(hw, { topic: 'orders' });
  await cluster.time.advance(100);
  cluster.network.crash('b2', true);
  expect(await eventsIn(3_000)).toBeLessThan(partitions);
  electAll(1);
  await writeRecords({ cluster, hw }, 0, 20, 2);
  await cluster.time.advance(100);
  expect(texts.map(Number).sort((a, b) => a - b)).toEqual(numbers(0, 20).map(Number));
});

it('partitions that have no leader to say where they begin wait together', async () => {
  electAll(undefined);
  const hw = await cluster.connect();
  const { texts } = collect(hw, { topic: 'orders' });
  expect(await eventsIn(3_000)).toBeLessThan(partitions);
  electAll(1);
  await writeRecords({ cluster, hw }, 0, 10);
  await cluster.time.advance(1_000);
  expect(texts).toEqual(numbers(0, 10));
});

it('partitions whose leader refuses to say where they begin ask again in one call', async () => {
  const broker = cluster.broker(1);
  broker.partitionError = 'NOT_LEADER';
  const { texts } = collect(await cluster.connect(), { topic: 'orders' });
  await cluster.time.advance(1_000);
  expect(broker.offsetCalls).toBeLessThan(20);
  broker.partitionError = undefined;
  await writeRecords({ cluster, hw: await cluster.connect() }, 0, 10);
  await cluster.time.advance(1_000);
  expect(texts).toEqual(numbers(0, 10));
});

// A signal looks through all its listeners for each that is added or removed.
it('questions of one call listen once for the end of their reader', async () => {
  const machine = cluster.clientRuntime();
  const channels = new ConnectionPool(machine.connector, {});
  const questions = new ListOffsetsBatcher(channels, machine);
  const stop = new AbortController();
  const at = { kind: 'earliest', value: true } as const;
  const asked = topic.partitions.map((_, number) => {
    const query = { topicId: topic.topicId, topic: '', partition: partitionNumber(number), at };
    return questions.query('b1:9092', query, { level: 'leader', signal: stop.signal });
  });
  expect(getEventListeners(stop.signal, 'abort')).toHaveLength(1);
  stop.abort();
  for (const { code } of await Promise.all(asked.map(rejection))) expect(code).toBe('CANCELLED');
  await cluster.run(channels.close());
});
