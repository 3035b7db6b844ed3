import { describe, expect, it } from 'vitest';
import { coordinatorPartition } from '../../../broker/cluster/metadata-source.ts';
import { topicNamed } from '../../../proto/metadata/image.ts';
import { groupsTopic } from '../../../proto/metadata/topic-name.ts';
import { partitionNumber } from '../../../proto/model/ids.ts';
import type { SimNode } from '../cluster/sim-node.ts';
import { startCluster } from './setup.ts';

describe('an isolated coordinator below min ISR', { tags: 'slow' }, () => {
  /** The group's partition of the groups topic, in this node's metadata. */
  function groupLogAt({ running }: SimNode) {
    const topic = running?.broker && topicNamed(running.broker.image, groupsTopic);
    return topic?.partitions.get(partitionNumber(coordinatorPartition('g', topic)));
  }

  it('is abandoned by its members for the new coordinator', async () => {
    const { world, cluster, client } = await startCluster(
      ['controller', 'broker', 'broker', 'broker'],
      2_000,
    );
    const { time, network } = world;
    await time.complete(client.admin.createTopic({ name: 't', partitions: 2 }), 30_000);
    const consumer = client.consumer({ group: 'g', topics: ['t'], sessionTimeoutMs: 2_000 });
    await time.advance(3_000);
    expect(consumer.assignment).toHaveLength(2);
    const coordinator = cluster.brokers.find((node) => groupLogAt(node)?.leader === node.id);
    if (coordinator === undefined) throw new Error('the group has no coordinator');
    const others = cluster.brokers.filter((node) => node !== coordinator);

    // Stop cleanly: after a crash, the election would wait for the isolated broker.
    for (const node of others) {
      await time.complete(node.running?.stop() ?? Promise.resolve(), 30_000);
      node.kill();
    }
    await time.runUntil(() => groupLogAt(coordinator)?.isr.length === 1, 10_000);
    for (const { id } of cluster.nodes.filter((node) => node !== coordinator)) {
      network.cut(coordinator.id, id);
      network.cut(id, coordinator.id);
    }
    await time.advance(5_000);
    for (const node of others) node.start();
    await time.advance(10_000);
    expect(consumer.assignment).toHaveLength(2);
  });
});
