/** Bad-input case rule waiting-writes: writes pile up behind an unresponsive follower. */
import { describe, expect, it } from 'vitest';
import {
  type PartitionWrite,
  type ProduceRequest,
  type ProduceResponse,
  produceService,
} from '../../../../proto/generated/highwater/v1/produce.ts';
import { HighwaterError } from '../../../../proto/model/errors.ts';
import { createFailure } from '../../../../proto/model/failure.ts';
import { partitionNumber } from '../../../../proto/model/ids.ts';
import { leaderEpoch, offset } from '../../../../proto/model/offset.ts';
import { ServerStream, ServerUnary } from '../../../../proto/rpc/server-call.ts';
import type { RpcChannel } from '../../../../proto/runtime/rpc.ts';
import { batchOfSize } from '../../../proto/records/records.ts';
import { liveBufferBytes, liveCount, liveHeapBytes } from '../../../support/live-heap.ts';
import { startLeader } from '../../replication/support/leader-fixture.ts';
import { topic } from '../../storage/log-world.ts';
import { apiFixture, fakePartitions, singlePartition } from '../api-fixture.ts';

const writeLimits = { pendingWritesPauseThreshold: 512, maxPendingWrites: 2048 };

const times = <Item>(length: number, item: Item): Item[] => Array.from({ length }, () => item);

async function stalledNode(overrides = writeLimits) {
  const { driver, world, commit } = await startLeader();
  const rpc = apiFixture({ partitions: singlePartition(driver), limits: overrides });
  const { address } = await rpc.start();
  const target = { topicId: driver.topicId, topic: '', partition: driver.partition };
  const settle = async (): Promise<void> => {
    await rpc.time.advance(100);
    await world.settle();
  };
  const request = (writes: Partial<PartitionWrite>[], batches: Buffer[] = []): ProduceRequest => {
    const partitions = writes.map((write) => ({ ...target, records: [], batchBytes: 0, ...write }));
    return { requestId: 1, acks: 'all', timeoutMs: 0, partitions, batches };
  };
  const dial = (host: string): RpcChannel =>
    rpc.network.host(host, rpc.time.clockFor(host)).connector.connect(address, 'test');
  const sequenced = (baseSequence: number): ProduceRequest => {
    const bytes = batchOfSize(0, { producerId: 7, producerEpoch: 0, baseSequence });
    return request([{ batchBytes: bytes.length }], [bytes]);
  };
  const level = { acks: 'semi-sync', replicas: 0, timeoutMs: 120_000 } as const;
  const awaitRequest = { ...target, ...level, leaderEpoch: leaderEpoch(1), endOffset: offset(1) };
  return { driver, world, awaitRequest, commit, settle, request, sequenced, dial };
}

const outcomeCodes = ({ partitions }: ProduceResponse): string[] => [
  ...new Set(
    partitions.map(({ outcome }) => {
      if (outcome?.kind !== 'failure') return 'written';
      return `${outcome.value.code}${outcome.value.maybeWritten ? ', maybe written' : ''}`;
    }),
  ),
];

function openStream(channel: RpcChannel, received: string[] = []) {
  return channel.stream(produceService.produceStream, {
    onMessage: (response) => void received.push(...outcomeCodes(response)),
    onClose() {},
  });
}

const senders = {
  stream: (channel: RpcChannel, request: ProduceRequest) => void openStream(channel).send(request),
  call: (channel: RpcChannel, request: ProduceRequest) =>
    void channel.unary(produceService.produce, request, { timeoutMs: 60_000 }),
};

describe('produce requests awaiting acknowledgement', () => {
  it.each(['stream', 'call'] as const)(
    'frees the record buffers of a pending %s',
    { tags: 'slow' },
    async (method) => {
      const { driver, settle, request, dial } = await stalledNode();
      const many = request(times(5, { records: times(10_000, { headers: [] }) }));
      const before = liveHeapBytes();
      for (let at = 0; at < 6; at++) senders[method](dial(`c${at}`), many);
      await settle();
      expect(driver.log.logEndOffset).toBe(300_001);
      expect(liveHeapBytes() - before).toBeLessThan(8e6);
    },
  );

  it('frees the request buffer of a pending duplicate', { tags: 'slow' }, async () => {
    const { driver, settle, sequenced, dial } = await stalledNode();
    const first = sequenced(0);
    const partitions = first.partitions.map((write) => ({ ...write, topic: 'x'.repeat(4e6) }));
    const padded = { ...first, partitions };
    const received: string[] = [];
    openStream(dial('first'), received).send(first);
    await settle();
    const before = liveBufferBytes();
    for (let at = 0; at < 8; at++) openStream(dial(`c${at}`), received).send(padded);
    await settle();
    expect([driver.log.logEndOffset, received]).toEqual([2, []]);
    expect(liveBufferBytes() - before).toBeLessThan(8e6);
  });

  const singleRecord = { records: [{ headers: [] }] };

  it('does not retain the call or stream of a write whose client has gone', {
    tags: 'slow',
  }, async () => {
    const { driver, awaitRequest, settle, request, dial } = await stalledNode();
    const channel = dial('c');
    const kept = (): number[] => [liveCount(ServerUnary), liveCount(ServerStream)];
    const before = kept();
    for (let at = 0; at < 10; at++) {
      const abort = new AbortController();
      const options = { timeoutMs: 60_000, signal: abort.signal };
      channel
        .unary(produceService.produce, request([singleRecord]), options)
        .catch(() => undefined);
      channel.unary(produceService.awaitStored, awaitRequest, options).catch(() => undefined);
      const stream = openStream(channel);
      stream.send(request([singleRecord]));
      await settle();
      abort.abort();
      stream.cancel();
    }
    await settle();
    for (const [at, count] of kept().entries()) expect(count - (before[at] ?? 0)).toBeLessThan(5);
    expect(driver.log.logEndOffset).toBe(21);
  });

  it('counts cancelled semi-sync AwaitStored requests until they complete', async () => {
    const few = { pendingWritesPauseThreshold: 5, maxPendingWrites: 10 };
    const { driver, world, awaitRequest, settle, dial } = await stalledNode(few);
    const sendAndCancel = async (channel: RpcChannel): Promise<string> => {
      const abort = new AbortController();
      const options = { timeoutMs: 60_000, signal: abort.signal };
      const code = channel.unary(produceService.awaitStored, awaitRequest, options).then(
        () => 'responded',
        (caught: unknown) => HighwaterError.from(caught).code,
      );
      await settle();
      abort.abort();
      await settle();
      return code;
    };
    const greedy = dial('greedy');
    const received: string[] = [];
    for (let at = 0; at < 12; at++) received.push(await sendAndCancel(greedy));
    expect(received).toEqual([...times(10, 'CANCELLED'), ...times(2, 'OVERLOADED')]);
    expect(await sendAndCancel(dial('modest'))).toBe('CANCELLED');

    driver.step({ kind: 'timer', nowMs: world.clock.now() + 200_000, ableToServeMs: 10 });
    await settle();
    expect(await sendAndCancel(greedy)).toBe('CANCELLED');
  });

  it('pauses only the connection that exceeds its share of the pending-write limit', async () => {
    const { driver, commit, settle, request, dial } = await stalledNode();
    const each = writeLimits.pendingWritesPauseThreshold / 2;
    const received: string[] = [];
    const greedy = openStream(dial('greedy'), received);
    for (let sent = 0; sent < 4; sent++) greedy.send(request(times(each, singleRecord)));
    await settle();
    const modest = openStream(dial('modest'), received);
    for (let sent = 0; sent < 5; sent++) modest.send(request(times(10, singleRecord)));
    await settle();
    expect([driver.log.logEndOffset, received]).toEqual([1 + 3 * each + 50, []]);

    await commit();
    await settle();
    expect([driver.log.logEndOffset, received]).toEqual([1 + 4 * each + 50, times(8, 'written')]);
  });

  it('rejects writes on a connection whose closed streams have used up the pending-write limit', async () => {
    const { driver, commit, settle, request, sequenced, dial } = await stalledNode();
    const greedy = dial('greedy');
    const received: string[] = [];
    const producer = openStream(greedy, received);
    producer.send(sequenced(0));
    const each = writeLimits.maxPendingWrites / 16;
    for (let opened = 0; opened < 16; opened++) {
      const stream = openStream(greedy);
      // Together with the producer's write, these reach the limit exactly.
      stream.send(request(times(opened === 0 ? each - 1 : each, singleRecord)));
      await settle();
      stream.cancel();
    }
    const full = 1 + writeLimits.maxPendingWrites;
    const send = async (channel: RpcChannel, message: ProduceRequest): Promise<string[]> => {
      const reply = channel.unary(produceService.produce, message, { timeoutMs: 1_000 });
      await settle();
      return outcomeCodes(await reply);
    };
    expect(await send(greedy, sequenced(0))).toEqual(['OVERLOADED, maybe written']);
    producer.send(sequenced(1));
    producer.send(sequenced(2));
    await settle();
    expect([driver.log.logEndOffset, received]).toEqual([full, ['OVERLOADED']]);

    // Writes with acks=none are still accepted, as are connections within their share.
    expect(await send(greedy, { ...request([singleRecord]), acks: 'none' })).toEqual(['written']);
    openStream(dial('modest')).send(request(times(10, singleRecord)));
    await settle();
    expect(driver.log.logEndOffset).toBe(full + 11);

    await commit();
    await settle();
    expect(received).toEqual(['OVERLOADED', 'written', 'OUT_OF_ORDER_SEQUENCE']);
    producer.send(sequenced(1));
    producer.send(sequenced(2));
    await settle();
    expect(driver.log.logEndOffset).toBe(full + 13);
  });

  it('pauses a stream with too many unacknowledged bytes, and resumes it after acknowledgement', {
    tags: 'slow',
  }, async () => {
    const { driver, commit, settle, request, dial } = await stalledNode();
    const bytes = batchOfSize(1e6);
    const received: string[] = [];
    const stream = openStream(dial('c'), received);
    for (let at = 0; at < 22; at++) {
      stream.send(request([{ batchBytes: bytes.length }], [bytes]));
      await settle();
    }
    expect(driver.log.logEndOffset).toBeLessThan(20);
    for (let round = 0; round < 3; round++) await settle().then(commit);
    expect(received).toEqual(times(22, 'written'));
  });

  it('pauses a stream whose client is not reading responses, and resumes it when it does', async () => {
    const write = {
      topicId: topic,
      topic: '',
      partition: partitionNumber(0),
      records: [],
      batchBytes: 0,
    };
    const failure = createFailure('INVALID_REQUEST', { message: 'x'.repeat(1e6) });
    let accepted = 0;
    const partitions = fakePartitions(() => {
      accepted++;
      return { kind: 'failed', failure };
    });
    const rpc = apiFixture({ partitions });
    const stream = openStream(await rpc.start());
    stream.pause();
    for (let requestId = 0; requestId < 20; requestId++)
      stream.send({ requestId, acks: 'all', timeoutMs: 0, partitions: [write], batches: [] });
    await rpc.time.advance(100);
    expect(accepted).toBeLessThan(10);
    stream.resume();
    await rpc.time.advance(100);
    expect(accepted).toBe(20);
  });

  it('responds to an acks=none write only if a partition failed', async () => {
    const { settle, request, dial } = await stalledNode();
    const received: string[] = [];
    const stream = openStream(dial('c'), received);
    const good = { records: [{ headers: [] }] };
    for (const writes of [[good], [good, {}]]) stream.send({ ...request(writes), acks: 'none' });
    await settle();
    expect(received).toEqual(['written', 'INVALID_REQUEST']);
  });
});
