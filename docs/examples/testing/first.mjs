import { startCluster } from 'highwater-testing';
import { Kafka } from 'kafkajs';

await using cluster = await startCluster({ nodes: 1, topics: ['orders'] });

const producer = new Kafka({ brokers: cluster.brokers }).producer();
await producer.connect();
await producer.send({ topic: 'orders', messages: [{ key: 'ann', value: 'book' }] });
await producer.disconnect();

const [order] = await cluster.read('orders');
console.log(order.key, order.value); // ann book
