/** Fetches drawn from a seed, over logs of very unequal batches, are held against what `fetch.proto` promises. */
import { expect, it } from 'vitest';
import { type FetchResponse, fetchService } from '../../../proto/generated/highwater/v1/fetch.ts';
import { limits } from '../../../proto/model/limits.ts';
import { offset } from '../../../proto/model/offset.ts';
import { oneOf } from '../../chaos/faults/fault.ts';
import { noPeers } from '../../support/no-peers.ts';
import { SeededRandom } from '../../support/runtime/seeded-random.ts';
import { startLeader } from '../replication/support/leader-fixture.ts';
import { batch } from '../storage/batches.ts';
import { nameOf, nodeOf, read, sizeOf } from './fetch-node.ts';

const { maxClientMessageBytes: messageMax, targetRpcMessageBytes: readMax } = limits;
const sizes = [1, 1, 1_000, 1_000, 30_000, 100_000, 600_000, messageMax - 500];
const bounds = [0, 1, 200, 2_500, 100_000, 2 ** 20, 2 ** 22];
const sum = (all: readonly number[]): number => all.reduce((one, other) => one + other, 0);

/** Each batch has one record, so `lengths` are by offset. */
async function logOf(random: SeededRandom, tailCacheBytes: number, kinds: number) {
  const leader = await startLeader({}, noPeers, { tailCacheBytes });
  const lengths = [batch({ baseOffset: 0, count: 1, payload: 10 }).length];
  const write = async (payload: number): Promise<void> => {
    lengths.push(batch({ baseOffset: 0, count: 1, payload }).length);
    await leader.produce(1, payload);
    await leader.commit();
  };
  for (let at = 0; at < 10; at++) await write(oneOf(random, sizes.slice(0, kinds)));
  // What a topic takes may have been lowered since.
  const batchBytesMax = oneOf(random, [1_024, 2 ** 20, limits.maxBatchBytes]);
  return { ...leader, lengths, write, batchBytesMax };
}

async function fetchOne(random: SeededRandom, logs: Log[], node: Node): Promise<void> {
  const asked = Array.from({ length: 1 + random.below(5) }, () => {
    const log = oneOf(random, logs);
    const from = Math.max(0, log.lengths.length - oneOf(random, [0, 0, 1, 3, 12, 99]));
    const end = from + oneOf(random, [0, 1, 4, Infinity, Infinity, Infinity]);
    return { log, from, end, bound: oneOf(random, bounds) };
  });
  const partitions = asked.map(({ log, from, end, bound }) => ({
    ...{ ...read, topicId: nameOf(logs.indexOf(log)), offset: offset(from), maxBytes: bound },
    endOffset: end === Infinity ? undefined : offset(end),
  }));
  const [minBytes, maxBytes] = [oneOf(random, bounds), oneOf(random, bounds)];
  const request = { maxWaitMs: 1_000, minBytes, maxBytes, level: 'leader', partitions } as const;
  const total = Math.min(maxBytes || 2 ** 20, messageMax - 256 * asked.length);
  const enough = Math.min(minBytes || 1, total);
  const takenUpTo = (ends: readonly number[]) =>
    asked.map(({ log, from, end, bound }, at) => {
      const [lengths, taken] = [log.lengths.slice(from, Math.min(end, ends[at] ?? end)), [0]];
      for (const length of lengths) if (sum(taken) < (bound || Infinity)) taken.push(length);
      const next = from + taken.length - 1;
      return { taken, next, isOver: next >= end || sum(taken) >= (bound || Infinity) };
    });
  const answers: FetchResponse[] = [];
  const call = node.channel.unary(fetchService.fetch, request, { deadlineMs: 60_000 });
  void call.then((one) => answers.push(one));
  const isAnswered = async (): Promise<boolean> => {
    for (let round = 0; round < 8 && answers.length === 0; round++) await node.settle(1);
    return answers.length > 0;
  };
  let writes = 0;
  for (; !(await isAnswered()); writes++) {
    const there = takenUpTo([]);
    expect(sum(there.flatMap(({ taken }) => taken)), 'waits with enough').toBeLessThan(enough);
    expect(
      there.map(({ isOver }) => isOver),
      'waits for nothing',
    ).toContain(false);
    if (writes === 2) break;
    await oneOf(random, asked).log.write(oneOf(random, sizes.slice(0, 6)));
  }
  const isEarly = answers.length > 0;
  if (!isEarly) await node.settle(request.maxWaitMs);
  const answer = await call;
  const got = takenUpTo(answer.partitions.map(({ nextOffset }) => nextOffset));
  const lengths = got.flatMap(({ taken }) => taken.slice(1));
  const bytes = Buffer.concat(answer.batches);
  let [place, isFull] = [0, false];
  for (const [at, { log, from, end }] of asked.entries()) {
    const { taken = [], next = 0, isOver } = got[at] ?? {};
    expect(answer.partitions[at], 'passes its bound, or tells what is not so').toMatchObject({
      ...{ nextOffset: next, batchBytes: sum(taken), ...(next > from && { nextEpoch: 1 }) },
      ...(next > from && { caughtUp: next >= Math.min(end, log.lengths.length) }),
      ...(next < Math.min(end, log.lengths.length) && { caughtUp: false }),
    });
    for (const [index, length] of taken.slice(1).entries()) {
      expect(Number(bytes.readBigInt64BE(place))).toBe(from + index);
      place += length;
    }
    const left = isOver ? undefined : log.lengths[next];
    isFull ||= left !== undefined && sum(lengths) + Math.max(left, readMax) > messageMax - 2_000;
  }
  expect(bytes.length).toBe(place);
  if (lengths.length > 1) expect(sizeOf(answer)).toBeLessThanOrEqual(messageMax);
  expect(place - Math.max(0, ...lengths), 'passes max_bytes').toBeLessThan(total);
  const mayEnd = place >= enough || (isFull && place > 0) || got.every(({ isOver }) => isOver);
  expect(mayEnd, 'does not wait for min_bytes').toBe(isEarly);
  // So a reader that asks again and again gets everything, whatever the others have.
  const first = takenUpTo([])[0]?.taken[1];
  // A batch that fills a message is not expected where the topic takes none so long any more.
  const isForeseen = asked[0]?.log.batchBytesMax === limits.maxBatchBytes;
  if (writes === 0 && first !== undefined && (isForeseen || first < 2 ** 20))
    expect(got[0]?.taken.length, 'the first gets nothing').toBeGreaterThan(1);
}

type Log = Awaited<ReturnType<typeof logOf>>;
type Node = Awaited<ReturnType<typeof nodeOf>>;

it.each([1, 2, 3, 10])(
  'a Fetch keeps its bounds and waits as it was asked to, seed %i',
  async (seed) => {
    const random = new SeededRandom(seed);
    const logs: Log[] = [];
    for (const tailCacheBytes of [0, 0, 200_000, 2 ** 26])
      logs.push(await logOf(random, tailCacheBytes, oneOf(random, [4, 6, 7, 8])));
    const taken = logs.map(({ batchBytesMax }) => batchBytesMax);
    const node = await nodeOf(logs, taken);
    for (let count = 0; count < 50; count++) {
      await fetchOne(random, logs, node);
      expect(node.traffic.unsentBytes).toBe(0);
    }
  },
);
