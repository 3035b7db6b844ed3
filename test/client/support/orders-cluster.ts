import { onTestFinished } from 'vitest';
import type { TopicView } from '../../../client/metadata/cluster-view.ts';
import { topicId } from '../../../proto/model/ids.ts';
import { FakeCluster } from './fake-cluster.ts';

/** A cluster with the topic `orders` and a connected client, closed after the test. */
export async function ordersCluster() {
  const cluster = new FakeCluster();
  onTestFinished(() => cluster.close());
  const topic = cluster.createTopic('orders');
  return { cluster, topic, hw: await cluster.connect() };
}

/** Topic metadata for unit tests that need no cluster. */
export const orders: TopicView = {
  topicId: topicId('00000000-0000-4000-8000-000000000001'),
  name: 'orders',
  isInternal: false,
  partitions: [],
  config: new Map<string, string>(),
};
