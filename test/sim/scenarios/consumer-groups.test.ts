import { describe, expect, it } from 'vitest';
import { openClient } from '../../../client/client.ts';
import type { ConsumerEvent } from '../../../client/consumer/consumer-options.ts';
import type { ReadRecord } from '../../../client/records/read-record.ts';
import { fetchService } from '../../../proto/generated/highwater/v1/fetch.ts';
import { groupService } from '../../../proto/generated/highwater/v1/group.ts';
import { nextRecord } from '../../client/support/records.ts';
import { rejection } from '../../client/support/rejection.ts';
import { startCluster } from './setup.ts';

describe('Consumer.close timeout', () => {
  /** Starts a consumer that has processed `a` without committing, and handles `b` with `last`. */
  async function setUp(last: () => Promise<void>, closeTimeoutMs = 5_000) {
    const { world, cluster, client } = await startCluster(['controller', 'broker'], 2_000);
    const run = <Value>(promise: Promise<Value>) => world.time.complete(promise, 30_000);
    await run(client.admin.createTopic({ name: 't', partitions: 1 }));
    for (const value of 'ab') await run(client.producer().send({ topic: 't', value }));
    const events: ConsumerEvent[] = [];
    const consumer = client.consumer({
      ...{ group: 'g', topics: ['t'], from: 'earliest', autoCommitIntervalMs: 60_000 },
      closeTimeoutMs,
      onEvent: (event) => void events.push(event),
    });
    let begun = 0;
    void consumer.run(() => (++begun === 2 ? last() : undefined));
    await world.time.runUntil(() => begun === 2, 30_000);
    const failures = () => events.filter(({ kind }) => kind === 'commit-failed');
    return { cluster, client, run, consumer, failures };
  }

  it('reports an unanswered final commit as failed', async () => {
    const { cluster, run, consumer, failures } = await setUp(() => Promise.resolve());
    cluster.node(2)?.kill();
    await run(consumer.close());
    expect(failures()).toMatchObject([{ error: { code: 'CLOSED', outcome: 'maybe-written' } }]);
  });

  it.each([5_000, 200])(
    'commits processed records within %i ms although a handler hangs',
    async (ms) => {
      const { client, run, consumer, failures } = await setUp(
        () => new Promise(() => undefined),
        ms,
      );
      await run(consumer.close());
      expect((await run(client.groups.describe('g'))).partitions).toMatchObject([
        { committedOffset: 1n },
      ]);
      expect(failures()).toEqual([]);
    },
  );
});

describe('a member that half-closes its stream right after leaving', () => {
  const hello = {
    ...{ group: 'g', memberId: 'm', instanceId: '', assignor: '', clientId: '' },
    ...{ topics: ['t'], topicPattern: '', sessionTimeoutMs: 0, generation: 0 },
  };

  it('sees the stream close only once the leave is committed', { tags: 'slow' }, async () => {
    const roles = ['controller', 'broker', 'broker', 'broker'] as const;
    const { world, cluster, client } = await startCluster(roles, 2_000);
    const run = <Value>(promise: Promise<Value>) => world.time.complete(promise, 30_000);
    await run(client.admin.createTopic({ name: 't', partitions: 1 }));
    await run(client.groups.reset('g', { topic: 't', to: 'earliest' }));
    const { connector } = cluster.clientRuntime('w');
    const any = connector.connect(cluster.addresses[0] ?? '', 'control');
    const { nodeId, host, port } = await run(
      any.unary(groupService.findCoordinator, { group: 'g' }, { timeoutMs: 30_000 }),
    );
    const closedWith: unknown[] = [];
    const stream = connector.connect(`${host}:${port}`, 'control').stream(groupService.join, {
      onMessage() {},
      onClose: (error) => void closedWith.push(error),
    });
    stream.send({ message: { kind: 'hello', value: hello } });
    await world.time.advance(300);

    const followers = cluster.brokers.filter(({ id }) => id !== nodeId);
    for (const node of followers) node.pause();
    stream.send({ message: { kind: 'leave', value: {} } });
    stream.end();
    await world.time.advance(300);
    expect(closedWith).toEqual([]);
    for (const node of followers) node.resume();
    await world.time.advance(300);
    expect(closedWith).toEqual([undefined]);
  });
});

describe('a group offset that was reset without a leader epoch', () => {
  it('is returned by FetchOffsets as a valid fetch position', async () => {
    const { world, cluster, client } = await startCluster(['controller', 'broker'], 2_000);
    const run = <Value>(promise: Promise<Value>) => world.time.complete(promise, 30_000);
    await run(client.admin.createTopic({ name: 't', partitions: 1 }));
    const producer = client.producer();
    for (const value of ['a', 'b', 'c']) await run(producer.send({ topic: 't', value }));
    await run(client.groups.reset('g', { topic: 't', to: { offset: 2n } }));
    const { connector } = cluster.clientRuntime('w');
    const channel = connector.connect(cluster.addresses[0] ?? '', 'control');
    const options = { timeoutMs: 30_000 };

    const offsetsRequest = { group: 'g', partitions: [], generation: 0 };
    const { offsets } = await run(
      channel.unary(groupService.fetchOffsets, offsetsRequest, options),
    );
    const partitions = offsets.flatMap(({ position, ...target }) =>
      position === undefined
        ? []
        : [{ ...target, offset: position.offset, offsetEpoch: position.leaderEpoch, maxBytes: 0 }],
    );
    const request = { partitions, maxWaitMs: 0, minBytes: 0, maxBytes: 0, level: 'any' } as const;
    const response = await run(channel.unary(fetchService.fetch, request, options));
    expect(response.partitions).toMatchObject([{ nextOffset: 3, nextEpoch: 1 }]);
  });
});

describe('a member paused for longer than the connection keepalive', () => {
  it('keeps its partitions until its session times out', { tags: 'slow' }, async () => {
    const { world, cluster, client } = await startCluster(
      ['controller', 'broker', 'broker', 'broker'],
      2_000,
    );
    const { time } = world;
    const run = <Result>(work: Promise<Result>) => time.complete(work, 30_000);
    await run(client.admin.createTopic({ name: 't', partitions: 1 }));
    await run(client.producer().send({ topic: 't', value: 'a' }));
    const runtime = cluster.clientRuntime('m');
    const { clock } = runtime;
    const own = await run(openClient(runtime, { brokers: cluster.addresses }));
    const options = {
      group: 'g',
      topics: ['t'],
      from: 'earliest',
      sessionTimeoutMs: 25_000,
    } as const;
    const member = own.consumer(options);
    const first = await run(member[Symbol.asyncIterator]().next());
    const other = client.consumer(options);
    void other.run(() => undefined);
    await time.advance(1_000);

    clock.pause();
    await time.advance(20_000);
    expect(other.assignment).toEqual([]);
    clock.resume();
    await run(member.commit(first.value as ReadRecord));

    await time.advance(1_000);
    clock.pause();
    await time.advance(26_000);
    expect(other.assignment).toEqual([{ topic: 't', partition: 0 }]);
  });
});

describe('an offset commit whose response is lost', () => {
  it('fails as maybe-written when the retry is rejected', async () => {
    const { world, cluster, client } = await startCluster(['controller', 'broker'], 2_000);
    const run = <Value>(promise: Promise<Value>) => world.time.complete(promise, 30_000);
    await run(client.admin.createTopic({ name: 't', partitions: 1 }));
    await run(client.producer().send({ topic: 't', value: 'v' }));
    const options = {
      group: 'g',
      topics: ['t'],
      from: 'earliest',
      sessionTimeoutMs: 2_000,
    } as const;
    const consumer = client.consumer(options);
    const record = await run(nextRecord(consumer[Symbol.asyncIterator]()));

    cluster.rpc.hold('host-2', 'c');
    const failure = rejection(consumer.commit(record));
    await world.time.advance(8_000);
    cluster.rpc.release('host-2', 'c');
    const { code, outcome } = await run(failure);
    expect((await run(client.groups.describe('g'))).partitions).toMatchObject([
      { committedOffset: 1n },
    ]);
    expect(code).toMatch(/UNKNOWN_MEMBER|STALE_GENERATION/);
    expect(outcome).toBe('maybe-written');
  });
});
