import assert from 'node:assert/strict';
import { test } from 'node:test';
import { connect } from 'highwater-client';
import { startCluster } from 'highwater-testing';

test('an acknowledged order survives the loss of its leader', async () => {
  await using cluster = await startCluster({ topics: ['orders'], settings: { 'session-ms': 600 } });
  await using hw = await connect({ brokers: cluster.brokers });
  const producer = hw.producer({ acks: 'all' });

  await producer.send({ topic: 'orders', value: 'book' });
  await cluster.wipe(await cluster.leaderOf('orders'));
  await producer.send({ topic: 'orders', value: 'lamp' });

  const orders = await cluster.read('orders');
  assert.deepEqual(
    orders.map(({ value }) => value),
    ['book', 'lamp'],
  );
});
