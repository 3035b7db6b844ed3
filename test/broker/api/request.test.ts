import { afterEach, beforeEach, describe, expect, it, onTestFinished } from 'vitest';
import { TrafficStats } from '../../../broker/api/traffic.ts';
import { fetchService } from '../../../proto/generated/highwater/v1/fetch.ts';
import { metadataService } from '../../../proto/generated/highwater/v1/metadata.ts';
import { produceService } from '../../../proto/generated/highwater/v1/produce.ts';
import { leaderEpoch, offset, revision } from '../../../proto/model/offset.ts';
import type { RpcChannel, UnaryMethod } from '../../../proto/runtime/rpc.ts';
import { rejection } from '../../client/support/rejection.ts';
import { after, state, topicWith } from '../../proto/metadata/metadata-builders.ts';
import { GrpcFixture } from '../../proto/rpc/grpc/grpc-fixture.ts';
import { SlowWork } from '../../proto/rpc/grpc/slow-work.ts';
import { MemoryRpcFixture } from '../../support/rpc/memory-rpc-fixture.ts';
import { startLeader } from '../replication/support/leader-fixture.ts';
import {
  FakeMetadata,
  fakePartitions,
  hostedTopic,
  serveApi,
  singlePartition,
} from './api-fixture.ts';
import { topicsWithData } from './fetch/fetch-fixture.ts';

const callers = 20;
const deadline = { timeoutMs: 100_000 };
const ignoreAll = { onMessage() {}, onClose() {} };

async function connectClients(rpc: GrpcFixture): Promise<RpcChannel[]> {
  onTestFinished(() => rpc.close());
  await rpc.start();
  return Array.from({ length: callers }, () => rpc.channel());
}

async function metadataNode() {
  const work = new SlowWork();
  const rpc = new GrpcFixture({ clock: work.clock });
  const source = new FakeMetadata();
  // Every response reads this property, which makes building it slow.
  Object.defineProperty(source, 'activeController', { get: () => work.do() });
  const seen = { waiting: 0 };
  const watch = source.watch.bind(source);
  source.watch = (callback) => {
    seen.waiting++;
    const stop = watch(callback);
    return () => {
      seen.waiting--;
      stop();
    };
  };
  serveApi(rpc.server, work.clock, { metadata: source });
  const next = after(source.image, topicWith(state([1, 2])));
  return {
    work,
    seen,
    next,
    change: () => source.publish(next),
    channels: await connectClients(rpc),
  };
}

async function fetchNode() {
  const work = new SlowWork();
  const rpc = new GrpcFixture({ clock: work.clock });
  const { driver, produce, commit } = await startLeader();
  const { topicId, partition } = driver;
  const topic = hostedTopic(topicId, 'orders');
  const seen = { waiting: 0 };
  const partitions = fakePartitions(() => {
    seen.waiting++;
    return { kind: 'hosted', topic, replica: driver };
  });
  const traffic = new TrafficStats();
  traffic.recordFetch = () => work.do();
  serveApi(rpc.server, work.clock, { partitions, traffic });
  const write = async (): Promise<void> => {
    await expect.poll(() => seen.waiting).toBe(callers);
    await produce();
    await commit();
  };
  const reads = [{ topicId, topic: '', partition, offset: offset(0), maxBytes: 0 }];
  return { work, reads, write, channels: await connectClients(rpc) };
}

describe('many waiting requests that become ready at once', () => {
  it('GetMetadata spreads responses that await one revision over event-loop ticks', async () => {
    const { work, seen, next, change, channels } = await metadataNode();
    const request = { topics: [], minRevision: next.revision, linearizable: false };
    const responses = channels.map((channel) =>
      channel.unary(metadataService.getMetadata, request, deadline),
    );
    await expect.poll(() => seen.waiting).toBe(callers);
    change();
    for (const reply of await Promise.all(responses)) expect(reply.topics).toHaveLength(1);
    expect(work.maxPerTick).toBeLessThanOrEqual(2);
  });

  it('GetMetadata drops requests cancelled while they wait for a revision', async () => {
    const { seen, next, channels } = await metadataNode();
    const request = { topics: [], minRevision: next.revision, linearizable: false };
    const abort = new AbortController();
    const options = { ...deadline, signal: abort.signal };
    const responses = channels.map((channel) =>
      channel.unary(metadataService.getMetadata, request, options),
    );
    await expect.poll(() => seen.waiting).toBe(callers);
    abort.abort();
    await Promise.allSettled(responses);
    await expect.poll(() => seen.waiting).toBe(0);
  });

  it('GetMetadata does not build responses for requests cancelled while queued', async () => {
    const { work, seen, next, change, channels } = await metadataNode();
    const request = { topics: [], minRevision: next.revision, linearizable: false };
    const send = async (options = {}) =>
      channels[0]?.unary(metadataService.getMetadata, request, { ...deadline, ...options });
    const abort = new AbortController();
    const responses = channels.map(() => send({ signal: abort.signal }));
    await expect.poll(() => seen.waiting).toBe(callers);
    change();
    await Promise.race(responses);
    abort.abort();
    // This request is queued behind the others on the same connection.
    await send();
    expect(work.count).toBeLessThan(callers);
  });

  it('WatchMetadata spreads the updates for one change over event-loop ticks', async () => {
    const { work, change, channels } = await metadataNode();
    const request = { revision: revision(0), topics: [], acceptsChunks: false };
    for (const channel of channels)
      channel.stream(metadataService.watchMetadata, ignoreAll).send(request);
    await expect.poll(() => work.count).toBe(callers);
    change();
    await expect.poll(() => work.count).toBe(2 * callers);
    expect(work.maxPerTick).toBeLessThanOrEqual(2);
  });

  it('Fetch spreads the responses woken by one write over event-loop ticks', async () => {
    const { work, reads, write, channels } = await fetchNode();
    const request = { partitions: reads, maxWaitMs: 60_000, minBytes: 1, maxBytes: 0 };
    const responses = channels.map((channel) =>
      channel.unary(fetchService.fetch, { ...request, level: 'leader' }, deadline),
    );
    await write();
    for (const reply of await Promise.all(responses)) expect(topicsWithData(reply)).toHaveLength(1);
    expect(work.maxPerTick).toBeLessThanOrEqual(2);
  });

  it('FetchStream spreads the streams woken by one write over event-loop ticks', async () => {
    const { work, reads, write, channels } = await fetchNode();
    const request = { start: reads, stop: [], creditBytes: 1e6, maxMessageBytes: 0 };
    for (const channel of channels)
      channel.stream(fetchService.fetchStream, ignoreAll).send({ ...request, level: 'leader' });
    await write();
    await expect.poll(() => work.count).toBe(callers);
    expect(work.maxPerTick).toBeLessThanOrEqual(2);
  });
});

describe('request cancellation', () => {
  let rpc: MemoryRpcFixture;

  beforeEach(() => {
    rpc = new MemoryRpcFixture();
  });

  afterEach(() => rpc.close());

  /**
   * `cancelAndCountTimers` cancels a request after 100 ms, and returns how many timers it leaked.
   */
  async function leader() {
    const { driver } = await startLeader();
    serveApi(rpc.server, rpc.serverClock, { partitions: singlePartition(driver) });
    const cancelAndCountTimers = async <Request, Response>(
      method: UnaryMethod<Request, Response>,
      request: Request,
    ): Promise<number> => {
      const channel = await rpc.start();
      const nothing = { partitions: [], level: 'any' } as const;
      await rpc.settled(channel.unary(fetchService.listOffsets, nothing, { timeoutMs: 100 }));
      await rpc.time.advance(100);
      const baseline = rpc.time.pendingCount;
      const stop = new AbortController();
      const options = { timeoutMs: 60_000, signal: stop.signal };
      const reply = rejection(channel.unary(method, request, options));
      await rpc.time.advance(100);
      expect(rpc.time.pendingCount).toBeGreaterThan(baseline);
      stop.abort();
      expect(await rpc.settled(reply)).toMatchObject({ code: 'CANCELLED' });
      await rpc.time.advance(100);
      return rpc.time.pendingCount - baseline;
    };
    const target = { topicId: driver.topicId, topic: '', partition: driver.partition };
    return { cancelAndCountTimers, target };
  }

  it('leaves no timer behind for a long-polling Fetch', async () => {
    const { cancelAndCountTimers, target } = await leader();
    const leaked = await cancelAndCountTimers(fetchService.fetch, {
      ...{ maxWaitMs: 60_000, minBytes: 1, maxBytes: 0, level: 'any' },
      partitions: [{ ...target, offset: offset(0), maxBytes: 0 }],
    });
    expect(leaked).toBe(0);
  });

  it('leaves no timer behind for an AwaitStored that waits for replicas', async () => {
    const { cancelAndCountTimers, target } = await leader();
    const leaked = await cancelAndCountTimers(produceService.awaitStored, {
      ...{ ...target, leaderEpoch: leaderEpoch(1), endOffset: offset(1) },
      ...{ acks: 'all', replicas: 3, timeoutMs: 60_000 },
    });
    expect(leaked).toBe(0);
  });
});
