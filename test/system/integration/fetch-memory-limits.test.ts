/** Fetch requests that are valid individually but together would exhaust a node's memory. */
import { describe, expect, it } from 'vitest';
import { fetchService } from '../../../proto/generated/highwater/v1/fetch.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import { limits } from '../../../proto/model/limits/limits.ts';
import { offset } from '../../../proto/model/offset.ts';
import { coldLeader, read, serveFetch, topicIdAt } from '../../broker/api/fetch/fetch-fixture.ts';

const atEnd = { ...read, topicId: topicIdAt(0), offset: offset(1) };
const times = <Item>(length: number, item: Item): Item[] => Array.from({ length }, () => item);

describe('fetch memory limits', () => {
  it.each([
    ['many partitions', times(15_000, atEnd)],
    ['long names', times(5_000, { ...atEnd, topic: 'x'.repeat(limits.maxRequestNameLength) })],
  ])('rejects large fetches only while others with %s are waiting', async (_, partitions) => {
    const { channel, settle } = await serveFetch([await coldLeader()]);
    const poll = (requested = partitions): Promise<string> => {
      const request = { partitions: requested, maxWaitMs: 1_000, minBytes: 0, maxBytes: 0 };
      return channel
        .unary(fetchService.fetch, { ...request, level: 'leader' }, { timeoutMs: 5_000 })
        .then(
          () => 'answered',
          (caught: unknown) => {
            const { code, outcome } = HighwaterError.from(caught);
            return `${code} ${outcome}`;
          },
        );
    };
    const large = Array.from({ length: 12 }, () => poll());
    await settle(500);
    const small = poll([atEnd]);
    await settle(2_000);
    expect(new Set(await Promise.all(large))).toEqual(
      new Set(['answered', 'OVERLOADED not-written']),
    );
    expect(await small).toBe('answered');
    const later = poll();
    await settle(2_000);
    expect(await later).toBe('answered');
  });

  it('closes a fetch stream when its connection has too many pending partitions', async () => {
    const { channel, settle } = await serveFetch([]);
    const closedWith: unknown[] = [];
    const start = times(limits.maxReadPartitions * 0.9, atEnd);
    const openPausedStream = async () => {
      const stream = channel.stream(fetchService.fetchStream, {
        onMessage() {},
        onClose: (error) => void closedWith.push(error?.code),
      });
      stream.pause();
      stream.send({ start, stop: [], creditBytes: 1, level: 'leader', maxMessageBytes: 0 });
      await settle(100);
      return stream;
    };
    const streams = [
      await openPausedStream(),
      await openPausedStream(),
      await openPausedStream(),
      await openPausedStream(),
      await openPausedStream(),
    ];
    for (const stream of streams) stream.resume();
    await settle(1_000);
    expect(closedWith).toContain('OVERLOADED');
    // Delivered responses and closed streams no longer count towards the limit.
    closedWith.length = 0;
    (await openPausedStream()).resume();
    await settle(1_000);
    expect(closedWith).toEqual([]);
  });
});
