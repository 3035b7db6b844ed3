/** Situations in which the simulator's own checks once reported a correct cluster as faulty. */
import { describe, expect, it } from 'vitest';
import { watchCluster } from '../checkers/watch-cluster.ts';
import { ClusterClients } from '../cluster/clients/cluster-clients.ts';
import { converge, halted } from '../cluster/convergence.ts';
import { copyStorage } from '../cluster/machine-storage.ts';
import { reduceSwarm, reducibleParts } from '../cluster/reduction.ts';
import { SimCluster } from '../cluster/sim-cluster.ts';
import type { ClusterSwarm } from '../cluster/swarm.ts';
import { damageLogTails } from '../cluster/tail-damage.ts';
import { World } from '../world.ts';
import { createCluster } from './setup.ts';

/** A controller, and two brokers with one partition that one client writes to. */
function smallSwarm(): ClusterSwarm {
  const { swarm } = createCluster(['controller', 'broker', 'broker']).cluster;
  return {
    ...reduceSwarm(swarm, { faults: [], leftOut: reducibleParts }),
    topics: [{ name: 't', partitions: 1, replicationFactor: 2, config: {} }],
    writers: [{ levels: ['all'], everyMs: 50, valueBytes: 10 }],
    survivesLostDisk: false,
  };
}

/** Starts the cluster with the checkers and clients of a randomized run, but without its faults. */
async function startWatchedCluster() {
  const world = new World(1);
  const cluster = new SimCluster(world, smallSwarm());
  const clients = new ClusterClients(cluster, cluster.swarm, watchCluster(cluster, cluster.swarm));
  for (const node of cluster.nodes) node.start();
  await world.time.complete(clients.start(), 30_000);
  const state = () => cluster.partitions()[0]?.state;
  const [controller] = cluster.nodes;
  const leader = cluster.node(state()?.leader ?? 0);
  const follower = cluster.brokers.find((node) => node !== leader);
  if (!controller || !leader || !follower) throw new Error('expected a leader and a follower');
  return { world, time: world.time, cluster, clients, state, controller, leader, follower };
}

describe("the simulator's liveness check", { tags: 'slow' }, () => {
  it('waits for a writer that has not connected yet', async () => {
    const { time, cluster, clients } = await startWatchedCluster();
    for (const { host } of cluster.brokers) cluster.rpc.hold(host, 'writer-1');
    await time.advance(1_000);
    expect(clients.writers[0]?.isConnected).toBe(false);
    time.clock.after(1_000, () => {
      for (const { host } of cluster.brokers) cluster.rpc.release(host, 'writer-1');
    });

    await converge(cluster, clients, () => false);
    expect(clients.ledger.acknowledged).toBeGreaterThan(0);
  });

  it('gives the controller time to log that a partition has halted', async () => {
    const { world, time, cluster, clients } = await startWatchedCluster();
    await time.advance(1_000);
    for (const node of cluster.brokers) node.loseDisk();
    for (const node of cluster.brokers) node.start();

    await converge(cluster, clients, () => true);
    expect(world.reached.has(halted)).toBe(true);
    expect(world.reached.has('election-waiting')).toBe(true);
  });

  it('accepts a halt whose cause is found only when the nodes restart', async () => {
    const { world, time, cluster, clients, state } = await startWatchedCluster();
    await time.advance(1_000);
    for (const node of cluster.brokers) node.loseDisk();
    for (const node of cluster.brokers) node.start();
    const isLossKnown = () => state()?.suspects.length === 2;
    expect(isLossKnown()).toBe(false);

    await converge(cluster, clients, isLossKnown);
    expect(world.reached.has(halted)).toBe(true);
  });
});

describe("the simulator's safety checks", { tags: 'slow' }, () => {
  it('allow no disk loss until a restarted broker has registered, since it may have lost its own', async () => {
    const { time, cluster, state, controller, follower } = await startWatchedCluster();
    await time.advance(1_000);
    expect(cluster.isFullyReplicated).toBe(true);
    controller.pause();
    follower.kill();
    follower.start();
    expect(await time.runUntil(() => follower.running !== undefined, 10_000)).toBe(true);
    expect(state()?.isr).toContain(follower.id);
    expect(cluster.isFullyReplicated).toBe(false);

    controller.resume();
    await time.advance(3_000);
    expect(cluster.isFullyReplicated).toBe(true);
  });

  it('let a damaged replica keep what it has refetched if it is killed before it rejoins the ISR', async () => {
    const { world, time, cluster, clients, state, controller, leader, follower } =
      await startWatchedCluster();
    const replica = () => [...follower.replicas][0];
    await time.advance(1_000);
    // A clean stop empties the journal, from which recovery would otherwise restore the segment.
    follower.restart();
    await time.advance(3_000);
    follower.kill();
    const damaged = copyStorage(follower);
    damageLogTails(damaged.disk, 'missing segment');
    follower.loseDisk(damaged);
    await time.advance(500);
    const writtenMeanwhile = [...leader.replicas][0]?.log.logEndOffset ?? Infinity;

    // The leader's request to extend the ISR is late, so the replica stays marked as damaged.
    world.network.setDelay(leader.id, controller.id, { latencyMs: 300, jitterMs: 0 });
    follower.start();
    await time.runUntil(() => (replica()?.state.log.storedEnd ?? 0) >= writtenMeanwhile, 10_000);
    expect(replica()?.log.integrity.isDamaged).toBe(true);
    expect(state()?.isr).toEqual([leader.id]);
    follower.kill();
    follower.start();
    await time.runUntil(() => replica() !== undefined, 10_000);
    expect(replica()?.log.logEndOffset).toBeGreaterThanOrEqual(writtenMeanwhile);

    world.network.healAll();
    await converge(cluster, clients, () => false);
  });
});
