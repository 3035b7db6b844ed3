import { describe, expect, it } from 'vitest';
import { openClient } from '../../../client/client.ts';
import { nodeId } from '../../../proto/model/ids.ts';
import { valuesOf } from '../../client/support/records.ts';
import { rejection } from '../../client/support/rejection.ts';
import { failWith, onOperation } from '../../support/runtime/disk-faults.ts';
import type { SimNode } from '../cluster/sim-node.ts';
import { startCluster } from './setup.ts';

describe('a slow follower catching up during constant deletions', { tags: 'slow' }, () => {
  async function rejoining(users: number, flushMs: number) {
    const { world, cluster, client } = await startCluster(
      ['controller', 'broker', 'broker', 'broker'],
      2_000,
    );
    const { time } = world;
    await time.complete(client.admin.createTopic({ name: 't', assignment: [[2, 3, 4]] }), 30_000);
    const isr = () => cluster.partitions()[0]?.state.isr;
    const slower = cluster.node(4) as SimNode;
    slower.kill();
    await time.runUntil(() => isr()?.length === 2, 5_000);
    const producer = client.producer({ acks: 'all' });
    let deleted = 0n;
    const writeAndDelete = async (): Promise<void> => {
      while (isr()?.length === 2) {
        const { offset: before } = await producer.send({ topic: 't', value: 'v' });
        await client.admin.deleteRecords({ topic: 't', partition: 0, before });
        if (before > deleted) deleted = before;
      }
    };
    const workload = Promise.all(Array.from({ length: users }, writeAndDelete));
    slower.slowDown(flushMs);
    slower.start();
    return { time, cluster, client, producer, isr, slower, workload, deleted: () => deleted };
  }

  it.each([1, 3])('joins the ISR while %i clients write and delete', async (users) => {
    const { time, isr, slower, workload, deleted } = await rejoining(users, 30);
    await time.runUntil(() => isr()?.length === 3, 8_000);
    expect([...slower.replicas][0]?.log.logStartOffset).toBeGreaterThanOrEqual(deleted());
    await time.complete(workload, 5_000);
  });

  it('joins the ISR when deletions arrive faster than the leader can flush them', async () => {
    const { time, cluster, client, producer, isr, slower } = await rejoining(0, 30);
    slower.kill();
    cluster.node(2)?.slowDown(30);
    const writeAndDelete = (): void => {
      void producer
        .send({ topic: 't', value: 'v' })
        .then(({ offset: before }) =>
          client.admin.deleteRecords({ topic: 't', partition: 0, before }),
        );
      time.clock.after(20, writeAndDelete);
    };
    writeAndDelete();
    await time.advance(2_000);
    slower.start();
    await time.runUntil(() => isr()?.length === 3, 8_000);
    expect(isr()).toHaveLength(3);
  });

  it('delays deletions only occasionally if it is too slow to join', async () => {
    const { time, isr, deleted } = await rejoining(1, 400);
    const stalls: number[] = [];
    for (let half = 0; half < 16; half++) {
      const before = deleted();
      await time.advance(500);
      if (deleted() === before) stalls.push(half);
    }
    expect(isr()).toHaveLength(2);
    expect(stalls.length).toBeLessThanOrEqual(4);
  });

  it('causes a pending deletion to be completed by the next leader after a leadership transfer', async () => {
    const { time, client, deleted } = await rejoining(1, 400);
    let before = -1n;
    for (let poll = 0; poll < 100 && deleted() !== before; poll++) {
      before = deleted();
      await time.advance(100);
    }
    expect(deleted()).toBe(before);
    await time.complete(client.admin.electLeader({ topic: 't', partition: 0 }, { leader: 3 }), 500);
    await time.runUntil(() => deleted() > before, 3_000);
    expect(deleted()).toBeGreaterThan(before);
  });
});

describe('an expired segment that cannot be removed', { tags: 'slow' }, () => {
  it.each([500, 200_000])(
    'is removed by a later retention run after a fault of %i ms',
    async (faultMs) => {
      const { world, cluster, client } = await startCluster(['broker,controller'], 2_000);
      const { time } = world;
      const [node] = cluster.nodes as [SimNode];
      const config = { 'retention.ms': 10_000 };
      await time.complete(
        client.admin.createTopic({ name: 't', assignment: [[1]], config }),
        10_000,
      );
      await time.complete(client.producer().send({ topic: 't', value: 'v' }), 5_000);
      const [driver] = node.replicas;
      const fault = node.disk.faults.add(onOperation('remove'), failWith('ENOSPC'));
      await time.runUntil(() => driver?.log.logStartOffset === 1, 400_000);
      await time.advance(faultMs);
      fault.remove();
      await time.runUntil(() => driver?.state.log.logStartOffset === 1, 400_000);
      node.kill();
      const names = node.disk.mount(time.clock).list(`/data/logs/${driver?.topicId}-0`);
      expect(await time.complete(names, 1_000)).not.toContain('00000000000000000000.log');
    },
  );
});

describe('records deleted while a replica is out of the ISR', { tags: 'slow' }, () => {
  it('stay deleted after an election, even if that replica is preferred and has the same log end offset', async () => {
    const roles = ['controller', 'broker', 'broker', 'broker'] as const;
    const { world, cluster, client } = await startCluster(roles, 2_000);
    const { time, network } = world;
    const run = <Value>(promise: Promise<Value>) => time.complete(promise, 30_000);
    const state = () => cluster.partitions()[0]?.state;
    await run(client.admin.createTopic({ name: 't', assignment: [[2, 3, 4]] }));
    for (const value of ['gone', 'kept']) await run(client.producer().send({ topic: 't', value }));
    network.cut(nodeId(2), nodeId(3));
    await time.runUntil(() => state()?.isr.length === 2, 30_000);
    await run(client.admin.deleteRecords({ topic: 't', partition: 0, before: 1n }));
    cluster.node(2)?.kill();
    await time.advance(5_000);

    const read = () => valuesOf(client.reader({ topic: 't', follow: false }));
    expect(await run(read())).toEqual(['kept']);
    expect(state()).toMatchObject({ leader: 4, isr: [4, 3] });
  });
});

describe('a deleteRecords request whose response is lost', { tags: 'slow' }, () => {
  it('fails as maybe-written when the retry is rejected', async () => {
    const { world, cluster, client } = await startCluster(['controller', 'broker'], 2_000);
    const run = <Value>(promise: Promise<Value>) => world.time.complete(promise, 30_000);
    const other = await run(openClient(cluster.clientRuntime('d'), { brokers: cluster.addresses }));
    await run(client.admin.createTopic({ name: 't', partitions: 1 }));
    await run(client.producer().send({ topic: 't', value: 'v' }));

    cluster.rpc.hold('host-2', 'c');
    const failure = rejection(client.admin.deleteRecords({ topic: 't', partition: 0, before: 1n }));
    await world.time.advance(11_000);
    expect(
      [...(cluster.brokers[0]?.replicas ?? [])].map(({ log }) => log.logStartOffset),
    ).toContain(1);
    await run(other.admin.deleteTopic('t'));
    cluster.rpc.release('host-2', 'c');
    expect(await run(failure)).toMatchObject({ code: 'UNKNOWN_TOPIC', outcome: 'maybe-written' });
  });
});
