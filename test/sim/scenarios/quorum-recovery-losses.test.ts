import { describe, expect, it } from 'vitest';
import type { Acks } from '../../../proto/model/acks.ts';
import type { HighwaterError } from '../../../proto/model/errors.ts';
import type { SimNode } from '../cluster/sim-node.ts';
import { recoverQuorumFrom } from '../cluster/variants/lost-quorum.ts';
import { startCluster } from './setup.ts';

describe('quorum recovery that loses replica state changes', { tags: 'slow' }, () => {
  /**
   * Writes one record to `replicas`, then stops controller 1. `recover` restores the quorum from
   * that stale controller.
   */
  async function setUp(replicas: readonly number[], config: Record<string, string> = {}) {
    const roles = [
      ...Array<'controller'>(3).fill('controller'),
      ...Array<'broker'>(4).fill('broker'),
    ];
    const { world, cluster, client } = await startCluster(roles, 3_000);
    const { time } = world;
    const { admin } = client;
    const run = <Result>(work: Promise<Result>) => time.complete(work, 200_000);
    const node = (id: number) => cluster.node(id) as SimNode;
    const write = async (count: number, acks: Acks = 'all') => {
      const producer = client.producer({ acks });
      for (let sent = 0; sent < count; sent++) await run(producer.send({ topic: 't', value: 'v' }));
      await time.advance(6_000); // Wait for the high watermarks to be checkpointed.
    };
    const kill = async (...ids: number[]) => {
      for (const id of ids) node(id).kill();
      await time.advance(2_000);
    };
    const start = async (...ids: number[]) => {
      for (const id of ids) node(id).start();
      await time.advance(4_000);
    };
    await run(admin.createTopic({ name: 't', assignment: [replicas], config }));
    await write(1);
    await kill(1);
    /** All brokers are down afterwards. */
    const recover = async () => {
      for (const broker of cluster.brokers) broker.kill();
      for (const id of [2, 3]) node(id).loseDisk();
      await run(recoverQuorumFrom(cluster, node(1)));
      await start(1);
    };
    const outcome = () => {
      const [partition] = cluster.partitions();
      if (partition === undefined) throw new Error('the topic is missing');
      const { topic, state } = partition;
      return {
        ends: replicas.map((id) => cluster.replica(id, topic.topicId, 0)?.log.logEndOffset),
        inSync: state.isr.length,
        isUnclean: state.uncleanEpoch !== undefined,
      };
    };
    return { time, admin, run, node, write, kill, start, recover, outcome };
  }

  it('does not elect a replica that had left the ISR when the first leader dies', async () => {
    const { time, node, write, kill, start, recover, outcome } = await setUp([4, 5, 6]);
    await kill(6);
    await write(2);
    await recover();
    await start(6);
    node(4).start();
    while (outcome().inSync === 0) await time.advance(1);
    // Broker 4 was just elected, so no follower has copied from it yet.
    await kill(4);
    await start(4, 5);
    expect(outcome()).toEqual({ ends: [3, 3, 3], inSync: 3, isUnclean: false });
  });

  it('does not count a removed replica in place of one that has the records', async () => {
    const { time, admin, run, write, kill, start, recover, outcome } = await setUp([4, 5, 6]);
    await run(admin.reassignPartition({ topic: 't', partition: 0 }, [4, 5, 7]));
    await time.advance(3_000);
    await kill(5);
    await write(2);
    await recover();
    await start(5, 6, 7);
    await time.advance(5_000);
    await start(4);
    expect(outcome()).toEqual({ ends: [3, 3, 3], inSync: 3, isUnclean: false });
  });

  it('marks the election unclean when all replicas had been reassigned', async () => {
    const { time, admin, run, start, recover, outcome } = await setUp([4, 5]);
    await run(admin.reassignPartition({ topic: 't', partition: 0 }, [6, 7]));
    await time.advance(5_000);
    await recover();
    await start(4, 5, 6, 7);
    expect(outcome()).toEqual({ ends: [0, 0], inSync: 2, isUnclean: true });
  });

  it('waits for the holders of semi-sync writes that the metadata does not know about', async () => {
    const config = { 'min.insync.replicas': '3' };
    const { time, write, kill, start, recover, outcome } = await setUp([4, 5, 6], config);
    await kill(6);
    await write(2, 'semi-sync');
    await recover();
    await start(6);
    await time.advance(5_000);
    await start(4, 5);
    expect(outcome()).toEqual({ ends: [3, 3, 3], inSync: 3, isUnclean: false });
  });

  it('truncates a replica that missed an unclean election absent from the recovered metadata', async () => {
    const config = { 'min.insync.replicas': '1' };
    const { admin, run, write, kill, start, recover, outcome } = await setUp([4, 5], config);
    await kill(5);
    await write(3);
    await kill(4);
    await start(5);
    await run(admin.electLeader({ topic: 't', partition: 0 }, { leader: 5, unclean: true }));
    await write(1);
    await recover();
    await start(4, 5);
    expect(outcome()).toMatchObject({ ends: [2, 2], inSync: 2 });
  });

  it('truncates a late replica when the recovered metadata lacks a reduction of min ISR', async () => {
    const { time, admin, run, write, kill, start, recover, outcome } = await setUp([4, 5, 6]);
    await run(admin.alterTopic('t', { 'min.insync.replicas': '1' }));
    await kill(5, 6);
    await write(3);
    await recover();
    await start(5, 6);
    await time.advance(5_000);
    await start(4);
    expect(outcome()).toMatchObject({ ends: [1, 1, 1], inSync: 3 });
  });

  it('waits for a replica that reports shortly after the others', async () => {
    const { time, admin, run, node, write, kill, start, recover, outcome } = await setUp([4, 5, 6]);
    await run(admin.alterTopic('t', { 'min.insync.replicas': '1' }));
    await kill(5, 6);
    await write(3);
    await recover();
    for (const id of [5, 6]) node(id).start();
    await time.advance(500);
    await start(4);
    expect(outcome()).toEqual({ ends: [4, 4, 4], inSync: 3, isUnclean: false });
  });
});

describe('a partition added again after quorum recovery lost it', { tags: 'slow' }, () => {
  /**
   * Adds partition 1 with two records while controller 1 is down. `addAgain` recovers from that
   * controller.
   */
  async function setUp() {
    const roles = ['controller', 'controller', 'controller', 'broker', 'broker', 'broker'] as const;
    const { world, cluster, client } = await startCluster(roles, 3_000);
    const { time } = world;
    const run = <Result>(work: Promise<Result>) => time.complete(work, 200_000);
    const producer = client.producer();
    const write = async (values: readonly string[]) => {
      for (const value of values) await run(producer.send({ topic: 't', partition: 1, value }));
      await time.advance(3_000);
    };
    await run(client.admin.createTopic({ name: 't' }));
    // Create the groups topic now, so that it survives the recovery.
    const first = client.consumer({ group: 'other', topics: ['t'], from: 'earliest' });
    await run(producer.send({ topic: 't', value: 'a' }));
    await run(first[Symbol.asyncIterator]().next());
    await run(first.close());
    await time.advance(1_000);
    const [survivor, ...others] = cluster.nodes.slice(0, 3) as [SimNode, SimNode, SimNode];
    survivor.kill();
    await time.advance(2_000);
    await run(client.admin.addPartitions('t', 2));
    await write(['old 0', 'old 1']);
    const addAgain = async (thenStarted: readonly SimNode[] = []) => {
      for (const node of others) node.loseDisk();
      await run(recoverQuorumFrom(cluster, survivor));
      survivor.start();
      await time.advance(5_000);
      await run(client.admin.addPartitions('t', 2));
      for (const node of thenStarted) node.start();
      await write(['new 0', 'new 1', 'new 2']);
    };
    return { time, cluster, client, run, addAgain };
  }

  it('does not inherit the old log from a broker that was down', async () => {
    const { time, cluster, client, run, addAgain } = await setUp();
    const away = cluster.nodes[5] as SimNode;
    away.kill();
    await addAgain();
    away.start();
    await time.advance(10_000);
    const read = async () => {
      const values: string[] = [];
      for await (const record of client.reader({
        topic: 't',
        partition: 1,
        readFrom: 6,
        follow: false,
      }))
        values.push(record.text());
      return values;
    };
    expect(await run(read())).toEqual(['new 0', 'new 1', 'new 2']);
  });

  it("fails a group's old offset with POSITION_LOST and skips no new record", async () => {
    const { client, run, addAgain } = await setUp();
    const join = () => client.consumer({ group: 'g', topics: ['t'], from: 'earliest' });
    const before = join();
    const readAll = async () => {
      let count = 0;
      for await (const _ of before) if (++count === 3) break;
      await before.commit();
      await before.close();
    };
    await run(readAll());
    await addAgain();
    const after = join();
    const next = async () => {
      for await (const record of after) if (record.partition === 1) return record.text();
      return undefined;
    };
    expect(await run(next().catch(({ code }: HighwaterError) => code))).toBe('POSITION_LOST');
    expect(await run(next())).toBe('new 0');
  });

  it('is consumed by a member whose coordinator was down throughout', async () => {
    const { time, cluster, client, run, addAgain } = await setUp();
    const consumer = client.consumer({ group: 'g', topics: ['t'], from: 'earliest' });
    const next = async () => {
      for await (const record of consumer)
        if (record.text().startsWith('new')) return record.text();
      return undefined;
    };
    const first = next().catch(({ code }: HighwaterError) => code);
    await time.advance(2_000);
    const away = cluster.brokers.slice(1);
    for (const node of away) node.kill();
    await addAgain(away);
    expect(await time.complete(first, 20_000)).toBe('POSITION_LOST');
    expect(await run(next())).toBe('new 0');
  });
});
