import { describe, expect, it } from 'vitest';
import { nodeId } from '../../../proto/model/ids.ts';
import type { SimCluster } from '../cluster/sim-cluster.ts';
import type { SimNode } from '../cluster/sim-node.ts';
import { connectClient, createCluster, startCluster } from './setup.ts';

describe('a leader resignation sent to a deposed controller', () => {
  it('is resent to the new controller, which elects another replica', async () => {
    const { world, cluster } = createCluster(
      ['broker', 'broker', 'controller', 'controller', 'controller'],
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

    // Hide the new controller from the broker and the old one. The broker briefly follows the
    // standby.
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
});

describe('a controller that dies during a partition election', () => {
  it('is replaced by one that finishes the same election without losing records', {
    tags: 'slow',
  }, async () => {
    const controllers = ['controller', 'controller', 'controller'] as const;
    const { world, cluster, client } = await startCluster(
      [...controllers, 'broker', 'broker', 'broker'],
      2_000,
    );
    const { time } = world;
    await time.complete(client.admin.createTopic({ name: 't', assignment: [[4, 5, 6]] }), 30_000);
    const producer = client.producer({ acks: 'semi-sync' });
    const send = () => time.complete(producer.send({ topic: 't', value: 'v' }), 30_000);
    for (let sent = 0; sent < 3; sent++) await send();
    const state = () => cluster.partitions()[0]?.state;
    const active = cluster.activeController;
    const [leader, ...followers] = cluster.brokers as [SimNode, SimNode, SimNode];

    leader.kill();
    const hasReported = ({ replicas }: SimNode): boolean =>
      [...replicas].every((replica) => replica.state.metadata?.leader === undefined);
    expect(await time.runUntil(() => followers.some(hasReported), 5_000)).toBe(true);
    // The first election report is in flight.
    active?.kill();
    const opened = state();
    expect([active?.state, opened?.leader]).toEqual(['down', undefined]);

    expect(await time.runUntil(() => state()?.leader !== undefined, 10_000)).toBe(true);
    expect(state()?.leaderEpoch).toBe(opened?.leaderEpoch);
    expect((await send()).offset).toBe(3n);
  });
});

describe('voters too slow for the initial election timeout', () => {
  function slowDisks({ nodes, swarm }: SimCluster): void {
    for (const node of nodes) if (node.isVoter) node.slowDown(swarm.electionMs / 2);
  }

  function slowLinks({ world, swarm }: SimCluster): void {
    world.network.setDefaultDelay({ latencyMs: 0.39 * swarm.electionMs, jitterMs: 0 });
  }

  it.each([
    ['disks', slowDisks],
    ['links', slowLinks],
  ])('replace a dead controller despite slow %s', async (_, slowDown) => {
    const { world, cluster, client } = await startCluster(
      ['controller', 'controller', 'controller', 'broker'],
      2_000,
    );
    const create = (name: string) =>
      world.time.complete(client.admin.createTopic({ name, assignment: [[4]] }), 40_000);
    slowDown(cluster);
    await create('before');
    cluster.nodes
      .find(({ running }) => running?.controller?.quorum.state.role.kind === 'leader')
      ?.kill();
    await create('after');
    expect(cluster.partitions()).toHaveLength(2);
  });
});

describe('a standby controller with a slow disk', () => {
  const flushMs = 400;

  it.each([1, 2])(
    'does not delay a partition failover (standby %i)',
    { tags: 'slow' },
    async (slow) => {
      const roles = [
        'controller',
        'controller',
        'controller',
        'broker',
        'broker',
        'broker',
      ] as const;
      const { world, cluster, client } = await startCluster(roles, 3_000);
      const { time } = world;
      await time.complete(client.admin.transferController(3), 10_000);
      await time.advance(500);
      await time.complete(client.admin.createTopic({ name: 't', assignment: [[4, 5, 6]] }), 10_000);
      const producer = client.producer();
      await time.complete(producer.send({ topic: 't' }), 10_000);
      cluster.node(slow)?.slowDown(flushMs);
      cluster.node(4)?.kill();
      expect(await time.complete(producer.send({ topic: 't' }), flushMs)).toMatchObject({
        offset: 1n,
      });
    },
  );
});
