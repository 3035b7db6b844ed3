import { describe, expect, it } from 'vitest';
import { maxReadBytes } from '../../../../broker/api/fetch/delayed-fetch.ts';
import { itemsPerStep } from '../../../../broker/api/request.ts';
import {
  type FetchResponse,
  fetchService,
} from '../../../../proto/generated/highwater/v1/fetch.ts';
import { createFailure } from '../../../../proto/model/failure.ts';
import type { TopicId } from '../../../../proto/model/ids.ts';
import { limits } from '../../../../proto/model/limits/limits.ts';
import { offset } from '../../../../proto/model/offset.ts';
import type { RpcChannel } from '../../../../proto/runtime/rpc.ts';
import { oncePerTick } from '../../../../proto/runtime/tick.ts';
import { startLeader } from '../../replication/support/leader-fixture.ts';
import { apiFixture, fakePartitions } from '../api-fixture.ts';
import {
  coldLeader,
  count,
  elsewhere,
  encodedSize,
  read,
  reads,
  serveFetch,
  serveStalledDisks,
  topicIdAt,
  topicsWithData,
} from './fetch-fixture.ts';

/** Streams all partitions, and records the topics for which batches arrive. */
function readAll(channel: RpcChannel) {
  const received: TopicId[] = [];
  const onMessage = (response: FetchResponse): void =>
    void received.push(...topicsWithData(response));
  const stream = channel.stream(fetchService.fetchStream, { onMessage, onClose() {} });
  const defaults = { creditBytes: 100e6, level: 'leader', maxMessageBytes: 0 } as const;
  stream.send({ ...defaults, start: reads, stop: [] });
  const stop = (stopped: typeof reads): void =>
    void stream.send({ ...defaults, start: [], stop: stopped });
  return { received, stop };
}

describe('fetch size limits', () => {
  it('a stream limits the bytes read from disk at once, and still reads every partition', async () => {
    const { channel, startedReads, releaseDisks } = await serveStalledDisks();
    const { received } = readAll(channel);
    expect(await startedReads()).toBe(4);
    await releaseDisks();
    expect(new Set(received).size).toBe(count);
  });

  it('a fetch stream counts a disk read against its limit even after the partition is stopped', async () => {
    const { channel, startedReads, releaseDisks } = await serveStalledDisks();
    const { received, stop } = readAll(channel);
    expect(await startedReads()).toBe(4);
    stop(reads.slice(0, 4));
    expect(await startedReads()).toBe(4);
    await releaseDisks();
    expect(received.sort()).toEqual(reads.slice(4).map((entry) => entry.topicId));
  });

  it('a fetch starts only as many disk reads as fit in maxBytes, until it has minBytes', async () => {
    const { channel, startedReads, releaseDisks } = await serveStalledDisks();
    const response = channel.unary(
      fetchService.fetch,
      {
        ...{ maxWaitMs: 0, minBytes: 1e6, maxBytes: 3 * maxReadBytes },
        ...{ level: 'leader', partitions: reads },
      },
      { timeoutMs: 60_000 },
    );
    expect(await startedReads()).toBe(3);
    await releaseDisks();
    expect(topicsWithData(await response)).toHaveLength(count);
  });

  it('a fetch does not report a partition that did not fit as caught up', async () => {
    const { channel, releaseDisks } = await serveStalledDisks();
    await releaseDisks();
    const response = channel.unary(
      fetchService.fetch,
      {
        ...{ maxWaitMs: 0, minBytes: 1, maxBytes: 10, level: 'leader' },
        partitions: reads.slice(0, 2),
      },
      { timeoutMs: 60_000 },
    );
    await releaseDisks();
    const { partitions } = await response;
    expect(partitions).toMatchObject([
      { nextOffset: 1, highWatermark: 1, caughtUp: true },
      { nextOffset: 0, highWatermark: 1, caughtUp: false },
    ]);
  });

  it('a fetch returns both a partition read from disk and one read from the cache', async () => {
    const [busy, cold] = await Promise.all([startLeader(), coldLeader()]);
    await busy.commit();
    const { channel, settle } = await serveFetch([busy, cold]);
    const response = channel.unary(
      fetchService.fetch,
      {
        ...{ maxWaitMs: 0, minBytes: 1, maxBytes: 0, level: 'leader' },
        partitions: reads.slice(0, 2),
      },
      { timeoutMs: 60_000 },
    );
    for (let round = 0; round < 3; round++) await settle();
    expect(topicsWithData(await response)).toEqual([topicIdAt(0), topicIdAt(1)]);
  });

  it('a fetch returns partitions in request order, including failed ones', async () => {
    const { channel, settle } = await serveFetch([await coldLeader()]);
    const response = channel.unary(
      fetchService.fetch,
      {
        ...{ maxWaitMs: 0, minBytes: 1, maxBytes: 10, level: 'leader' },
        partitions: [0, 5, 0].map((at) => ({ ...read, topicId: topicIdAt(at) })),
      },
      { timeoutMs: 60_000 },
    );
    await settle();
    const { partitions } = await response;
    expect(partitions.map(({ failure }) => failure?.code)).toEqual([
      undefined,
      'LEADER_NOT_AVAILABLE',
      undefined,
    ]);
  });

  /** A topic's `max.message.bytes` may have been lowered after its batches were written. */
  const lowered = 1024;

  it.each([2 ** 20, lowered])(
    'a fetch response with large batches stays below 4 MiB when max.message.bytes is %i',
    async (maxBatchBytes) => {
      const leaders = await Promise.all(Array.from({ length: 5 }, () => startLeader()));
      for (const leader of leaders) {
        await leader.produce(1, 2 ** 20 - 100);
        await leader.commit();
      }
      const { channel, settle } = await serveFetch(leaders, maxBatchBytes);
      const response = channel.unary(
        fetchService.fetch,
        {
          ...{ maxWaitMs: 60_000, minBytes: 4e6, maxBytes: 4 * 2 ** 20, level: 'leader' },
          partitions: reads.slice(0, 5).map((entry) => ({ ...entry, offset: offset(1) })),
        },
        { timeoutMs: 60_000 },
      );
      await settle();
      const bytes = encodedSize(await response);
      expect(bytes).toBeGreaterThan(2 * 2 ** 20);
      expect(bytes).toBeLessThan(4 * 2 ** 20);
    },
  );

  const nearMaxBytes = limits.maxClientMessageBytes - 1_000;

  it.each([nearMaxBytes + 500, lowered])(
    'a stream message stays below 4 MiB with a near-maximum batch when max.message.bytes is %i',
    async (maxBatchBytes) => {
      const leaders = await Promise.all([startLeader(), startLeader()]);
      for (const [at, leader] of leaders.entries()) {
        await leader.produce(1, at === 0 ? 300_000 : nearMaxBytes);
        await leader.commit();
      }
      const { channel, settle } = await serveFetch(leaders, maxBatchBytes);
      const sizes: number[] = [];
      const onMessage = (message: FetchResponse): void => void sizes.push(encodedSize(message));
      const stream = channel.stream(fetchService.fetchStream, { onMessage, onClose() {} });
      const start = reads.slice(0, 2).map((entry) => ({ ...entry, offset: offset(1) }));
      stream.send({ creditBytes: 100e6, level: 'leader', maxMessageBytes: 0, start, stop: [] });
      await settle();
      expect(sizes.reduce((sum, bytes) => sum + bytes, 0)).toBeGreaterThan(nearMaxBytes + 300_000);
      expect(Math.max(...sizes)).toBeLessThan(4 * 2 ** 20);
    },
  );

  it('a stream message stays below 4 MiB with very many failed partitions', {
    tags: 'slow',
  }, async () => {
    const { channel, settle } = await serveFetch([]);
    const sizes: number[] = [];
    let reported = 0;
    const onMessage = (message: FetchResponse): void => {
      sizes.push(encodedSize(message));
      reported += message.partitions.length;
    };
    const stream = channel.stream(fetchService.fetchStream, { onMessage, onClose() {} });
    const defaults = { creditBytes: 100e6, level: 'leader', maxMessageBytes: 0, stop: [] } as const;
    const start = elsewhere(limits.maxRepeatedElements);
    for (let at = 0; at < 2; at++) stream.send({ ...defaults, start });
    for (let round = 0; round < 10; round++) await settle();
    expect(reported).toBe(2 * limits.maxRepeatedElements);
    expect(Math.max(...sizes)).toBeLessThan(4 * 2 ** 20);
  });

  it('a stream splits partition failures to respect maxMessageBytes', async () => {
    const { channel, settle } = await serveFetch([]);
    const messages: FetchResponse[] = [];
    const onMessage = (message: FetchResponse): void => void messages.push(message);
    const stream = channel.stream(fetchService.fetchStream, { onMessage, onClose() {} });
    const defaults = {
      creditBytes: 1,
      level: 'leader',
      maxMessageBytes: 16_384,
      stop: [],
    } as const;
    stream.send({ ...defaults, start: elsewhere(500) });
    await settle();
    expect(messages.flatMap(({ partitions }) => partitions)).toHaveLength(500);
    expect(Math.max(...messages.map(encodedSize))).toBeLessThanOrEqual(16_384);
  });

  it('a stream returns no batches for an empty range', async () => {
    const leader = await startLeader();
    await leader.commit();
    const { channel, settle } = await serveFetch([leader]);
    const received: FetchResponse['partitions'][number][] = [];
    const onMessage = (message: FetchResponse): void => void received.push(...message.partitions);
    const stream = channel.stream(fetchService.fetchStream, { onMessage, onClose() {} });
    const start = [{ ...read, topicId: topicIdAt(0), endOffset: offset(0) }];
    stream.send({ creditBytes: 1e6, level: 'leader', maxMessageBytes: 0, start, stop: [] });
    await settle();
    expect(received).toMatchObject([{ batchBytes: 0, nextOffset: 0 }]);
  });

  it('a fetch respects the maxBytes of each partition, leaving space for the others', async () => {
    const leaders = await Promise.all([startLeader(), startLeader(), startLeader()]);
    for (const leader of leaders) {
      for (let at = 0; at < 10; at++) await leader.produce(1, 1_000);
      await leader.commit();
    }
    const { channel, settle } = await serveFetch(leaders);
    const response = channel.unary(
      fetchService.fetch,
      {
        ...{ maxWaitMs: 60_000, minBytes: 1, maxBytes: 7_500, level: 'leader' },
        partitions: reads
          .slice(0, 3)
          .map((entry) => ({ ...entry, offset: offset(1), maxBytes: 2_500 })),
      },
      { timeoutMs: 60_000 },
    );
    await settle();
    expect((await response).partitions.map(({ nextOffset }) => nextOffset)).toEqual([3, 3, 3]);
  });

  it.each([
    [200_000, 15, 12],
    [2_000_000, 2, 2],
  ])(
    'a fetch fills a partition limit larger than one log read with batches of %i bytes',
    async (bytes, batches, next) => {
      const leader = await startLeader();
      for (let at = 0; at < batches; at++) await leader.produce(1, bytes);
      await leader.commit();
      const { channel, settle } = await serveFetch([leader]);
      const partitions = [
        { ...read, topicId: topicIdAt(0), offset: offset(1), maxBytes: 2 * maxReadBytes },
      ];
      const response = channel.unary(
        fetchService.fetch,
        { maxWaitMs: 0, minBytes: 1, maxBytes: 2 ** 22, level: 'leader', partitions },
        { timeoutMs: 60_000 },
      );
      await settle();
      expect((await response).partitions).toMatchObject([{ nextOffset: next }]);
    },
  );

  it.each([2_000, 2_025, 2_050])(
    'a stream keeps small batches and their header within a maxMessageBytes of %i',
    async (maxMessageBytes) => {
      const leader = await startLeader();
      for (let at = 1; at < 100; at++) await leader.produce(1, 10);
      await leader.commit();
      const { channel, settle } = await serveFetch([leader]);
      const messages: FetchResponse[] = [];
      const onMessage = (response: FetchResponse): void => void messages.push(response);
      const stream = channel.stream(fetchService.fetchStream, { onMessage, onClose() {} });
      stream.send({
        creditBytes: 1e6,
        level: 'leader',
        maxMessageBytes,
        start: reads.slice(0, 1),
        stop: [],
      });
      await settle();
      expect(messages.at(-1)?.partitions).toMatchObject([{ nextOffset: 100 }]);
      expect(Math.max(...messages.map(encodedSize))).toBeLessThanOrEqual(maxMessageBytes);
    },
  );
});

describe('a fetch of thousands of partitions', () => {
  const partitions = elsewhere(3 * itemsPerStep);
  const streamDefaults = { creditBytes: 1e6, level: 'leader', maxMessageBytes: 0 } as const;

  /** Counts the partitions that are looked up in each tick. */
  async function serveCountingLookups() {
    const perTick = [0];
    const rpc = apiFixture({
      partitions: fakePartitions(() => {
        perTick.push((perTick.pop() ?? 0) + 1);
        countNextTick();
        return { kind: 'failed', failure: createFailure('NOT_LEADER') };
      }),
    });
    const countNextTick = oncePerTick(rpc.serverClock, () => void perTick.push(0));
    return { rpc, channel: await rpc.start(), perTick };
  }

  it('opens them over several ticks, and answers in request order', async () => {
    const { rpc, channel, perTick } = await serveCountingLookups();
    const response = channel.unary(
      fetchService.fetch,
      { partitions, maxWaitMs: 0, minBytes: 0, maxBytes: 0, level: 'leader' },
      { timeoutMs: 60_000 },
    );
    await rpc.time.advance(100);
    expect((await response).partitions.map(({ partition }) => partition)).toEqual(
      partitions.map(({ partition }) => partition),
    );
    expect(Math.max(...perTick)).toBe(itemsPerStep);
  });

  it('starts them over several ticks on a stream, before those of the next message', async () => {
    const { rpc, channel, perTick } = await serveCountingLookups();
    const answered: number[] = [];
    const stream = channel.stream(fetchService.fetchStream, {
      onMessage: (message) => void answered.push(...message.partitions.map((at) => at.partition)),
      onClose() {},
    });
    stream.send({ ...streamDefaults, start: partitions, stop: [] });
    stream.send({ ...streamDefaults, start: elsewhere(1), stop: [] });
    await rpc.time.advance(100);
    expect(answered).toEqual([...partitions.map(({ partition }) => partition), 0]);
    expect(Math.max(...perTick)).toBeLessThanOrEqual(itemsPerStep + 1);
  });
});
