/** Row F34 of the bad-input table: writes that wait for a follower which does not answer. */
import { expect, it } from 'vitest';
import { failureOf } from '../../../broker/api/failure.ts';
import { serveStream } from '../../../broker/api/produce-stream.ts';
import { WaitingWrites } from '../../../broker/api/waiting-writes.ts';
import {
  type PartitionWrite,
  type ProduceRequest,
  type ProduceResponse,
  produceService,
} from '../../../proto/generated/highwater/v1/produce.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import { partitionNumber } from '../../../proto/model/ids.ts';
import { leaderEpoch, offset } from '../../../proto/model/offset.ts';
import { ServerStream, ServerUnary } from '../../../proto/rpc/server-call.ts';
import type { RpcChannel } from '../../../proto/runtime/rpc.ts';
import { liveBufferBytes, liveCount, liveHeapBytes } from '../../support/live-heap.ts';
import { MemoryRpcFixture } from '../../support/rpc/memory-rpc-fixture.ts';
import { startLeader } from '../replication/support/leader-fixture.ts';
import { batch } from '../storage/batches.ts';
import { topic } from '../storage/log-world.ts';
import { produceBed } from './produce-bed.ts';

const bounds = { pendingWritesPauseThreshold: 512, maxPendingWrites: 2048 };

const times = <Item>(length: number, item: Item): Item[] => Array.from({ length }, () => item);

async function stalledNode(within = bounds) {
  const { driver, world, commit } = await startLeader();
  const bed = produceBed(driver, 'orders', within);
  const { address } = await bed.start();
  const place = { topicId: driver.topicId, topic: '', partition: driver.partition };
  const settle = async (): Promise<void> => {
    await bed.time.advance(100);
    await world.settle();
  };
  const request = (writes: Partial<PartitionWrite>[], batches: Buffer[] = []): ProduceRequest => {
    const partitions = writes.map((write) => ({ ...place, records: [], batchBytes: 0, ...write }));
    return { requestId: 1, acks: 'all', timeoutMs: 0, partitions, batches };
  };
  const dial = (host: string): RpcChannel =>
    bed.network.host(host, bed.time.clockFor(host)).connector.connect(address, 'test');
  const sequenced = (baseSequence: number): ProduceRequest => {
    const bytes = batch({ baseOffset: 0, producerId: 7, producerEpoch: 0, baseSequence });
    return request([{ batchBytes: bytes.length }], [bytes]);
  };
  const level = { acks: 'semi-sync', replicas: 0, timeoutMs: 120_000 } as const;
  const question = { ...place, ...level, leaderEpoch: leaderEpoch(1), endOffset: offset(1) };
  return { driver, world, question, commit, settle, request, sequenced, dial };
}

const codesOf = ({ partitions }: ProduceResponse): string[] => [
  ...new Set(
    partitions.map(({ outcome }) => {
      if (outcome?.kind !== 'failure') return 'written';
      return `${outcome.value.code}${outcome.value.maybeWritten ? ', maybe written' : ''}`;
    }),
  ),
];

function streamOf(channel: RpcChannel, heard: string[] = []) {
  return channel.stream(produceService.produceStream, {
    onMessage: (response) => void heard.push(...codesOf(response)),
    onClose() {},
  });
}

const ways = {
  stream: (channel: RpcChannel, request: ProduceRequest) => void streamOf(channel).send(request),
  call: (channel: RpcChannel, request: ProduceRequest) =>
    void channel.unary(produceService.produce, request, { deadlineMs: 60_000 }),
};

it.each(['stream', 'call'] as const)('keeps no records of a %s that waits', async (way) => {
  const { driver, settle, request, dial } = await stalledNode();
  const many = request(times(5, { records: times(10_000, { headers: [] }) }));
  const before = liveHeapBytes();
  for (let at = 0; at < 6; at++) ways[way](dial(`c${at}`), many);
  await settle();
  expect(driver.log.endOffset).toBe(300_001);
  expect(liveHeapBytes() - before).toBeLessThan(8e6);
});

it('keeps no message for a duplicate that waits', async () => {
  const { driver, settle, sequenced, dial } = await stalledNode();
  const first = sequenced(0);
  const partitions = first.partitions.map((write) => ({ ...write, topic: 'x'.repeat(4e6) }));
  const padded = { ...first, partitions };
  const heard: string[] = [];
  streamOf(dial('first'), heard).send(first);
  await settle();
  const before = liveBufferBytes();
  for (let at = 0; at < 8; at++) streamOf(dial(`c${at}`), heard).send(padded);
  await settle();
  expect([driver.log.endOffset, heard]).toEqual([2, []]);
  expect(liveBufferBytes() - before).toBeLessThan(8e6);
});

const one = { records: [{ headers: [] }] };

it('keeps no call and no stream for a write whose caller has gone', async () => {
  const { driver, question, settle, request, dial } = await stalledNode();
  const channel = dial('c');
  const kept = (): number[] => [liveCount(ServerUnary), liveCount(ServerStream)];
  const before = kept();
  for (let at = 0; at < 10; at++) {
    const patience = new AbortController();
    const options = { deadlineMs: 60_000, signal: patience.signal };
    channel.unary(produceService.produce, request([one]), options).catch(() => undefined);
    channel.unary(produceService.awaitStored, question, options).catch(() => undefined);
    const stream = streamOf(channel);
    stream.send(request([one]));
    await settle();
    patience.abort();
    stream.cancel();
  }
  await settle();
  for (const [at, count] of kept().entries()) expect(count - (before[at] ?? 0)).toBeLessThan(5);
  expect(driver.log.endOffset).toBe(21);
});

it('counts questions for semi-sync whose callers have gone until they are decided', async () => {
  const few = { pendingWritesPauseThreshold: 5, maxPendingWrites: 10 };
  const { driver, world, question, settle, dial } = await stalledNode(few);
  const askAndGo = async (channel: RpcChannel): Promise<string> => {
    const patience = new AbortController();
    const options = { deadlineMs: 60_000, signal: patience.signal };
    const code = channel.unary(produceService.awaitStored, question, options).then(
      () => 'answered',
      (caught: unknown) => HighwaterError.from(caught).code,
    );
    await settle();
    patience.abort();
    await settle();
    return code;
  };
  const greedy = dial('greedy');
  const heard: string[] = [];
  for (let at = 0; at < 12; at++) heard.push(await askAndGo(greedy));
  expect(heard).toEqual([...times(10, 'CANCELLED'), ...times(2, 'OVERLOADED')]);
  expect(await askAndGo(dial('modest'))).toBe('CANCELLED');

  driver.step({ kind: 'tick', nowMs: world.clock.now() + 200_000, ableToServeMs: 10 });
  await settle();
  expect(await askAndGo(greedy)).toBe('CANCELLED');
});

it('stops reading who has most of what waits, reads the others, and goes on once it is decided', async () => {
  const { driver, commit, settle, request, dial } = await stalledNode();
  const each = bounds.pendingWritesPauseThreshold / 2;
  const heard: string[] = [];
  const greedy = streamOf(dial('greedy'), heard);
  for (let sent = 0; sent < 4; sent++) greedy.send(request(times(each, one)));
  await settle();
  const modest = streamOf(dial('modest'), heard);
  for (let sent = 0; sent < 5; sent++) modest.send(request(times(10, one)));
  await settle();
  expect([driver.log.endOffset, heard]).toEqual([1 + 3 * each + 50, []]);

  await commit();
  await settle();
  expect([driver.log.endOffset, heard]).toEqual([1 + 4 * each + 50, times(8, 'written')]);
});

it('refuses who has filled the node by streams that are gone; no write is lost or overtaken', async () => {
  const { driver, commit, settle, request, sequenced, dial } = await stalledNode();
  const greedy = dial('greedy');
  const heard: string[] = [];
  const producer = streamOf(greedy, heard);
  producer.send(sequenced(0));
  const each = bounds.maxPendingWrites / 16;
  for (let opened = 0; opened < 16; opened++) {
    const stream = streamOf(greedy);
    // With the producer's they are as many as may wait.
    stream.send(request(times(opened === 0 ? each - 1 : each, one)));
    await settle();
    stream.cancel();
  }
  const full = 1 + bounds.maxPendingWrites;
  const ask = async (channel: RpcChannel, asked: ProduceRequest): Promise<string[]> => {
    const answer = channel.unary(produceService.produce, asked, { deadlineMs: 1_000 });
    await settle();
    return codesOf(await answer);
  };
  expect(await ask(greedy, sequenced(0))).toEqual(['OVERLOADED, maybe written']);
  producer.send(sequenced(1));
  producer.send(sequenced(2));
  await settle();
  expect([driver.log.endOffset, heard]).toEqual([full, ['OVERLOADED']]);

  // What waits for nothing is taken, and so is what stays within its share.
  expect(await ask(greedy, { ...request([one]), acks: 'none' })).toEqual(['written']);
  streamOf(dial('modest')).send(request(times(10, one)));
  await settle();
  expect(driver.log.endOffset).toBe(full + 11);

  await commit();
  await settle();
  expect(heard).toEqual(['OVERLOADED', 'written', 'OUT_OF_ORDER_SEQUENCE']);
  producer.send(sequenced(1));
  producer.send(sequenced(2));
  await settle();
  expect(driver.log.endOffset).toBe(full + 13);
});

it('stops reading a stream of which too many bytes wait, and goes on once they are decided', async () => {
  const { driver, commit, settle, request, dial } = await stalledNode();
  const bytes = batch({ baseOffset: 0, payload: 1e6 });
  const heard: string[] = [];
  const stream = streamOf(dial('c'), heard);
  for (let at = 0; at < 22; at++) {
    stream.send(request([{ batchBytes: bytes.length }], [bytes]));
    await settle();
  }
  expect(driver.log.endOffset).toBeLessThan(20);
  for (let round = 0; round < 3; round++) await settle().then(commit);
  expect(heard).toEqual(times(22, 'written'));
});

it('stops reading who does not read its answers, and goes on once it does', async () => {
  const bed = new MemoryRpcFixture();
  const place = { topicId: topic, partition: partitionNumber(0) };
  const value = failureOf('INVALID_REQUEST', { message: 'x'.repeat(1e6) });
  let taken = 0;
  bed.server.stream(produceService.produceStream, (stream, { remote }) =>
    serveStream(stream, new WaitingWrites().ofCall(remote), ({ requestId }, done) => {
      taken++;
      done({ requestId, partitions: [{ ...place, outcome: { kind: 'failure', value } }] });
    }),
  );
  const stream = streamOf(await bed.start());
  stream.pause();
  for (let requestId = 0; requestId < 20; requestId++)
    stream.send({ requestId, acks: 'all', timeoutMs: 0, partitions: [], batches: [] });
  await bed.time.advance(100);
  expect(taken).toBeLessThan(10);
  stream.resume();
  await bed.time.advance(100);
  expect(taken).toBe(20);
});

it('a write that waits for nothing is answered only where a part of it has failed', async () => {
  const { settle, request, dial } = await stalledNode();
  const heard: string[] = [];
  const stream = streamOf(dial('c'), heard);
  const good = { records: [{ headers: [] }] };
  for (const writes of [[good], [good, {}]]) stream.send({ ...request(writes), acks: 'none' });
  await settle();
  expect(heard).toEqual(['written', 'INVALID_REQUEST']);
});
