/** Fills a bucket with every kind of object. Only a simulated cluster can be made to write pages early. */
import { connectClient, createCluster } from '../../sim/scenarios/setup.ts';

const remote = {
  'remote.storage.enable': 'true',
  'remote.upload.interval.ms': '100',
  'retention.ms': '-1',
} as const;
const cleanupPolicies = { tiered: 'delete', compacted: 'compact' } as const;

/** Returns the objects by key. */
export async function captureBucket(): Promise<ReadonlyMap<string, Buffer>> {
  const { world, cluster } = createCluster(['broker,controller'], {
    tiering: { checkMs: 100, objectsPerPage: 2 },
  });
  const fill = async (): Promise<void> => {
    const client = await connectClient(cluster);
    for (const [topic, policy] of Object.entries(cleanupPolicies)) {
      const config = { ...remote, 'cleanup.policy': policy };
      await client.admin.createTopic({ name: topic, partitions: 1, config });
      for (const value of ['first', 'aborted', 'last']) {
        const writing = client.producer().transaction(async (transaction) => {
          await transaction.send({ topic, key: value, value });
          if (value === 'aborted') throw new Error(value);
        });
        await Promise.allSettled([writing]);
        await world.sleep(1_000);
      }
    }
    await client.groups.reset('billing', { topic: 'tiered', to: { offset: 4n } });
    await client.admin.acls.grant({
      principal: 'User:shop',
      topic: 'tiered',
      operations: ['read'],
    });
    await client.admin.createQueue({ name: 'mail', topics: ['tiered'] });
    await client.admin.backups.create();
  };
  for (const node of cluster.nodes) node.start();
  await world.time.advance(2_000);
  await world.time.complete(fill(), 60_000);
  return cluster.bucket.objects;
}
