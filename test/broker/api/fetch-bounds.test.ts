/** What one reader makes a node hold is bounded, however many partitions it has to catch up on. */
import { expect, it } from 'vitest';
import { type FetchResponse, fetchService } from '../../../proto/generated/highwater/v1/fetch.ts';
import type { TopicId } from '../../../proto/model/ids.ts';
import { limits } from '../../../proto/model/limits.ts';
import { offset } from '../../../proto/model/offset.ts';
import type { RpcChannel } from '../../../proto/runtime/rpc.ts';
import { startLeader } from '../replication/support/leader-fixture.ts';
import {
  coldLeader,
  coldNode,
  count,
  elsewhere,
  filled,
  nameOf,
  nodeOf,
  read,
  reads,
  sizeOf,
} from './fetch-node.ts';

/** A stream that has asked for all of them, and the partitions of which something has come. */
function readAll(channel: RpcChannel) {
  const received: TopicId[] = [];
  const onMessage = (response: FetchResponse): void => void received.push(...filled(response));
  const stream = channel.stream(fetchService.fetchStream, { onMessage, onClose() {} });
  const asked = { creditBytes: 100e6, level: 'leader', maxMessageBytes: 0 } as const;
  stream.send({ ...asked, start: reads, stop: [] });
  const stop = (stopped: typeof reads): void =>
    void stream.send({ ...asked, start: [], stop: stopped });
  return { received, stop };
}

it('a stream reads a few partitions at a time from the disk, and all of them in the end', async () => {
  const { channel, begun, answer } = await coldNode();
  const { received } = readAll(channel);
  expect(await begun()).toBe(4);
  await answer();
  expect(new Set(received).size).toBe(count);
});

it('what is being read counts until it has come, also for partitions that were stopped', async () => {
  const { channel, begun, answer } = await coldNode();
  const { received, stop } = readAll(channel);
  expect(await begun()).toBe(4);
  stop(reads.slice(0, 4));
  expect(await begun()).toBe(4);
  await answer();
  expect(received.sort()).toEqual(reads.slice(4).map((one) => one.topicId));
});

it('one answer is read from the disk in parts that fit into it, until there is enough', async () => {
  const { channel, begun, answer } = await coldNode();
  const response = channel.unary(
    fetchService.fetch,
    {
      ...{ maxWaitMs: 0, minBytes: 1e6, maxBytes: 3 * limits.targetRpcMessageBytes },
      ...{ level: 'leader', partitions: reads },
    },
    { deadlineMs: 60_000 },
  );
  expect(await begun()).toBe(3);
  await answer();
  expect(filled(await response)).toHaveLength(count);
});

it('a partition that found no room in the answer is not told to be read to its end', async () => {
  const { channel, answer } = await coldNode();
  await answer();
  const response = channel.unary(
    fetchService.fetch,
    {
      ...{ maxWaitMs: 0, minBytes: 1, maxBytes: 10, level: 'leader' },
      partitions: reads.slice(0, 2),
    },
    { deadlineMs: 60_000 },
  );
  await answer();
  const { partitions } = await response;
  expect(partitions).toMatchObject([
    { nextOffset: 1, highWatermark: 1, caughtUp: true },
    { nextOffset: 0, highWatermark: 1, caughtUp: false },
  ]);
});

it('a partition on the disk has its share of an answer beside one that always has something new', async () => {
  const [busy, cold] = await Promise.all([startLeader(), coldLeader()]);
  await busy.commit();
  const { channel, settle } = await nodeOf([busy, cold]);
  const response = channel.unary(
    fetchService.fetch,
    {
      ...{ maxWaitMs: 0, minBytes: 1, maxBytes: 0, level: 'leader' },
      partitions: reads.slice(0, 2),
    },
    { deadlineMs: 60_000 },
  );
  for (let round = 0; round < 3; round++) await settle();
  expect(filled(await response)).toEqual([nameOf(0), nameOf(1)]);
});

it('an answer has its partitions in the order of the request, also those that failed', async () => {
  const { channel, settle } = await nodeOf([await coldLeader()]);
  const response = channel.unary(
    fetchService.fetch,
    {
      ...{ maxWaitMs: 0, minBytes: 1, maxBytes: 10, level: 'leader' },
      partitions: [0, 5, 0].map((at) => ({ ...read, topicId: nameOf(at) })),
    },
    { deadlineMs: 60_000 },
  );
  await settle();
  const { partitions } = await response;
  expect(partitions.map(({ failure }) => failure?.code)).toEqual([
    undefined,
    'LEADER_NOT_AVAILABLE',
    undefined,
  ]);
});

/** What a topic takes may have been lowered since the batches in it were written. */
const lowered = 1024;

it.each([2 ** 20, lowered])(
  'an answer with large batches fits a client that takes 4 MiB, as most do; the topic takes %i',
  async (taken) => {
    const leaders = await Promise.all(Array.from({ length: 5 }, () => startLeader()));
    for (const leader of leaders) {
      await leader.produce(1, 2 ** 20 - 100);
      await leader.commit();
    }
    const { channel, settle } = await nodeOf(leaders, taken);
    const response = channel.unary(
      fetchService.fetch,
      {
        ...{ maxWaitMs: 60_000, minBytes: 4e6, maxBytes: 4 * 2 ** 20, level: 'leader' },
        partitions: reads.slice(0, 5).map((one) => ({ ...one, offset: offset(1) })),
      },
      { deadlineMs: 60_000 },
    );
    await settle();
    const bytes = sizeOf(await response);
    expect(bytes).toBeGreaterThan(2 * 2 ** 20);
    expect(bytes).toBeLessThan(4 * 2 ** 20);
  },
);

const most = limits.maxClientMessageBytes - 1_000;

it.each([most + 500, lowered])(
  'so does each message of a stream, where one batch nearly fills it; the topic takes %i',
  async (taken) => {
    const leaders = await Promise.all([startLeader(), startLeader()]);
    for (const [at, leader] of leaders.entries()) {
      await leader.produce(1, at === 0 ? 300_000 : most);
      await leader.commit();
    }
    const { channel, settle } = await nodeOf(leaders, taken);
    const sizes: number[] = [];
    const onMessage = (one: FetchResponse): void => void sizes.push(sizeOf(one));
    const stream = channel.stream(fetchService.fetchStream, { onMessage, onClose() {} });
    const start = reads.slice(0, 2).map((one) => ({ ...one, offset: offset(1) }));
    stream.send({ creditBytes: 100e6, level: 'leader', maxMessageBytes: 0, start, stop: [] });
    await settle();
    expect(sizes.reduce((sum, bytes) => sum + bytes, 0)).toBeGreaterThan(most + 300_000);
    expect(Math.max(...sizes)).toBeLessThan(4 * 2 ** 20);
  },
);

it('so do messages that tell of very many partitions', async () => {
  const { channel, settle } = await nodeOf([]);
  const sizes: number[] = [];
  let told = 0;
  const onMessage = (one: FetchResponse): void => {
    sizes.push(sizeOf(one));
    told += one.partitions.length;
  };
  const stream = channel.stream(fetchService.fetchStream, { onMessage, onClose() {} });
  const asked = { creditBytes: 100e6, level: 'leader', maxMessageBytes: 0, stop: [] } as const;
  const start = elsewhere(limits.maxRepeatedElements);
  for (let at = 0; at < 2; at++) stream.send({ ...asked, start });
  for (let round = 0; round < 10; round++) await settle();
  expect(told).toBe(2 * limits.maxRepeatedElements);
  expect(Math.max(...sizes)).toBeLessThan(4 * 2 ** 20);
});

it('partitions that are not read are told of in messages no larger than was asked for', async () => {
  const { channel, settle } = await nodeOf([]);
  const messages: FetchResponse[] = [];
  const onMessage = (one: FetchResponse): void => void messages.push(one);
  const stream = channel.stream(fetchService.fetchStream, { onMessage, onClose() {} });
  const asked = { creditBytes: 1, level: 'leader', maxMessageBytes: 16_384, stop: [] } as const;
  stream.send({ ...asked, start: elsewhere(500) });
  await settle();
  expect(messages.flatMap(({ partitions }) => partitions)).toHaveLength(500);
  expect(Math.max(...messages.map(sizeOf))).toBeLessThanOrEqual(16_384);
});

it('a stream brings nothing of a read that ends where it begins', async () => {
  const leader = await startLeader();
  await leader.commit();
  const { channel, settle } = await nodeOf([leader]);
  const received: FetchResponse['partitions'][number][] = [];
  const onMessage = (one: FetchResponse): void => void received.push(...one.partitions);
  const stream = channel.stream(fetchService.fetchStream, { onMessage, onClose() {} });
  const start = [{ ...read, topicId: nameOf(0), endOffset: offset(0) }];
  stream.send({ creditBytes: 1e6, level: 'leader', maxMessageBytes: 0, start, stop: [] });
  await settle();
  expect(received).toMatchObject([{ batchBytes: 0, nextOffset: 0 }]);
});

it('a partition that is far behind takes no more of an answer than its read allows, and leaves the rest', async () => {
  const leaders = await Promise.all([startLeader(), startLeader(), startLeader()]);
  for (const leader of leaders) {
    for (let at = 0; at < 10; at++) await leader.produce(1, 1_000);
    await leader.commit();
  }
  const { channel, settle } = await nodeOf(leaders);
  const response = channel.unary(
    fetchService.fetch,
    {
      ...{ maxWaitMs: 60_000, minBytes: 1, maxBytes: 7_500, level: 'leader' },
      partitions: reads.slice(0, 3).map((one) => ({ ...one, offset: offset(1), maxBytes: 2_500 })),
    },
    { deadlineMs: 60_000 },
  );
  await settle();
  expect((await response).partitions.map(({ nextOffset }) => nextOffset)).toEqual([3, 3, 3]);
});

it.each([
  [100_000, 15, 12],
  [1_000_000, 2, 2],
])(
  'a bound above one read of the log is used up by batches of %i',
  async (bytes, batches, next) => {
    const leader = await startLeader();
    for (let at = 0; at < batches; at++) await leader.produce(1, bytes);
    await leader.commit();
    const { channel, settle } = await nodeOf([leader]);
    const partitions = [{ ...read, topicId: nameOf(0), offset: offset(1), maxBytes: 2 ** 20 }];
    const response = channel.unary(
      fetchService.fetch,
      { maxWaitMs: 0, minBytes: 1, maxBytes: 2 ** 22, level: 'leader', partitions },
      { deadlineMs: 60_000 },
    );
    await settle();
    expect((await response).partitions).toMatchObject([{ nextOffset: next }]);
  },
);

it.each([2_000, 2_025, 2_050])(
  'small batches and their part stay within a message of %i bytes',
  async (maxMessageBytes) => {
    const leader = await startLeader();
    for (let at = 1; at < 100; at++) await leader.produce(1, 10);
    await leader.commit();
    const { channel, settle } = await nodeOf([leader]);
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
    expect(Math.max(...messages.map(sizeOf))).toBeLessThanOrEqual(maxMessageBytes);
  },
);
