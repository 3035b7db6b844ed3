import { onTestFinished } from 'vitest';
import { FakeCluster } from './fake-cluster.ts';

/** A cluster with the topic `orders`, and a client of it; closed when the test is over. */
export async function ordersCluster() {
  const cluster = new FakeCluster();
  onTestFinished(() => cluster.close());
  const topic = cluster.createTopic('orders');
  return { cluster, topic, hw: await cluster.connect() };
}
