import { expect, it } from 'vitest';
import { fencedBlockers, findBlockedReplicas } from '../../../client/admin/blockers.ts';
import { applyUpdate, emptyView } from '../../../client/metadata/cluster-view.ts';
import type { Partition } from '../../../proto/generated/highwater/v1/metadata.ts';
import { nodeId } from '../../../proto/model/ids.ts';
import { FakeCluster } from '../support/fake-cluster.ts';

/** A partition of a cluster in which node 2 is fenced. */
function seen(change: Partial<Partition>, config: Record<string, string> = {}) {
  const cluster = new FakeCluster(3);
  cluster.fence(2);
  cluster.createTopic('orders', 1, config);
  const { topics, ...update } = cluster.metadata(true);
  const [topic] = topics;
  const [partition] = topic?.partitions ?? [];
  if (topic === undefined || partition === undefined) throw new Error('there is a partition');
  const asWanted = { ...partition, ...change };
  const view = applyUpdate(emptyView, {
    ...update,
    topics: [{ ...topic, partitions: [asWanted] }],
  });
  const described = view.topicsByName.get('orders');
  if (described === undefined) throw new Error('there is a topic');
  return { view, waitsFor: fencedBlockers(view, described, asWanted) };
}

const nodes = (...ids: number[]) => ids.map(nodeId);

it('a move whose new replicas are in sync waits for the fenced ones that stay, while too few of them are', () => {
  const dropping = { leader: nodeId(3), replicas: nodes(3, 2, 1), removing: nodes(1) };
  const move = { ...dropping, isr: nodes(1, 3) };
  expect(seen(move).waitsFor).toEqual([2]);
  expect(findBlockedReplicas(seen(move).view, nodeId(1))).toMatchObject([{ waitsFor: [2] }]);
  const one = { 'min.insync.replicas': '1' };
  // With the minimum it has ended, unless it takes k to settle a semi-sync member.
  expect(seen(move, one).waitsFor).toEqual([2]);
  expect(seen(move, { ...one, 'semi.sync.replicas': '1' }).waitsFor).toEqual([]);
  expect(seen({ ...move, removing: nodes(2) }).waitsFor).toEqual([]);
});

it('a replica is kept where its partition has no leader, and not where a node can take it', () => {
  const lost = { leader: undefined, replicas: nodes(1, 2), isr: [] };
  expect(findBlockedReplicas(seen(lost).view, nodeId(1))).toMatchObject([{ waitsFor: [2] }]);
  const whole = { leader: nodeId(1), replicas: nodes(1, 2), isr: nodes(1) };
  expect(findBlockedReplicas(seen(whole).view, nodeId(1))).toEqual([]);
  expect(findBlockedReplicas(seen(whole).view, nodeId(3))).toEqual([]);
});

it('a topic has as many replicas as ever while one of them moves, and lacks none', async () => {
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
