import { until } from '../../broker/testing/cluster-view.ts';
import type { Client, TopicSpec } from '../../client/index.ts';

const wholeWithinMs = 120_000;

/** Makes a topic of three replicas; resolves when every partition has a leader and three in sync. */
export async function createWholeTopic(
  { admin }: Client,
  spec: Omit<TopicSpec, 'replicationFactor'>,
): Promise<{ readonly topicId: string }> {
  const made = await admin.createTopic({ ...spec, replicationFactor: 3 });
  await until(
    () => admin.describeTopic(spec.name, { timeoutMs: 10_000 }),
    ({ partitions }) =>
      partitions.every(({ leader, isr }) => leader !== undefined && isr.length === 3),
    'every partition has a leader and three in sync',
    wholeWithinMs,
  );
  return made;
}
