/** Scenarios with a slow or full broker, shared by tests and mutants. */
import { deepStrictEqual, notStrictEqual, ok, strictEqual } from 'node:assert';
import { nodeId } from '../../../proto/model/ids.ts';
import { invariant } from '../../../proto/model/invariant.ts';
import type { ClusterSwarm } from '../cluster/swarm.ts';
import { connectClient, createCluster } from './setup.ts';

const both = 'broker,controller';
export const combined = [both, both, both] as const;
export const dedicated = ['broker', 'broker', 'broker', 'controller'] as const;
export const reserveBytes = 8 * 1024 * 1024;
export const normalMs = 50;

/** Starts a cluster with default timing, in which each of three brokers leads one partition. */
export async function start(roles: ClusterSwarm['roles'], settings: Record<string, string> = {}) {
  const { world, cluster } = createCluster(roles, {
    ...{ sessionMs: 2_000, heartbeatMs: 400, electionMs: 1_000 },
    bounds: { reserveBytes },
    coordinators: { partitions: 3, segmentBytes: 1 << 20 },
    settings,
  });
  const { time } = world;
  const run = <Value>(promise: Promise<Value>) => time.complete(promise, 60_000);
  for (const each of cluster.nodes) each.start();
  await time.advance(3_000);
  const client = await run(connectClient(cluster));
  const assignment = [
    [1, 2, 3],
    [2, 3, 1],
    [3, 1, 2],
  ];
  await run(client.admin.createTopic({ name: 't', assignment }));
  const producer = client.producer();
  const write = async (): Promise<number> => {
    const startMs = time.now();
    await Promise.all(
      [0, 1, 2].map((partition) => producer.send({ topic: 't', partition, value: 'v' })),
    );
    return time.now() - startMs;
  };
  await run(write());
  const states = (name = 't') =>
    cluster
      .partitions()
      .filter(({ topic }) => topic.name === name)
      .map(({ state }) => state);
  return {
    world,
    cluster,
    time,
    run,
    client,
    states,
    node(id: number) {
      const found = cluster.node(id);
      invariant(found !== undefined, 'the node must exist');
      return found;
    },
    /** The latency of one write to every partition. */
    writeMs: () => run(write()),
    /** Writes twice a second without waiting. */
    async load(forMs: number, check?: () => void): Promise<void> {
      for (let ms = 0; ms < forMs; ms += 50) {
        if (ms % 500 === 0) write().catch(() => undefined);
        await time.advance(50);
        check?.();
      }
    },
    leaders: () => states().map(({ leader }) => leader),
    isrSizes: () => states().map(({ isr }) => isr.length),
    degradation: (id: number) => cluster.image.brokers.get(nodeId(id))?.degradation,
    problems: async () => (await run(client.admin.health())).problems.join('\n'),
  };
}

export async function withSlowBroker(roles: ClusterSwarm['roles'] = dedicated) {
  const s = await start(roles);
  s.node(3).slowDown(1_500);
  await s.load(16_000);
  deepStrictEqual(s.isrSizes(), [2, 2, 2]);
  return s;
}

export async function expectWritesRecover(role: string, ms: number): Promise<void> {
  const s = await start(combined);
  const active = s.cluster.activeController?.id ?? 0;
  const slow = role.includes('active') ? active : (active % 3) + 1;
  s.node(slow).slowDown(ms);
  await s.load(15_000);
  ok((await s.writeMs()) < normalMs, 'writes are still slow');
  notStrictEqual(s.cluster.activeController?.id, slow);
  strictEqual(s.world.reached.has('leadership-transfer-cancelled'), false);
}

export async function expectSlowVoterSuffices(): Promise<void> {
  const s = await withSlowBroker(combined);
  strictEqual(s.cluster.activeController?.id, 1);
  // A commit of the key-value store takes two flushes, far more than the election timeout.
  s.node(3).storage.flushMs = 3_000;
  s.node(1).kill();
  await s.load(25_000);
  deepStrictEqual(
    s.states().map(({ isr }) => isr.toSorted((a, b) => a - b).join()),
    ['2,3', '2,3', '2,3'],
  );
  await s.writeMs();
  s.node(1).start();
  await s.load(10_000);
  ok((await s.writeMs()) < normalMs, 'writes are still slow');
}

export async function expectFullFollowerDeletes(before: bigint): Promise<void> {
  const s = await start(dedicated);
  await s.writeMs();
  const { disk } = s.node(3);
  disk.capacityBytes = disk.usedBytes + reserveBytes / 2;
  await s.load(5_000);
  await s.run(s.client.admin.deleteRecords({ topic: 't', partition: 2, before }));
  await s.time.advance(11_000);
  const replica = [...s.node(3).replicas].find(({ partition }) => partition === 2);
  strictEqual(replica?.log.logStartOffset, Number(before));
}

export async function expectNeededReplicaJoins(): Promise<void> {
  const s = await withSlowBroker();
  await s.run(s.client.admin.reassignPartition({ topic: 't', partition: 0 }, [3, 2]));
  await s.load(15_000);
  const { leader, replicas, isr } = s.states()[0] ?? {};
  deepStrictEqual({ leader, replicas, isr }, { leader: 2, replicas: [3, 2], isr: [2, 3] });
}
