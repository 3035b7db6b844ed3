import { describe, expect, it } from 'vitest';
import { openClient } from '../../../client/client.ts';
import type { Producer } from '../../../client/producer/producer.ts';
import type { SendBatchOptions } from '../../../client/producer/producer-options.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import { partitionNumber } from '../../../proto/model/ids.ts';
import type { RpcConnector } from '../../../proto/runtime/rpc.ts';
import type { SimNode } from '../cluster/sim-node.ts';
import { createCluster, startCluster } from './setup.ts';

describe('producer retries', () => {
  const target = { topic: 't', partition: 0 };

  /** Node 2 leads, node 3 follows and node 4 has no replica. The producer has its own host. */
  async function setUp() {
    const roles = ['controller', 'broker', 'broker', 'broker'] as const;
    const { world, cluster, client } = await startCluster(roles, 2_000);
    const { time } = world;
    const { admin } = client;
    const run = <Result>(work: Promise<Result>) => time.complete(work, 60_000);
    await run(admin.createTopic({ name: 't', assignment: [[2, 3]] }));
    const runtime = cluster.clientRuntime('p');
    const opening = openClient(runtime, { brokers: cluster.addresses });
    const own = await run(opening);
    const producer = own.producer();
    const send = (value: string, options?: SendBatchOptions) =>
      producer.sendBatch([{ topic: 't', value }], options).then(
        () => 'written',
        ({ code, outcome }: HighwaterError) => `${code} ${outcome}`,
      );
    const [leader, follower] = cluster.brokers as [SimNode, SimNode];
    /**
     * Sends one batch per value and withholds the responses. Returns a function that triggers the
     * retry.
     */
    const sendUnanswered = async (values: readonly string[], options?: SendBatchOptions) => {
      for (const { host } of cluster.brokers) cluster.rpc.hold(host, 'p');
      const sent = values.map((value) => send(value, { atomic: true, ...options }));
      await time.advance(200);
      return () => {
        for (const { host } of cluster.brokers) cluster.rpc.disconnect(host, 'p');
        for (const { host } of cluster.brokers) cluster.rpc.release(host, 'p');
        return run(Promise.all(sent));
      };
    };
    const read = async () => {
      const values: string[] = [];
      await world.sleep(1_000);
      for await (const record of client.reader({ topic: 't', from: 'earliest', follow: false }))
        values.push(record.text());
      return values;
    };
    const moveToNew = async () => {
      await run(admin.reassignPartition(target, [4]));
      await time.runUntil(() => cluster.partitions()[0]?.state.leader === 4, 20_000);
    };
    const log = () => run(read());
    const jumpWalls = (ms: number) => {
      for (const node of cluster.nodes) node.jumpWall(ms);
      runtime.clock.jumpWall(ms);
    };
    return {
      time,
      cluster,
      own,
      producer,
      admin,
      leader,
      follower,
      run,
      send,
      sendUnanswered,
      moveToNew,
      jumpWalls,
      log,
    };
  }

  it('are not overtaken by an acks=none record', async () => {
    const { time, cluster, leader, follower, admin, run, send, log } = await setUp();
    await run(admin.alterTopic('t', { 'min.insync.replicas': '2' }));
    await run(send('a'));
    follower.kill();
    await time.advance(3_000);
    cluster.rpc.hold(leader.host, 'p');
    const sent = [send('b'), send('c', { acks: 'none' }), send('d', { acks: 'leader' })];
    await time.advance(200);
    cluster.rpc.release(leader.host, 'p');
    follower.start();
    expect(await run(Promise.all(sent))).toEqual(['written', 'written', 'written']);
    expect(await log()).toEqual(['a', 'b', 'c', 'd']);
  });

  it('are deduplicated by a newly added replica while further batches are queued', async () => {
    const { run, send, sendUnanswered, moveToNew, log } = await setUp();
    await run(send('a'));
    const values = 'b c d e f g h i'.split(' ');
    const retry = await sendUnanswered(values);
    await moveToNew();
    expect(await retry()).toEqual(values.map(() => 'written'));
    expect(await log()).toEqual(['a', ...values]);
  });

  it('fail with UNKNOWN_PRODUCER at a replica added after the earlier records were deleted', async () => {
    const { admin, run, send, sendUnanswered, moveToNew, log } = await setUp();
    await run(send('a'));
    const retry = await sendUnanswered(['b']);
    await run(admin.deleteRecords({ ...target, before: 2n }));
    await moveToNew();
    expect(await retry()).toEqual(['UNKNOWN_PRODUCER maybe-written']);
    expect(await run(send('c'))).toBe('written');
    expect(await log()).toEqual(['c']);
  });

  it('deliver a lost first batch to a replica that was added after records were deleted', async () => {
    const { time, cluster, admin, leader, run, send, moveToNew, log } = await setUp();
    await run(send('without a sequence', { acks: 'none' }));
    await time.advance(500);
    cluster.rpc.hold('p', leader.host);
    const sent = send('a');
    await time.advance(200);
    await run(admin.deleteRecords({ ...target, before: 1n }));
    await moveToNew();
    cluster.rpc.disconnect('p', leader.host);
    expect(await run(sent)).toBe('written');
    expect(await log()).toEqual(['a']);
  });

  it("keep their order after an idle producer's state was dropped", async () => {
    const { admin, run, send, moveToNew, log } = await setUp();
    await run(send('a'));
    await run(admin.deleteRecords({ ...target, before: 1n }));
    await moveToNew();
    const sent = ['b', 'c', 'd'].map((value) => send(value, { atomic: true }));
    expect(await run(Promise.all(sent))).toEqual(['written', 'written', 'written']);
    expect(await log()).toEqual(['b', 'c', 'd']);
  });

  it('survive a failover after the producer was idle for days', async () => {
    const { own, admin, leader, run, send, sendUnanswered, jumpWalls, log } = await setUp();
    await run(admin.alterTopic('t', { 'min.insync.replicas': '1' }));
    await run(send('a'));
    jumpWalls(2 * 86_400_000);
    await run(own.producer().send({ topic: 't', value: 'other' }));
    const unsequenced = send('none', { acks: 'none' });
    const retry = await sendUnanswered(['b', 'c']);
    leader.kill();
    expect([await unsequenced, ...(await retry())]).toEqual(['written', 'written', 'written']);
    expect(await log()).toEqual(['a', 'other', 'none', 'b', 'c']);
  });

  it('keep their sequence when the wall clock jumps', async () => {
    const { run, send, sendUnanswered, jumpWalls, log } = await setUp();
    await run(send('a'));
    const retry = await sendUnanswered(['b']);
    jumpWalls(13 * 3_600_000);
    const next = send('c');
    expect([...(await retry()), await run(next)]).toEqual(['written', 'written']);
    expect(await log()).toEqual(['a', 'b', 'c']);
  });

  it('deduplicate a batch with expectedOffset that now exceeds max.message.bytes', async () => {
    const { time, admin, leader, run, send, sendUnanswered, log } = await setUp();
    await run(admin.alterTopic('t', { 'min.insync.replicas': '1' }));
    await run(send('a'));
    const large = 'b'.repeat(5_000);
    const retry = await sendUnanswered([large], { expectedOffset: 1n });
    await run(admin.alterTopic('t', { 'max.message.bytes': '2000' }));
    leader.kill();
    await time.advance(3_000);
    expect(await retry()).toEqual(['written']);
    expect(await log()).toEqual(['a', large]);
  });

  it('return the original leader epoch for a partly deleted batch', async () => {
    const { time, cluster, own, producer, admin, leader, run } = await setUp();
    await run(admin.alterTopic('t', { 'min.insync.replicas': '1' }));
    const { leaderEpoch } = await run(producer.send({ topic: 't', value: 'a' }));
    cluster.rpc.hold(leader.host, 'p');
    const sent = producer.sendBatch(['b', 'c'].map((value) => ({ topic: 't', value })));
    await time.advance(200);
    await run(admin.deleteRecords({ ...target, before: 2n }));
    leader.kill();
    const { ranges } = await run(sent);
    const records = own.reader({ topic: 't' })[Symbol.asyncIterator]();
    expect(await run(records.next())).toMatchObject({ value: { offset: 2n } });
    expect(ranges).toMatchObject([{ isDuplicate: true, leaderEpoch }]);
  });

  it('are confirmed as durable by barrier() even if an earlier batch was deleted', async () => {
    const { time, producer, admin, leader, run, send, sendUnanswered } = await setUp();
    await run(admin.alterTopic('t', { 'min.insync.replicas': '1' }));
    await run(send('a'));
    const retry = await sendUnanswered(['b', 'c']);
    await run(admin.deleteRecords({ ...target, before: 2n }));
    leader.kill();
    await time.advance(3_000);
    expect(await retry()).toEqual(['written', 'written']);
    expect(await run(producer.barrier({ acks: 'all' }))).toMatchObject([{ endOffset: 3n }]);
  });
});

describe('a producer whose leader dies with responses outstanding', () => {
  type End = (producer: Producer) => Promise<void>;

  it.each<[string, End, string[]]>([
    ['a flush', (producer) => producer.flush(), ['written']],
    ['a close', (producer) => producer.close(), ['written']],
    [
      'a close with zero timeout',
      (producer) => producer.close({ timeoutMs: 0 }),
      ['maybe-written', 'not-written'],
    ],
  ])('reports the correct outcome of every record after %s', async (_, end, expected) => {
    const roles = ['controller', 'broker', 'broker', 'broker'] as const;
    const { world, cluster, client } = await startCluster(roles, 2_000);
    const run = <Value>(promise: Promise<Value>) => world.time.complete(promise, 30_000);
    await run(client.admin.createTopic({ name: 't', assignment: [[2, 3, 4]] }));
    const producer = client.producer({ acks: 'all' });
    await run(producer.send({ topic: 't', value: '0' }));
    cluster.rpc.hold('host-2', 'c');
    const outcomes = new Map<number, string | undefined>();
    const count = 30;
    for (let number = 1; number <= count; number++) {
      producer.send({ topic: 't', value: String(number) }).then(
        () => outcomes.set(number, 'written'),
        (caught: unknown) => outcomes.set(number, HighwaterError.from(caught).outcome),
      );
      await world.time.advance(1);
    }
    cluster.node(2)?.kill();
    expect(await run(end(producer).then(() => outcomes.size))).toBe(count);
    expect(new Set(outcomes.values())).toEqual(new Set(expected));

    await world.time.advance(3_000);
    const reader = client.reader({ topic: 't', from: 'earliest', follow: false });
    const stored: number[] = [];
    const read = async (): Promise<void> => {
      for await (const record of reader) stored.push(Number(record.text()));
    };
    await run(read());
    expect(stored).toEqual([...stored.keys()]);
    for (const [number, outcome] of outcomes)
      if (outcome !== 'maybe-written') expect(stored.includes(number)).toBe(outcome === 'written');
  });
});

describe('producing while one partition is below min ISR', () => {
  async function withPartition0Alone() {
    const { world, cluster, client } = await startCluster(
      ['controller', 'broker', 'broker', 'broker'],
      2_000,
    );
    const { time } = world;
    await time.complete(
      client.admin.createTopic({
        name: 't',
        assignment: [
          [2, 3],
          [2, 4],
        ],
      }),
      10_000,
    );
    cluster.node(3)?.kill();
    await time.advance(3_000);
    return { time, cluster, client };
  }

  it('sends records without a key to the healthy partition', async () => {
    const { time, client } = await withPartition0Alone();
    const producer = client.producer();
    for (let count = 0; count < 10; count++)
      expect(await time.complete(producer.send({ topic: 't' }), 500)).toMatchObject({
        partition: 1,
      });
  });

  it('waits for the semi-sync timeout only on the first attempt, and succeeds after recovery', {
    tags: 'slow',
  }, async () => {
    const { time, cluster, client } = await withPartition0Alone();
    const codes: string[] = [];
    const producer = client.producer({
      acks: 'semi-sync',
      onRetry: ({ error }) => void codes.push(error.code),
    });
    const sent = producer.send({ topic: 't', partition: 0 });
    await time.advance(35_000);
    const [first, ...later] = codes;
    expect(first).toBe('SEMI_SYNC_TIMEOUT');
    expect(new Set(later)).toEqual(new Set(['NOT_ENOUGH_REPLICAS_AFTER_APPEND']));
    cluster.node(3)?.start();
    expect(await time.complete(sent, 10_000)).toMatchObject({ offset: 0n });
  });

  it.each(['all', 'semi-sync'] as const)(
    'reports which replicas have the records when an acks=%s barrier is not reached',
    async (acks) => {
      const { time, client } = await withPartition0Alone();
      const producer = client.producer({ acks: 'leader' });
      await time.complete(producer.send({ topic: 't', partition: 0 }), 5_000);
      const levels = await time.complete(producer.barrier({ acks, timeoutMs: 2_000 }), 5_000);
      expect(levels).toMatchObject([{ isReached: false, storedBy: [2], isrSize: 1 }]);
    },
  );
});

describe('a producer during a leadership transfer', () => {
  it('connects to the successor once, before it becomes leader', async () => {
    const { world, cluster, client } = await startCluster(
      ['controller', 'broker', 'broker', 'broker'],
      2_000,
    );
    const { time } = world;
    await time.complete(client.admin.createTopic({ name: 't', assignment: [[2, 3, 4]] }), 30_000);
    const leader = () =>
      [...cluster.image.topics.values()].at(-1)?.partitions.get(partitionNumber(0))?.leader;
    const runtime = cluster.clientRuntime('p');
    /** The leader at the time each produce connection was opened. */
    const leaders: (number | undefined)[] = [];
    const connector: RpcConnector = {
      connect(address, purpose) {
        if (purpose === 'produce') leaders.push(leader());
        return runtime.connector.connect(address, purpose);
      },
    };
    const opening = openClient({ ...runtime, connector }, { brokers: cluster.addresses });
    const producer = (await time.complete(opening, 30_000)).producer();
    const send = () => producer.send({ topic: 't', value: 'v' });
    await time.complete(send(), 30_000);

    const all: Promise<unknown>[] = [
      client.admin.electLeader({ topic: 't', partition: 0 }, { leader: 3 }),
    ];
    for (let sent = 0; sent < 50; sent++) {
      all.push(send());
      await time.advance(2);
    }
    await time.complete(Promise.all(all), 1_000);
    expect(leader()).toBe(3);
    expect(leaders).toHaveLength(2);
    expect(leaders).not.toContain(3);
  });
});

describe('a producer that bootstraps from a removed broker', () => {
  it('gets its producer ID from another broker', async () => {
    const { world, cluster } = createCluster(['controller', 'broker', 'broker']);
    for (const node of cluster.nodes) node.start();
    const write = async () => {
      await world.sleep(2_000);
      const brokers = cluster.addresses.slice(1);
      const client = await openClient(cluster.clientRuntime('c'), { brokers });
      await client.admin.createTopic({ name: 't', assignment: [[2]] });
      await client.admin.removeBroker(3);
      await world.sleep(200);
      return client.producer({ acks: 'all' }).send({ topic: 't', value: 'v' });
    };
    expect(await world.time.complete(write(), 30_000)).toMatchObject({ offset: 0n });
    expect(cluster.image.brokers.keys()).toEqual([2]);
  });
});
