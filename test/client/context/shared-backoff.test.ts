import { getEventListeners } from 'node:events';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { ConnectionPool } from '../../../client/connection/connection-pool.ts';
import { ListOffsetsBatcher } from '../../../client/context/list-offsets-batcher.ts';
import { nodeId, partitionNumber } from '../../../proto/model/ids.ts';
import { FakeCluster, type FakeTopic } from '../support/fake-cluster.ts';
import { collect, numbers, writeRecords } from '../support/records.ts';
import { rejection } from '../support/rejection.ts';

let cluster: FakeCluster;
let topic: FakeTopic;

const partitions = 500;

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

describe('a reader of 500 partitions', () => {
  it('shares one backoff among the partitions of a dead broker', async () => {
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

  it('shares one backoff among the offset lookups of leaderless partitions', async () => {
    electAll(undefined);
    const hw = await cluster.connect();
    const { texts } = collect(hw, { topic: 'orders' });
    expect(await eventsIn(3_000)).toBeLessThan(partitions);
    electAll(1);
    await writeRecords({ cluster, hw }, 0, 10);
    await cluster.time.advance(1_000);
    expect(texts).toEqual(numbers(0, 10));
  });

  it('retries rejected offset lookups in one request', async () => {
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

  // Adding or removing an abort listener takes linear time.
  it('adds one abort listener per ListOffsets request', async () => {
    const runtime = cluster.clientRuntime();
    const channels = new ConnectionPool(runtime.connector, {});
    const batcher = new ListOffsetsBatcher(channels, runtime);
    const stop = new AbortController();
    const at = { kind: 'earliest', value: true } as const;
    const queries = topic.partitions.map((_, number) => {
      const query = { topicId: topic.topicId, topic: '', partition: partitionNumber(number), at };
      return batcher.query('b1:9092', query, { level: 'leader', signal: stop.signal });
    });
    expect(getEventListeners(stop.signal, 'abort')).toHaveLength(1);
    stop.abort();
    for (const { code } of await Promise.all(queries.map(rejection)))
      expect(code).toBe('CANCELLED');
    await cluster.run(channels.close());
  });
});
