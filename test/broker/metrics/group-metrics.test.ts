import { describe, expect, it } from 'vitest';
import { ConsumerLagMeter } from '../../../broker/metrics/group-metrics.ts';
import { createNodeView } from '../../../broker/metrics/node-view.ts';
import { connect } from '../../../client/connect.ts';
import { nodeId, partitionNumber, topicId } from '../../../proto/model/ids.ts';
import { offset } from '../../../proto/model/offset.ts';
import { nodeClock } from '../../../proto/runtime/node/node-clock.ts';
import { startDevCluster } from '../../../tools/testing/dev-cluster.ts';

/** Returns the samples of one metric from all nodes, without the metric's name. */
async function scrape(addresses: readonly string[], metric: string): Promise<string[]> {
  const pages = await Promise.all(
    addresses.map(async (address) => (await fetch(`http://${address}/metrics`)).text()),
  );
  return pages
    .join('')
    .split('\n')
    .filter((line) => line.startsWith(metric))
    .map((line) => line.slice(metric.length))
    .sort();
}

describe('consumer lag metrics', () => {
  it('cover each partition once, including those that the coordinator does not host', {
    tags: 'slow',
  }, async () => {
    await using cluster = await startDevCluster({ nodes: 2 });
    await using client = await connect({ brokers: cluster.brokers });
    await client.admin.createTopic({ name: 't', assignment: [[1], [2]] });
    const timestamp = Date.now() - 1_000_000;
    for (const partition of [0, 1, 1])
      await client.producer().send({ topic: 't', partition, timestamp, value: 'v' });
    await client.groups.reset('a"b', { topic: 't', to: 'earliest' });
    await expect
      .poll(() => scrape(cluster.httpAddresses, 'highwater_group_lag_records'))
      .toEqual([
        '{group="a\\"b",topic="t",partition="0"} 1',
        '{group="a\\"b",topic="t",partition="1"} 2',
      ]);
    const seconds = async () =>
      (await scrape(cluster.httpAddresses, 'highwater_group_lag_seconds')).join();
    await expect.poll(seconds).toMatch(/\} 1\d{3}\b.*\} 1\d{3}\b/);
    await client.groups.reset('a"b', { topic: 't', to: 'latest' });
    await expect.poll(seconds).toMatch(/\} 0,.*\} 0$/);
  });

  it('keep the largest lags when there are too many series', { tags: 'slow' }, async () => {
    await using cluster = await startDevCluster({ nodes: 1 });
    await using client = await connect({ brokers: cluster.brokers });
    await client.admin.createTopic({ name: 't', partitions: 50 });
    await client.producer().send({ topic: 't', partition: 49, value: 'v' });
    await Promise.all(
      Array.from({ length: 42 }, (_, index) =>
        client.groups.reset(`g${index}`, { topic: 't', to: 'earliest' }),
      ),
    );
    const lags = () => scrape(cluster.httpAddresses, 'highwater_group_lag_records');
    await expect.poll(lags).toHaveLength(2_000);
    expect((await lags()).filter((line) => line.endsWith(' 1'))).toHaveLength(42);
    expect(await scrape(cluster.httpAddresses, 'highwater_groups_incomplete')).not.toEqual([' 0']);
  });
});

it('measures the lag of many partitions over several ticks', async () => {
  let lookups = 0;
  const node = createNodeView({ nodeId: nodeId(1), clock: nodeClock });
  const meter = new ConsumerLagMeter({ ...node, replica: () => void lookups++ });
  const positions = Array.from({ length: 20_000 }, (_, index) => ({
    topicId: topicId('00000000-0000-4000-8000-000000000000'),
    partition: partitionNumber(index),
    committedOffset: offset(0),
  }));
  const measuring = meter.measure(positions);
  expect(lookups).toBeLessThan(5_000);
  expect(await measuring).toHaveLength(20_000);
});
