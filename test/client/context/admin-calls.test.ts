import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import type { Client } from '../../../client/client.ts';
import type { RequestOptions } from '../../../client/context/admin-calls.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import { nodeId } from '../../../proto/model/ids.ts';
import { FakeCluster } from '../support/fake-cluster.ts';
import { rejection } from '../support/rejection.ts';

describe('admin call retries', () => {
  const cancelled = { code: 'CANCELLED', outcome: 'maybe-written', cause: 'enough' };
  let cluster: FakeCluster;
  let hw: Client;
  let stop: AbortController;

  beforeEach(async () => {
    cluster = new FakeCluster();
    cluster.latencyMs = 20;
    cluster.createTopic('orders');
    hw = await cluster.connect();
    stop = new AbortController();
  });
  afterEach(() => cluster.close());

  /** Waits until the change is applied, then drops the connection before the response arrives. */
  async function loseResponse(isApplied: () => boolean): Promise<void> {
    while (!isApplied()) await cluster.time.advance(1);
    for (const id of [1, 2, 3]) cluster.network.disconnect('client', `b${id}`);
    await cluster.time.advance(1);
  }

  async function loseResponseAndCancel(isApplied: () => boolean): Promise<void> {
    await loseResponse(isApplied);
    stop.abort('enough');
  }

  it('reuse the request ID of the original call, while a new call gets a new ID', async () => {
    const created = hw.admin.createTopic({ name: 'bills' });
    await loseResponse(() => cluster.topics.has('bills'));
    await cluster.run(created);
    await cluster.run(hw.admin.createTopic({ name: 'letters' }));
    const [first] = cluster.requestIds;
    expect(cluster.requestIds.map((id) => id === first)).toEqual([true, true, false]);
  });

  it('reports maybe-written when createTopic is cancelled after a lost response', async () => {
    const error = rejection(hw.admin.createTopic({ name: 'bills' }, { signal: stop.signal }));
    await loseResponseAndCancel(() => cluster.topics.has('bills'));
    expect(await cluster.run(error)).toMatchObject(cancelled);
  });

  it('reports maybe-written when createTopic is cancelled while waiting for metadata', async () => {
    for (const broker of cluster.brokers.values()) broker.pushMetadata = () => undefined;
    const error = rejection(hw.admin.createTopic({ name: 'bills' }, { signal: stop.signal }));
    await cluster.time.advance(200);
    stop.abort('enough');
    expect(await cluster.run(error)).toMatchObject(cancelled);
  });

  it('reports maybe-written when a group reset is cancelled after a lost response', async () => {
    const reset = { topic: 'orders', to: 'earliest' } as const;
    const error = rejection(hw.groups.reset('billing', reset, { signal: stop.signal }));
    await loseResponseAndCancel(() => cluster.committed.size > 0);
    expect(await cluster.run(error)).toMatchObject(cancelled);
  });

  it.each(['UNAUTHENTICATED', 'PERMISSION_DENIED'] as const)(
    'reports maybe-written when the retry after a lost response fails with %s',
    async (code) => {
      const error = rejection(hw.admin.createTopic({ name: 'bills' }));
      await loseResponse(() => cluster.topics.has('bills'));
      for (const broker of cluster.brokers.values()) broker.denial = code;
      expect(await cluster.run(error)).toMatchObject({ code, outcome: 'maybe-written' });
      const next = await cluster.run(rejection(hw.admin.createTopic({ name: 'letters' })));
      expect(next).toMatchObject({ code, outcome: 'not-written' });
    },
  );
});

describe('admin calls during an outage', () => {
  let cluster: FakeCluster;
  beforeEach(() => {
    cluster = new FakeCluster();
    cluster.createTopic('orders');
  });
  afterEach(() => cluster.close());

  describe('with nodes down', () => {
    it('listTopics reports the error of the surviving broker, not the connection errors', async () => {
      const hw = await cluster.connect();
      cluster.hasController = false;
      for (const id of [2, 3]) cluster.network.crash(`b${id}`, true);
      for (const timeoutMs of [5_000, 6_000, 7_000, 8_000]) {
        const error = await cluster.run(rejection(hw.admin.listTopics({ timeoutMs })));
        expect(error.code).toBe('CONTROLLER_NOT_AVAILABLE');
      }
    });

    it.each([
      ['without follow fails as soon as the broker finds no controller', false, 100],
      ['with follow waits for a controller before failing', true, 60_000],
    ])('events %s', async (_, follow, withinMs) => {
      const hw = await cluster.connect();
      cluster.hasController = false;
      const began = cluster.time.clock.now();
      const events = hw.admin.events({ follow })[Symbol.asyncIterator]();
      const error = await cluster.run(rejection(events.next()), 60_000);
      expect(error.code).toBe('CONTROLLER_NOT_AVAILABLE');
      const tookMs = cluster.time.clock.now() - began;
      expect(tookMs).toBeLessThanOrEqual(withinMs);
      expect(tookMs > 20_000).toBe(follow);
    });

    it('groups.list names the unresponsive node', async () => {
      const hw = await cluster.connect();
      cluster.network.crash('b2', true);
      const error = await cluster.run(rejection(hw.groups.list()));
      expect(error.message).toMatch(/^cannot list the groups coordinated by node 2/);
    });
  });

  it('groups.list stops waiting for a node once it is fenced', async () => {
    const hw = await cluster.connect();
    cluster.network.crash('b2', true);
    const listed = hw.groups.list();
    await cluster.time.advance(2_000);
    cluster.fence(2);
    expect(await cluster.run(listed, 1_000)).toEqual([]);
  });

  it('groups.delete honours timeoutMs while looking for the coordinator', async () => {
    const hw = await cluster.connect();
    for (const id of [1, 2, 3]) cluster.hang(id);
    const error = await cluster.run(
      rejection(hw.groups.delete('billing', { timeoutMs: 1_000 })),
      1_500,
    );
    expect(error.retriable).toBe(true);
  });

  describe('with a hung partition leader', () => {
    async function startDescribe(limits: RequestOptions) {
      cluster.createTopic('bills', 2);
      const hw = await cluster.connect({ brokers: ['b1:9092'] });
      await cluster.run(hw.groups.reset('billing', { topic: 'bills', to: 'earliest' }));
      await cluster.run(hw.producer().send({ topic: 'bills', partition: 0, value: 'a' }));
      cluster.hang(2);
      return { result: hw.groups.describe('billing', limits) };
    }

    it('groups.describe returns within timeoutMs with the lag of the other partitions', async () => {
      const { result } = await startDescribe({ timeoutMs: 1_000 });
      const { partitions } = await cluster.run(result, 1_500);
      expect(partitions.map(({ lagRecords }) => lagRecords)).toEqual([1n, undefined]);
    });

    it('groups.describe is cancelled promptly by its signal', async () => {
      const stop = new AbortController();
      const error = rejection((await startDescribe({ signal: stop.signal })).result);
      await cluster.time.advance(100);
      stop.abort();
      expect((await cluster.run(error, 100)).code).toBe('CANCELLED');
    });
  });
});

describe('admin calls to a leader with stale metadata', () => {
  let cluster: FakeCluster;
  afterEach(() => cluster.close());

  it.each([
    [
      'groups.reset',
      (hw: Client) => hw.groups.reset('billing', { topic: 'orders', to: 'earliest' }),
    ],
    [
      'deleteRecords',
      (hw: Client) => hw.admin.deleteRecords({ topic: 'orders', partition: 0, before: 0n }),
    ],
  ])(
    '%s retries UNKNOWN_TOPIC until the leader catches up or the topic is deleted',
    async (_, call) => {
      cluster = new FakeCluster(1);
      cluster.createTopic('orders');
      const hw = await cluster.connect();
      const leader = cluster.brokers.get(nodeId(1));
      if (leader === undefined) throw new Error('expected broker 1');
      const find = leader.find.bind(leader);
      let knowsTopic = false;
      leader.find = (name) => {
        if (!knowsTopic) throw new HighwaterError('UNKNOWN_TOPIC', 'no such topic');
        return find(name);
      };
      const result = call(hw);
      await cluster.time.advance(100);
      knowsTopic = true;
      expect(await cluster.run<unknown>(result)).toBeTruthy();
      knowsTopic = false;
      const error = rejection(call(hw));
      await cluster.time.advance(100);
      cluster.topics.delete('orders');
      cluster.changed();
      expect(await cluster.run(error, 1_000)).toMatchObject({ code: 'UNKNOWN_TOPIC' });
    },
  );
});
