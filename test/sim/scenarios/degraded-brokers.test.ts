import { describe, expect, it } from 'vitest';
import { nodeId } from '../../../proto/model/ids.ts';
import { hang, onOperation } from '../../support/runtime/disk-faults.ts';
import {
  combined,
  dedicated,
  expectFullFollowerDeletes,
  expectNeededReplicaJoins,
  expectSlowVoterSuffices,
  expectWritesRecover,
  normalMs,
  reserveBytes,
  start,
  withSlowBroker,
} from './degraded-brokers.ts';
import { createScraper } from './setup.ts';

describe('a broker with a slow disk', { tags: 'slow' }, () => {
  it.each([
    ['a standby controller', 1_500],
    ['a standby controller', 8_000],
    ['the active controller', 300],
    ['the active controller', 1_500],
  ])('stops delaying writes within 15 s if it is %s and flushes take %i ms', expectWritesRecover);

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

  it(
    'rejoins, and keeps the quorum working, when the active controller dies',
    expectSlowVoterSuffices,
  );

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
    const storedEnds = () => [...node.replicas].map(({ state }) => state.log.storedEnd);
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

  it('lets a reassignment that depends on it finish under load', expectNeededReplicaJoins);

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

describe('a broker with a full disk', { tags: 'slow' }, () => {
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
  ])('still deletes %s of its records when the leader does', (_, before) =>
    expectFullFollowerDeletes(before),
  );
});

describe('a broker that keeps losing its lease', { tags: 'slow' }, () => {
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

describe('a disk that hangs for 3 s in every 6', { tags: 'slow' }, () => {
  async function stutter(s: Awaited<ReturnType<typeof start>>, cycles: number, ids: number[]) {
    for (let cycle = 0; cycle < cycles; cycle++) {
      const { disk } = s.node(ids[cycle % ids.length] ?? 0);
      const fault = disk.faults.add(onOperation('sync'), hang);
      await s.load(3_000);
      fault.remove();
      await s.load(ids.length === 1 ? 3_000 : 0);
    }
  }

  it('is routed around within 30 s, and stays so until it stops', async () => {
    const s = await start(combined);
    await stutter(s, 5, [3]);
    expect(s.degradation(3)).toMatchObject({ cause: 'slow-disk' });
    await stutter(s, 8, [3]);
    expect(s.world.reached.has('broker-on-probation')).toBe(false);
    expect(await s.problems()).toContain('Broker 3 is degraded because its disk');
    const fault = s.node(3).disk.faults.add(onOperation('sync'), hang);
    expect(await s.writeMs()).toBeLessThan(normalMs);
    fault.remove();
    await s.time.advance(45_000);
    expect(await s.problems()).toBe('');
  });

  it('is left alone if the other disks stall as much', async () => {
    const s = await start(dedicated);
    await stutter(s, 24, [1, 2, 3]);
    expect(s.world.reached.has('broker-degraded')).toBe(false);
  });
});

describe('a broker that keeps restarting', { tags: 'slow' }, () => {
  it('is sidelined and then repaired, across a change of controller', async () => {
    const roles = [...dedicated, 'controller', 'controller', 'broker'] as const;
    const s = await start(roles, { 'auto-repair-after-ms': '20000' });
    const crash = async (times: number) => {
      for (let i = 0; i < times; i++) {
        s.node(3).kill();
        await s.time.advance(1_000);
        s.node(3).start();
        await s.time.advance(3_000);
      }
    };
    await crash(3);
    expect(await s.problems()).toBe('');
    s.cluster.activeController?.kill();
    await crash(2);
    expect(await s.problems()).toContain('Broker 3 is degraded because it keeps restarting');
    expect(s.isrSizes()).toEqual([2, 2, 2]);
    await crash(6);
    expect(s.cluster.image.hosting.has(nodeId(3))).toBe(false);
    expect(s.isrSizes()).toEqual([3, 3, 3]);
  });

  it('is left alone if an operator restarts it a few times, or rolls the cluster', async () => {
    const s = await start(combined);
    for (const id of [3, 3, 3, 3, 3, 1, 2, 3]) {
      s.node(id).restart();
      await s.time.advance(5_000);
    }
    expect(s.node(3).starts).toBe(7);
    expect(s.world.reached.has('broker-degraded')).toBe(false);
  });
});
