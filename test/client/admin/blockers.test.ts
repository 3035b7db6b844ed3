import { describe, expect, it } from 'vitest';
import { fencedBlockers, findBlockedReplicas } from '../../../client/admin/blockers.ts';
import { applyUpdate, emptyView } from '../../../client/metadata/cluster-view.ts';
import type { Partition } from '../../../proto/generated/highwater/v1/metadata.ts';
import { nodeId } from '../../../proto/model/ids.ts';
import { FakeCluster } from '../support/fake-cluster.ts';

/** Builds the metadata for one partition in a cluster whose node 2 is fenced. */
function analyze(change: Partial<Partition>, config: Record<string, string> = {}) {
  const cluster = new FakeCluster(3);
  cluster.fence(2);
  cluster.createTopic('orders', 1, config);
  const { topics, ...update } = cluster.metadata(true);
  const [topic] = topics;
  const [partition] = topic?.partitions ?? [];
  if (topic === undefined || partition === undefined) throw new Error('expected a partition');
  const changed = { ...partition, ...change };
  const view = applyUpdate(emptyView, {
    ...update,
    topics: [{ ...topic, partitions: [changed] }],
  });
  const described = view.topicsByName.get('orders');
  if (described === undefined) throw new Error('expected a topic');
  return { view, waitingFor: fencedBlockers(view, described, changed) };
}

const nodes = (...ids: number[]) => ids.map(nodeId);

describe('reassignment status', () => {
  it('names a fenced target replica as the blocker while the ISR is too small to drop the old replicas', () => {
    const dropping = { leader: nodeId(3), replicas: nodes(3, 2, 1), removing: nodes(1) };
    const move = { ...dropping, isr: nodes(1, 3) };
    expect(analyze(move).waitingFor).toEqual([2]);
    expect(findBlockedReplicas(analyze(move).view, nodeId(1))).toMatchObject([{ waitingFor: [2] }]);
    const minIsrOne = { 'min.insync.replicas': '1' };
    // Min ISR is met, so only the semi-sync replica count can still block it.
    expect(analyze(move, minIsrOne).waitingFor).toEqual([2]);
    expect(analyze(move, { ...minIsrOne, 'semi.sync.replicas': '1' }).waitingFor).toEqual([]);
    expect(analyze({ ...move, removing: nodes(2) }).waitingFor).toEqual([]);
  });

  it('reports a replica of a leaderless partition as impossible to move off its broker', () => {
    const lost = { leader: undefined, replicas: nodes(1, 2), isr: [] };
    expect(findBlockedReplicas(analyze(lost).view, nodeId(1))).toMatchObject([{ waitingFor: [2] }]);
    const movable = { leader: nodeId(1), replicas: nodes(1, 2), isr: nodes(1) };
    expect(findBlockedReplicas(analyze(movable).view, nodeId(1))).toEqual([]);
    expect(findBlockedReplicas(analyze(movable).view, nodeId(3))).toEqual([]);
  });

  it('does not count a replica being added towards replicationFactor or underReplicated', async () => {
    const cluster = new FakeCluster(3);
    const [partition] = cluster.createTopic('orders').partitions;
    if (partition !== undefined) partition.replicas = nodes(1, 2);
    cluster.completesReassignments = false;
    cluster.reassign('orders', 0, nodes(1, 3));
    const client = await cluster.connect();
    const listed = () => cluster.run(client.admin.listTopics());
    expect(await listed()).toMatchObject([{ replicationFactor: 2, underReplicated: 0 }]);
    cluster.fence(2);
    expect(await listed()).toMatchObject([{ replicationFactor: 2, underReplicated: 1 }]);
    await cluster.close();
  });
});
