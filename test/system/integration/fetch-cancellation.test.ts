/**
 * Linearizable reads that are cancelled while waiting for the controller must be freed, because
 * they no longer count towards any limit (rule large-subscriptions).
 */
import { expect, it } from 'vitest';
import { PartitionReader } from '../../../broker/api/fetch/partition-reader.ts';
import { fetchService } from '../../../proto/generated/highwater/v1/fetch.ts';
import { type Revision, revision } from '../../../proto/model/offset.ts';
import { ServerUnary } from '../../../proto/rpc/server-call.ts';
import type { RpcChannel } from '../../../proto/runtime/rpc.ts';
import { coldLeader, count, reads, serveFetch } from '../../broker/api/fetch/fetch-fixture.ts';
import { liveCount } from '../../support/live-heap.ts';

const level = 'linearizable';
const streamed = { level, creditBytes: 1, maxMessageBytes: 0, start: reads, stop: [] } as const;
const noopListener = { onMessage() {}, onClose() {} };
const ignore = (): void => undefined;

/** Each scenario starts a read and cancels it when the signal aborts. */
const scenarios: Record<string, (channel: RpcChannel, signal: AbortSignal) => void> = {
  'a cancelled Fetch'(channel, signal) {
    const request = { partitions: reads, maxWaitMs: 0, minBytes: 1, maxBytes: 0, level } as const;
    channel.unary(fetchService.fetch, request, { timeoutMs: 60_000, signal }).catch(ignore);
  },
  'a cancelled ListOffsets'(channel, signal) {
    const at = { kind: 'latest', value: true } as const;
    const request = { partitions: reads.map((read) => ({ ...read, at })), level } as const;
    channel.unary(fetchService.listOffsets, request, { timeoutMs: 60_000, signal }).catch(ignore);
  },
  'a cancelled fetch stream'(channel, signal) {
    const stream = channel.stream(fetchService.fetchStream, noopListener);
    stream.send(streamed);
    signal.addEventListener('abort', () => stream.cancel());
  },
  'partitions removed from a fetch stream'(channel, signal) {
    const stream = channel.stream(fetchService.fetchStream, noopListener);
    stream.send(streamed);
    signal.addEventListener('abort', () => stream.send({ ...streamed, start: [], stop: reads }));
  },
};

it.each(Object.entries(scenarios))(
  'a broker frees the pending linearizable reads of %s',
  async (_, startRead) => {
    const committed = Promise.withResolvers<Revision>();
    const controller = { committedRevision: () => committed.promise };
    const leader = await coldLeader();
    const leaders = Array.from({ length: count }, () => leader);
    const { channel, settle } = await serveFetch(leaders, undefined, { controller });
    const countRetained = (): number => liveCount(PartitionReader) + liveCount(ServerUnary);
    const before = countRetained();
    const cancellation = new AbortController();
    for (let calls = 0; calls < 10; calls++) startRead(channel, cancellation.signal);
    await settle();
    expect(countRetained() - before).toBeGreaterThanOrEqual(10);
    cancellation.abort();
    await settle();
    expect(countRetained() - before).toBeLessThan(5);
    committed.resolve(revision(0));
  },
);
