import { describe, expect, it } from 'vitest';
import { allOf, failWith, nth, onOperation, onPath } from '../../support/runtime/disk-faults.ts';
import type { SimNode } from '../cluster/sim-node.ts';
import { createCluster, startCluster } from './setup.ts';

describe('readiness of a restarted broker', { tags: 'slow' }, () => {
  const readinessOf = (node: SimNode) => node.running?.broker?.readiness();

  /** Creates a topic with leader 2 and kills follower 3. */
  async function withDeadFollower() {
    const { world, cluster, client } = await startCluster(
      ['controller', 'broker', 'broker'],
      2_000,
    );
    const { time, network } = world;
    await time.complete(client.admin.createTopic({ name: 't', assignment: [[2, 3]] }), 30_000);
    const [leader, follower] = cluster.brokers as [SimNode, SimNode];
    follower.kill();
    await time.advance(2_000);
    return { time, network, leader, follower, isr: () => cluster.partitions()[0]?.state.isr };
  }

  it('waits for its replicas to join the ISR, and ignores later ISR shrinks', async () => {
    const { time, network, leader, follower, isr } = await withDeadFollower();
    network.cutBoth(leader.id, follower.id);
    follower.start();
    await time.advance(2_000);
    expect(readinessOf(follower)).toEqual(['catching up: 1 of its replicas are not in sync yet']);
    network.healAll();
    await time.runUntil(() => readinessOf(follower)?.length === 0, 20_000);
    expect(isr()).toEqual([2, 3]);
    network.cutBoth(leader.id, follower.id);
    await time.runUntil(() => isr()?.length === 1, 20_000);
    await time.advance(500);
    expect([isr(), readinessOf(follower)]).toEqual([[2], []]);
  });

  it('does not wait for an offline partition, whose leader may be the next node to start', async () => {
    const { time, network, leader, follower } = await withDeadFollower();
    leader.kill();
    follower.loseDisk();
    await time.advance(2_000);
    follower.start();
    await time.advance(2_000);
    expect(readinessOf(follower)).toEqual([]);
    network.cutBoth(leader.id, follower.id);
    leader.start();
    await time.advance(2_000);
    expect(readinessOf(follower)).toEqual(['catching up: 1 of its replicas are not in sync yet']);
  });

  it('keeps waiting through a leadership transfer', async () => {
    const roles = ['controller', 'broker', 'broker', 'broker'] as const;
    const { world, cluster, client } = await startCluster(roles, 2_000);
    const { time, network } = world;
    await time.complete(client.admin.createTopic({ name: 't', assignment: [[2, 3, 4]] }), 30_000);
    const [first, second, behind] = cluster.brokers as [SimNode, SimNode, SimNode];
    behind.kill();
    await time.advance(2_000);
    for (const { id } of [first, second]) network.cutBoth(id, behind.id);
    behind.start();
    await time.advance(2_000);
    await time.complete(
      client.admin.electLeader({ topic: 't', partition: 0 }, { leader: 3 }),
      30_000,
    );
    await time.advance(2_000);
    expect(cluster.partitions()[0]?.state).toMatchObject({ leader: 3, isr: [2, 3] });
    expect(readinessOf(behind)).toEqual(['catching up: 1 of its replicas are not in sync yet']);
  });

  it('waits for a replica that a reassignment cannot remove yet', async () => {
    const roles = ['controller', 'broker', 'broker', 'broker'] as const;
    const { world, cluster, client } = await startCluster(roles, 2_000);
    const { time, network } = world;
    await time.complete(client.admin.createTopic({ name: 't', assignment: [[2, 3, 4]] }), 30_000);
    const [leader, dead, kept] = cluster.brokers as [SimNode, SimNode, SimNode];
    for (const node of [dead, kept]) node.kill();
    await time.advance(2_000);
    await time.complete(
      client.admin.reassignPartition({ topic: 't', partition: 0 }, [2, 3]),
      30_000,
    );
    network.cutBoth(leader.id, kept.id);
    kept.start();
    await time.advance(2_000);
    expect(readinessOf(kept)).toEqual(['catching up: 1 of its replicas are not in sync yet']);
    network.healAll();
    await time.runUntil(() => readinessOf(kept)?.length === 0, 20_000);
    expect(cluster.partitions()[0]?.state.isr).toEqual([2, 4]);
  });
});

describe('a restarted follower with a slow disk under constant writes', { tags: 'slow' }, () => {
  /** Drops follower 4 from the ISR and restarts it with the given flush latency. */
  async function rejoining(flushMs: number, writeEveryMs: number) {
    const { world, cluster, client } = await startCluster(
      ['controller', 'broker', 'broker', 'broker'],
      2_000,
    );
    const { time } = world;
    await time.complete(client.admin.createTopic({ name: 't', assignment: [[2, 3, 4]] }), 30_000);
    const isr = () => cluster.partitions()[0]?.state.isr;
    const slower = cluster.node(4) as SimNode;
    const producer = client.producer({ acks: 'all' });
    const write = (): void => {
      void producer.send({ topic: 't', value: 'v' });
      time.clock.after(writeEveryMs, write);
    };
    write();
    await time.advance(100);
    slower.kill();
    await time.runUntil(() => isr()?.length === 2, 5_000);
    slower.slowDown(flushMs);
    slower.start();
    return { time, isr, slower };
  }

  it('rejoins the ISR although it is always slightly behind', async () => {
    const { time, isr } = await rejoining(20, 5);
    await time.runUntil(() => isr()?.length === 3, 10_000);
    expect(isr()).toHaveLength(3);
  });

  it('stays out of the ISR if its disk is very slow and stalls periodically', async () => {
    const { time, isr, slower } = await rejoining(1_300, 100);
    const sizes = new Set<number | undefined>();
    for (let second = 0; second < 40; second++) {
      slower.slowDown(second % 30 < 25 ? 1_300 : 7_000);
      await time.advance(1_000);
      sizes.add(isr()?.length);
    }
    expect([...sizes]).toEqual([2]);
    expect([...slower.replicas][0]?.log.logEndOffset).toBeGreaterThan(0);
  });
});

describe('a disk error during the first start', { tags: 'slow' }, () => {
  it.each([
    // The first write to this file stores the storage ID.
    ['formation', 2],
    ['identity', 1],
  ])(
    'stops a voter that cannot write its %s file, and the next start bootstraps',
    async (file, count) => {
      const { world, cluster } = createCluster(['broker,controller', 'broker,controller']);
      const write = allOf(onOperation('write'), onPath(new RegExp(file)), nth(count));
      cluster.node(2)?.disk.faults.add(write, failWith('ENOSPC'));
      for (const node of cluster.nodes) node.start();
      await world.time.advance(3_000);
      expect(cluster.node(2)?.starts).toBe(2);
      for (const { running } of cluster.nodes) expect(running?.broker?.readiness()).toEqual([]);
    },
  );

  it('stops a broker that cannot store its registration, and the next start registers', async () => {
    const { world, cluster } = createCluster(['controller', 'broker']);
    const [broker] = cluster.brokers;
    const onceListening = allOf(() => broker?.running !== undefined, nth(1));
    broker?.storage.faults.add(onceListening, failWith('EIO'));
    for (const node of cluster.nodes) node.start();
    await world.time.advance(5_000);
    expect(broker?.starts).toBe(2);
    expect(broker?.running?.broker?.readiness()).toEqual([]);
  });
});

describe('an interrupted bootstrap', { tags: 'slow' }, () => {
  it('completes after one node returns with an empty disk', async () => {
    const { world, cluster } = createCluster(['broker,controller', 'broker,controller']);
    const { time } = world;
    const [proposer, emptied] = cluster.nodes;
    if (proposer === undefined || emptied === undefined) throw new Error('expected two nodes');
    // The first write stores the storage ID, the second the proposed voters.
    let written = 0;
    proposer.onOperation = (kind, path) => {
      if (kind === 'rename' && path.includes('formation')) written++;
    };
    for (const node of cluster.nodes) node.start();
    const isProposed = () => written === 2 && proposer.running === undefined;
    expect(await time.runUntil(isProposed, 10_000)).toBe(true);
    await time.advance(1);
    emptied.loseDisk();
    proposer.kill();

    for (const node of cluster.nodes) node.start();
    await time.advance(10_000);
    for (const { running } of cluster.nodes) expect(running?.broker?.readiness()).toEqual([]);
    const voters = proposer.running?.controller?.quorum.status.voters;
    expect(voters?.map(({ nodeId }) => nodeId)).toEqual([1, 2]);
  });
});

describe('nodes whose round trip nearly exceeds the link handshake timeout', {
  tags: 'slow',
}, () => {
  it.each([
    ['join a cluster', 'broker'],
    ['form a cluster', 'broker,controller'],
  ] as const)('can %s', async (_, role) => {
    const { world, cluster } = createCluster(['broker,controller', role], {
      sessionMs: 20_000,
      heartbeatMs: 1_000,
      electionMs: 8_000,
    });
    world.network.setDefaultDelay({ latencyMs: 950, jitterMs: 0 });
    for (const node of cluster.nodes) node.start();
    await world.time.advance(90_000);
    expect(cluster.nodes.map(({ running }) => running?.broker?.readiness())).toEqual([[], []]);
  });
});
