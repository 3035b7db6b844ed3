import { describe, expect, it } from 'vitest';
import { maxReadBytes } from '../../../../broker/api/fetch/delayed-fetch.ts';
import {
  type FetchResponse,
  fetchService,
} from '../../../../proto/generated/highwater/v1/fetch.ts';
import { limits } from '../../../../proto/model/limits/limits.ts';
import { offset } from '../../../../proto/model/offset.ts';
import { SeededRandom } from '../../../../tools/testing/virtual/seeded-random.ts';
import { oneOf } from '../../../faults/fuzz/random.ts';
import { noPeers } from '../../../support/no-peers.ts';
import { hang, onOperation } from '../../../support/runtime/disk-faults.ts';
import { startLeader } from '../../replication/support/leader-fixture.ts';
import { batch } from '../../storage/batches.ts';
import {
  coldLeader,
  encodedSize,
  read,
  reads,
  serveFetch,
  topicIdAt,
  topicsWithData,
} from './fetch-fixture.ts';

const { maxClientMessageBytes: messageMax } = limits;
const sizes = [1, 1, 1_000, 1_000, 30_000, 100_000, 600_000, messageMax - 500];
const bounds = [0, 1, 200, 2_500, 100_000, 2 ** 20, 2 ** 22];
const sum = (all: readonly number[]): number => all.reduce((value, other) => value + other, 0);

/** Builds a log of very uneven batches. Each has one record, so `lengths` is indexed by offset. */
async function randomLog(random: SeededRandom, tailCacheBytes: number, kinds: number) {
  const leader = await startLeader({}, noPeers, { tailCacheBytes });
  const lengths = [batch({ baseOffset: 0, count: 1, payload: 10 }).length];
  const write = async (payload: number): Promise<void> => {
    lengths.push(batch({ baseOffset: 0, count: 1, payload }).length);
    await leader.produce(1, payload);
    await leader.commit();
  };
  for (let at = 0; at < 10; at++) await write(oneOf(random, sizes.slice(0, kinds)));
  // The topic's limit may be lower than when the batches were written.
  const maxBatchBytes = oneOf(random, [1_024, 2 ** 20, limits.maxBatchBytes]);
  return { ...leader, lengths, write, maxBatchBytes };
}

/** Sends one random fetch, and checks the response against the guarantees in `fetch.proto`. */
async function checkRandomFetch(random: SeededRandom, logs: Log[], node: Node): Promise<void> {
  const ranges = Array.from({ length: 1 + random.below(5) }, () => {
    const log = oneOf(random, logs);
    const from = Math.max(0, log.lengths.length - oneOf(random, [0, 0, 1, 3, 12, 99]));
    const end = from + oneOf(random, [0, 1, 4, Infinity, Infinity, Infinity]);
    return { log, from, end, bound: oneOf(random, bounds) };
  });
  const partitions = ranges.map(({ log, from, end, bound }) => ({
    ...{ ...read, topicId: topicIdAt(logs.indexOf(log)), offset: offset(from), maxBytes: bound },
    endOffset: end === Infinity ? undefined : offset(end),
  }));
  const [minBytes, maxBytes] = [oneOf(random, bounds), oneOf(random, bounds)];
  const request = { maxWaitMs: 1_000, minBytes, maxBytes, level: 'leader', partitions } as const;
  const total = Math.min(maxBytes || 2 ** 20, messageMax - 256 * ranges.length);
  const enough = Math.min(minBytes || 1, total);
  const takenUpTo = (ends: readonly number[]) =>
    ranges.map(({ log, from, end, bound }, at) => {
      const [lengths, taken] = [log.lengths.slice(from, Math.min(end, ends[at] ?? end)), [0]];
      for (const length of lengths) if (sum(taken) < (bound || Infinity)) taken.push(length);
      const next = from + taken.length - 1;
      return { taken, next, isOver: next >= end || sum(taken) >= (bound || Infinity) };
    });
  const responses: FetchResponse[] = [];
  const call = node.channel.unary(fetchService.fetch, request, { timeoutMs: 60_000 });
  void call.then((value) => responses.push(value));
  const hasResponded = async (): Promise<boolean> => {
    for (let round = 0; round < 8 && responses.length === 0; round++) await node.settle(1);
    return responses.length > 0;
  };
  let writes = 0;
  for (; !(await hasResponded()); writes++) {
    const available = takenUpTo([]);
    expect(
      sum(available.flatMap(({ taken }) => taken)),
      'still waiting although minBytes is available',
    ).toBeLessThan(enough);
    expect(
      available.map(({ isOver }) => isOver),
      'still waiting although every partition is at its limit',
    ).toContain(false);
    if (writes === 2) break;
    await oneOf(random, ranges).log.write(oneOf(random, sizes.slice(0, 6)));
  }
  const isEarly = responses.length > 0;
  if (!isEarly) await node.settle(request.maxWaitMs);
  const reply = await call;
  const got = takenUpTo(reply.partitions.map(({ nextOffset }) => nextOffset));
  const lengths = got.flatMap(({ taken }) => taken.slice(1));
  const bytes = Buffer.concat(reply.batches);
  let [position, isFull] = [0, false];
  for (const [at, { log, from, end }] of ranges.entries()) {
    const { taken = [], next = 0, isOver } = got[at] ?? {};
    expect(
      reply.partitions[at],
      'exceeds the partition limit or misreports its position',
    ).toMatchObject({
      ...{ nextOffset: next, batchBytes: sum(taken), ...(next > from && { nextEpoch: 1 }) },
      ...(next > from && { caughtUp: next >= Math.min(end, log.lengths.length) }),
      ...(next < Math.min(end, log.lengths.length) && { caughtUp: false }),
    });
    for (const [index, length] of taken.slice(1).entries()) {
      expect(Number(bytes.readBigInt64BE(position))).toBe(from + index);
      position += length;
    }
    const left = isOver ? undefined : log.lengths[next];
    isFull ||=
      left !== undefined && sum(lengths) + Math.max(left, maxReadBytes) > messageMax - 2_000;
  }
  expect(bytes.length).toBe(position);
  if (lengths.length > 1) expect(encodedSize(reply)).toBeLessThanOrEqual(messageMax);
  expect(
    position - Math.max(0, ...lengths),
    'exceeds max_bytes by more than one batch',
  ).toBeLessThan(total);
  const mayEnd =
    position >= enough || (isFull && position > 0) || got.every(({ isOver }) => isOver);
  expect(mayEnd, 'does not wait for min_bytes').toBe(isEarly);
  // The first partition always makes progress, so a client that rotates the order never starves.
  const first = takenUpTo([])[0]?.taken[1];
  // The exception is a message-sized batch in a topic whose limit has since been lowered.
  const allowsLargestBatch = ranges[0]?.log.maxBatchBytes === limits.maxBatchBytes;
  if (writes === 0 && first !== undefined && (allowsLargestBatch || first < 2 ** 20))
    expect(got[0]?.taken.length, 'the first partition received no batch').toBeGreaterThan(1);
}

type Log = Awaited<ReturnType<typeof randomLog>>;
type Node = Awaited<ReturnType<typeof serveFetch>>;

describe('DelayedFetch', () => {
  it.each([1, 2, 3, 10])(
    'respects its size limits and minBytes for random requests (seed %i)',
    { tags: 'slow' },
    async (seed) => {
      const random = new SeededRandom(seed);
      const logs: Log[] = [];
      for (const tailCacheBytes of [0, 0, 200_000, 2 ** 26])
        logs.push(await randomLog(random, tailCacheBytes, oneOf(random, [4, 6, 7, 8])));
      const taken = logs.map(({ maxBatchBytes }) => maxBatchBytes);
      const node = await serveFetch(logs, taken);
      for (let count = 0; count < 50; count++) {
        await checkRandomFetch(random, logs, node);
        expect(node.traffic.unsentBytes).toBe(0);
      }
    },
  );
});

describe('DelayedFetch when one batch can fill a whole response', () => {
  const defaults = { maxWaitMs: 0, minBytes: 1, maxBytes: 0, level: 'leader' } as const;

  async function warmLeader() {
    const leader = await startLeader();
    await leader.commit();
    return leader;
  }

  it.each([
    ['in memory', warmLeader],
    ['on disk', coldLeader],
  ])('returns small batches of all partitions, read %s', async (_, createLeader) => {
    const leaders = await Promise.all([createLeader(), createLeader(), createLeader()]);
    const { channel, settle } = await serveFetch(leaders, limits.maxBatchBytes);
    const request = { ...defaults, partitions: reads.slice(0, 3) };
    const response = channel.unary(fetchService.fetch, request, { timeoutMs: 60_000 });
    for (let round = 0; round < 5; round++) await settle();
    expect(topicsWithData(await response)).toEqual([0, 1, 2].map(topicIdAt));
  });

  it('wastes at most one disk read on a batch that does not fit', async () => {
    const [small, large, unread] = await Promise.all([warmLeader(), coldLeader(), coldLeader()]);
    await large.produce(1, limits.maxClientMessageBytes - 500);
    await large.commit();
    const stuck = unread.world.disk.faults.add(onOperation('read'), hang);
    const { channel, settle } = await serveFetch([small, large, unread], limits.maxBatchBytes);
    const partitions = reads
      .slice(0, 3)
      .map((entry, at) => ({ ...entry, offset: offset(at === 1 ? 1 : 0), maxBytes: 1 }));
    const request = { ...defaults, partitions };
    const response = channel.unary(fetchService.fetch, request, { timeoutMs: 60_000 });
    for (let round = 0; round < 5; round++) await settle();
    expect(stuck.hitCount).toBe(0);
    expect(topicsWithData(await response)).toEqual([topicIdAt(0)]);
  });

  it('does not let a cached partition displace a large batch on disk that was requested first', async () => {
    const [large, busy] = await Promise.all([coldLeader(), warmLeader()]);
    await large.produce(1, limits.maxClientMessageBytes - 500);
    await large.commit();
    const { channel, settle } = await serveFetch([large, busy], [limits.maxBatchBytes]);
    const partitions = reads.slice(0, 2).map((entry, at) => ({ ...entry, offset: offset(1 - at) }));
    const request = { ...defaults, partitions };
    const response = channel.unary(fetchService.fetch, request, { timeoutMs: 60_000 });
    for (let round = 0; round < 5; round++) await settle();
    expect(topicsWithData(await response)).toEqual([topicIdAt(0)]);
  });
});
