/** A leader resigns to a controller that was replaced before that leader was elected, and does not know it yet. */
import { expect, it } from 'vitest';
import { nodeId } from '../../../proto/model/ids.ts';
import { connectClient, createCluster } from '../scenarios/setup.ts';

it('it is told again to the next one, and another replica leads', async () => {
  const { world, cluster } = createCluster(
    ['broker', 'broker', 'controller', 'controller', 'controller'],
    undefined,
    { sessionMs: 3_000, electionMs: 1_000 },
  );
  const { time, network } = world;
  const [leader, former, standby, next] = [nodeId(1), nodeId(3), nodeId(4), nodeId(5)];
  for (const node of cluster.nodes) node.start();
  await time.advance(1_500);
  const client = await time.complete(connectClient(cluster), 30_000);
  await time.complete(client.admin.createTopic({ name: 't', assignment: [[2, 1]] }), 30_000);
  await time.advance(100);
  const quorumAt = (node: number) => cluster.node(node)?.running?.controller?.quorum;
  const [replica] = cluster.node(leader)?.replicas ?? [];
  expect(cluster.activeController?.id).toBe(former);

  // Neither of the two hears of the next controller, and the broker has its metadata from the standby for a moment.
  network.cut(next, leader);
  for (const other of [standby, next]) network.cut(other, former);
  network.lose(leader, former);
  await time.advance(1);
  network.cutBoth(leader, former);
  void quorumAt(former)?.transferTo(next);
  await time.runUntil(() => quorumAt(next)?.isActive === true, 100);
  cluster.node(2)?.restart();
  await time.runUntil(() => replica?.state.role.kind === 'leader', 500);
  expect(replica?.state.role.kind).toBe('leader');
  replica?.step({ kind: 'log-failed' });
  network.heal(leader, former);
  network.heal(former, leader);
  await time.advance(300);
  expect(quorumAt(former)?.isActive).toBe(true);

  network.healAll();
  await time.advance(1_500);
  expect(cluster.partitions()[0]?.state.leader).toBe(2);
});
