/** Linearizable reads that are given up while no controller answers: no bound counts them (row F31). */
import { expect, it } from 'vitest';
import { PartitionReader } from '../../broker/api/fetch/partition-reader.ts';
import { fetchService } from '../../proto/generated/highwater/v1/fetch.ts';
import { type Revision, revision } from '../../proto/model/offset.ts';
import { ServerUnary } from '../../proto/rpc/server-call.ts';
import type { RpcChannel } from '../../proto/runtime/rpc.ts';
import { coldLeader, count, reads, serveFetch } from '../broker/api/fetch/fetch-fixture.ts';
import { deferred } from '../proto/rpc/stream-probe.ts';
import { liveCount } from '../support/live-heap.ts';

const level = 'linearizable';
const streamed = { level, creditBytes: 1, maxMessageBytes: 0, start: reads, stop: [] } as const;
const unheard = { onMessage() {}, onClose() {} };
const ignore = (): void => undefined;

/** Each asks, and gives up with the signal. */
const ways: Record<string, (channel: RpcChannel, signal: AbortSignal) => void> = {
  'a fetch'(channel, signal) {
    const request = { partitions: reads, maxWaitMs: 0, minBytes: 1, maxBytes: 0, level } as const;
    channel.unary(fetchService.fetch, request, { deadlineMs: 60_000, signal }).catch(ignore);
  },
  'a question for the end'(channel, signal) {
    const at = { kind: 'latest', value: true } as const;
    const request = { partitions: reads.map((read) => ({ ...read, at })), level } as const;
    channel.unary(fetchService.listOffsets, request, { deadlineMs: 60_000, signal }).catch(ignore);
  },
  'a stream that is gone'(channel, signal) {
    const stream = channel.stream(fetchService.fetchStream, unheard);
    stream.send(streamed);
    signal.addEventListener('abort', () => stream.cancel());
  },
  'partitions that a stream has stopped'(channel, signal) {
    const stream = channel.stream(fetchService.fetchStream, unheard);
    stream.send(streamed);
    signal.addEventListener('abort', () => stream.send({ ...streamed, start: [], stop: reads }));
  },
};

it.each(Object.entries(ways))('keeps nothing of %s', async (_, ask) => {
  const round = deferred<Revision>();
  const controller = { committedRevision: () => round.promise };
  const leader = await coldLeader();
  const leaders = Array.from({ length: count }, () => leader);
  const { channel, settle } = await serveFetch(leaders, undefined, { controller });
  const kept = (): number => liveCount(PartitionReader) + liveCount(ServerUnary);
  const before = kept();
  const patience = new AbortController();
  for (let calls = 0; calls < 10; calls++) ask(channel, patience.signal);
  await settle();
  expect(kept() - before).toBeGreaterThanOrEqual(10);
  patience.abort();
  await settle();
  expect(kept() - before).toBeLessThan(5);
  round.resolve(revision(0));
});
