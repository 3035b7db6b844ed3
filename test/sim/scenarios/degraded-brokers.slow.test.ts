import { describe, expect, it } from 'vitest';
import { nodeId } from '../../../proto/model/ids.ts';
import { invariant } from '../../../proto/model/invariant.ts';
import type { ClusterSwarm } from '../cluster/swarm.ts';
import { connectClient, createCluster, createScraper } from './setup.ts';

const both = 'broker,controller';
const combined = [both, both, both] as const;
const dedicated = ['broker', 'broker', 'broker', 'controller'] as const;
const reserveBytes = 8 * 1024 * 1024;
const normalMs = 50;

/** Starts a cluster with default timing, in which each of three brokers leads one partition. */
async function start(roles: ClusterSwarm['roles'], settings: Record<string, string> = {}) {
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

async function withSlowBroker(roles: ClusterSwarm['roles'] = dedicated) {
  const s = await start(roles);
  s.node(3).slowDown(1_500);
  await s.load(16_000);
  expect(s.isrSizes()).toEqual([2, 2, 2]);
  return s;
}

describe('a broker with a slow disk', () => {
  it.each([
    ['a standby controller', 1_500],
    ['a standby controller', 8_000],
    ['the active controller', 300],
    ['the active controller', 1_500],
  ])('stops delaying writes within 15 s if it is %s and flushes take %i ms', async (role, ms) => {
    const s = await start(combined);
    const active = s.cluster.activeController?.id ?? 0;
    const slow = role.includes('active') ? active : (active % 3) + 1;
    s.node(slow).slowDown(ms);
    await s.load(15_000);
    expect(await s.writeMs()).toBeLessThan(normalMs);
    expect(s.cluster.activeController?.id).not.toBe(slow);
    expect(s.world.reached.has('leadership-transfer-cancelled')).toBe(false);
  });

  it('is degraded by a flush that never completes, before that fences it', async () => {
    const s = await start(combined, { 'disk-stall-ms': '60000' });
    s.node(3).slowDown(1e9);
    await s.load(15_000);
    expect(await s.writeMs()).toBeLessThan(normalMs);
  });

  it('is reported, stays out while idle and slow, and returns by itself once it is fast', async () => {
    const s = await withSlowBroker();
    const scrape = createScraper(s.world);
    await s.time.advance(40_000);
    expect(s.world.reached.get('node-degraded')).toBe(1);
    expect(await s.problems()).toContain('Broker 3 is degraded because its disk is far slower');
    expect(await scrape(s.node(3), 'broker_degraded{cause="slow-disk"}')).toBe(1);
    expect(await scrape(s.node(3), 'flush_current_seconds')).toBeCloseTo(1.5);
    expect(await scrape(s.node(3), 'flush_duration_seconds_sum')).toBeGreaterThan(15);
    await expect(s.run(s.client.admin.electLeader({ topic: 't', partition: 2 }))).rejects.toThrow(
      'broker 3 is degraded (slow-disk)',
    );
    s.node(3).slowDown(0);
    await s.time.advance(30_000);
    expect(await s.problems()).toContain('returns by itself after a probation of 30 s');
    expect(s.isrSizes()).toEqual([2, 2, 2]);
    await s.time.advance(40_000);
    expect(await s.problems()).toBe('');
    expect(s.leaders()).toEqual([1, 2, 3]);
  });

  it('rejoins, and keeps the quorum working, when the active controller dies', async () => {
    const s = await withSlowBroker(combined);
    expect(s.cluster.activeController?.id).toBe(1);
    // A commit of the key-value store takes two flushes, far more than the election timeout.
    s.node(3).storage.flushMs = 3_000;
    s.node(1).kill();
    await s.load(25_000);
    expect(s.states().map(({ isr }) => isr.toSorted((a, b) => a - b).join())).toEqual([
      '2,3',
      '2,3',
      '2,3',
    ]);
    await s.writeMs();
    s.node(1).start();
    await s.load(10_000);
    expect(await s.writeMs()).toBeLessThan(normalMs);
  });

  it('rejoins before another broker stops, so that a rolling restart keeps min ISR', async () => {
    const s = await withSlowBroker();
    for (const id of [1, 2]) {
      s.node(id).restart();
      await s.load(16_000, () => expect(Math.min(...s.isrSizes())).toBeGreaterThan(1));
      expect(s.node(id).starts).toBe(2);
      expect(s.node(id).running?.broker?.readiness()).toEqual([]);
    }
    expect(s.world.reached.has('shutdown-timed-out')).toBe(false);
  });

  it('is not ready after a restart until it has stored the records that it missed', async () => {
    const s = await start(dedicated, { 'degrade-after-ms': '1000' });
    const node = s.node(3);
    const storedEnds = () => [...node.replicas].map(({ state }) => state.log.stored);
    const isReady = () => node.running?.broker?.readiness().length === 0;
    node.kill();
    await s.writeMs();
    node.slowDown(3_000);
    node.start();
    await s.time.runUntil(isReady, 120_000);
    expect(storedEnds()).toEqual([2, 2, 2]);
    expect([isReady(), s.isrSizes()]).toEqual([true, [2, 2, 2]]);
  });

  it('stays in every ISR that needs it, leads only what it must, and gets no new partitions', async () => {
    const s = await withSlowBroker();
    const { admin } = s.client;
    await s.run(admin.createTopic({ name: 'one', assignment: [[3]] }));
    await s.run(
      admin.createTopic({
        name: 'two',
        assignment: [[3, 1]],
        config: { 'min.insync.replicas': '1' },
      }),
    );
    await s.run(admin.createTopic({ name: 'new', partitions: 3, replicationFactor: 2 }));
    await s.run(admin.alterTopic('t', { 'min.insync.replicas': '3' }));
    await s.time.advance(15_000);
    expect(s.states('one')).toMatchObject([{ leader: 3 }]);
    expect(s.states('two')).toMatchObject([{ leader: 1, leaderEpoch: 1, isr: [3, 1] }]);
    expect(s.states('new').flatMap(({ replicas }) => replicas)).not.toContain(3);
    expect(s.isrSizes()).toEqual([3, 3, 3]);
  });

  it('lets a reassignment that depends on it finish under load', async () => {
    const s = await withSlowBroker();
    await s.run(s.client.admin.reassignPartition({ topic: 't', partition: 0 }, [3, 2]));
    await s.load(15_000);
    expect(s.states()[0]).toMatchObject({ leader: 2, replicas: [3, 2], isr: [2, 3] });
  });

  it.each([
    ['every disk is slow', [1, 2, 3], {}],
    ['auto-degrade is off', [3], { 'auto-degrade': 'off' }],
  ])('is left alone if %s', async (_, slow, settings) => {
    const s = await start(dedicated, settings);
    for (const id of slow) s.node(id).slowDown(500 * id);
    await s.load(15_000);
    expect(s.world.reached.has('broker-degraded')).toBe(false);
  });
});

describe('a broker with a full disk', () => {
  it('hands over its partitions and coordinators within 10 s, and returns once it has space', async () => {
    const s = await start(combined);
    const commit = () =>
      s.run(
        Promise.all(
          ['a', 'b', 'c', 'd', 'e', 'f'].map((group) =>
            s.client.groups.reset(group, { topic: 't', to: 'latest' }),
          ),
        ),
      );
    await commit();
    const { disk } = s.node(3);
    disk.capacityBytes = disk.usedBytes + reserveBytes / 2;
    await s.load(10_000);
    expect(await s.writeMs()).toBeLessThan(normalMs);
    expect(s.cluster.image.hosting.get(nodeId(3))?.leaders).toBe(0);
    await commit();
    disk.capacityBytes = 2 ** 40;
    await s.time.advance(40_000);
    expect(await s.problems()).toBe('');
  });

  it.each([
    ['some', 1n],
    ['all', 5n],
  ])('still deletes %s of its records when the leader does', async (_, before) => {
    const s = await start(dedicated);
    await s.writeMs();
    const { disk } = s.node(3);
    disk.capacityBytes = disk.usedBytes + reserveBytes / 2;
    await s.load(5_000);
    await s.run(s.client.admin.deleteRecords({ topic: 't', partition: 2, before }));
    await s.time.advance(11_000);
    const replica = [...s.node(3).replicas].find(({ partition }) => partition === 2);
    expect(replica?.log.startOffset).toBe(Number(before));
  });
});

describe('a broker that keeps losing its lease', () => {
  it('stays in sync, but stops getting its leadership back', async () => {
    const s = await start(dedicated);
    const stall = async () => {
      s.node(3).pause();
      await s.time.advance(3_000);
      s.node(3).resume();
    };
    for (let i = 0; i < 3; i++) {
      await stall();
      await s.time.advance(1_000);
    }
    await s.time.advance(31_000);
    expect(s.leaders()).not.toContain(3);
    expect(s.isrSizes()).toEqual([3, 3, 3]);
    await stall();
    await s.time.advance(1_000);
    expect(s.degradation(3)).toMatchObject({ cause: 'flapping', probationMs: 60_000 });
  });
});
