import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Consumer, Producer, stringDeserializers, stringSerializers } from '@platformatic/kafka';
import { startCluster } from 'highwater-testing';

test('a producer follows its leader, with every codec', async (t) => {
  await using cluster = await startCluster({ topics: ['orders'] });
  const producer = new Producer({
    clientId: 'shop',
    bootstrapBrokers: cluster.brokers,
    serializers: stringSerializers,
  });
  t.after(() => producer.close());

  const codecs = ['gzip', 'snappy', 'lz4', 'zstd'] as const;
  for (const compression of codecs) {
    await producer.send({ messages: [{ topic: 'orders', value: compression }], compression });
    await cluster.moveLeader('orders');
  }

  const records = await cluster.read('orders');
  assert.deepEqual(
    records.map(({ value }) => value),
    codecs,
  );
});

test('a KIP-848 consumer reads what the topic starts with', async () => {
  await using cluster = await startCluster({
    nodes: 1,
    topics: [{ name: 'orders', records: ['book'] }],
  });
  const consumer = new Consumer({
    clientId: 'billing',
    groupId: 'billing',
    groupProtocol: 'consumer',
    bootstrapBrokers: cluster.brokers,
    deserializers: stringDeserializers,
    maxWaitTime: 100,
  });

  const stream = await consumer.consume({ topics: ['orders'], mode: 'earliest' });
  const [order] = await stream.take(1).toArray();
  await consumer.close(true);
  assert.equal(order.value, 'book');
});
