import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { FetchRequest, fetchService } from '../../../../proto/generated/highwater/v1/fetch.ts';
import { groupService } from '../../../../proto/generated/highwater/v1/group.ts';
import { produceService } from '../../../../proto/generated/highwater/v1/produce.ts';
import type { HighwaterError } from '../../../../proto/model/errors.ts';
import { partitionNumber, type TopicId } from '../../../../proto/model/ids.ts';
import { limits } from '../../../../proto/model/limits/limits.ts';
import { offset } from '../../../../proto/model/offset.ts';
import type {
  RpcChannel,
  RpcCodec,
  StreamMethod,
  UnaryMethod,
} from '../../../../proto/runtime/rpc.ts';
import { sleep } from '../../../../proto/runtime/sleep.ts';
import { failure } from '../../../proto/rpc/rpc-fixture.ts';
import { MemoryRpcFixture } from '../../../support/rpc/memory-rpc-fixture.ts';
import { apiFixture, serveApi, singlePartition } from '../../api/api-fixture.ts';
import { startLeader } from '../../replication/support/leader-fixture.ts';

const timeoutMs = 5_000;
const largest = Number.MAX_SAFE_INTEGER;
/** A partition of an unknown topic. */
const named = { topicId: '' as TopicId, topic: 'nowhere', partition: partitionNumber(0) };
const read = { ...named, offset: offset(largest), maxBytes: 0 };
const write = { ...named, batchBytes: 0, records: [] };

function times<Item>(count: number, item: Item): Item[] {
  return Array.from({ length: count }, () => item);
}

describe('gRPC listener with hostile input', () => {
  let rpc: MemoryRpcFixture;
  let channel: RpcChannel;

  beforeEach(async () => {
    rpc = apiFixture();
    channel = await rpc.start();
  });

  afterEach(() => rpc.close());

  const fetchRequest = { partitions: [read], maxWaitMs: 0, minBytes: 0, maxBytes: 0 };

  it('responds immediately to a fetch of an unknown topic with maximum offset, sizes and wait', async () => {
    const maxUint32 = 2 ** 32 - 1;
    const request = { maxWaitMs: maxUint32, minBytes: maxUint32, maxBytes: maxUint32 };
    const started = rpc.clientClock.now();
    const { partitions } = await rpc.settled(
      channel.unary(
        fetchService.fetch,
        { ...fetchRequest, ...request, level: 'leader' },
        { timeoutMs },
      ),
    );
    // The broker has no metadata yet, so it cannot report the topic as unknown.
    expect(partitions[0]?.failure?.code).toBe('LEADER_NOT_AVAILABLE');
    expect(rpc.clientClock.now() - started).toBeLessThan(timeoutMs);
  });

  it.each([
    ['-1', 'ffffffffffffffffff01'],
    ['2^53', '8080808080808010'],
    ['2^63', '80808080808080808001'],
  ])('rejects offset %s, which is not a non-negative safe integer', async (_what, varint) => {
    const target = Buffer.concat([Buffer.of(0x12, 1, 0x61, 0x20), Buffer.from(varint, 'hex')]);
    const request = Buffer.concat([Buffer.of(0x0a, target.length), target]);
    const error = await failure(rpc, channel.unary(rawFetch, request, { timeoutMs }));
    expect(error).toMatchObject({ code: 'INVALID_REQUEST', outcome: 'not-written' });
  });

  it('rejects a fetch or produce that lists too many partitions', async () => {
    const reads = { ...fetchRequest, level: 'leader' as const };
    const partitions = times(limits.maxRepeatedElements + 1, read);
    const fetched = channel.unary(fetchService.fetch, { ...reads, partitions }, { timeoutMs });
    expect(await failure(rpc, fetched)).toMatchObject({ code: 'INVALID_REQUEST' });
    const writes = times(limits.maxRepeatedElements + 1, write);
    const produced = channel.unary(
      produceService.produce,
      { requestId: 1, acks: 'all', timeoutMs: 0, partitions: writes, batches: [] },
      { timeoutMs },
    );
    expect(await failure(rpc, produced)).toMatchObject({ code: 'INVALID_REQUEST' });
  });

  it('rejects partition lists that exceed the limit only in total', async () => {
    const list = { ...named, partitions: times(60_000, named.partition), assignedGenerations: [] };
    const request = { group: 'g', generation: 0, partitions: [list, list] };
    const call = channel.unary(groupService.fetchOffsets, request, { timeoutMs });
    expect(await failure(rpc, call)).toMatchObject({ code: 'INVALID_REQUEST' });
  });

  it.each([
    ['', '0 bytes; expected 1 to 255'],
    ['g'.repeat(256), '256 bytes; expected 1 to 255'],
    ['é'.repeat(128), '256 bytes'],
    ['clear\u001b[2J', '"\\u001b" at index 5'],
    ['two\nlines', '"\\n" at index 3'],
    ['c1 \u009b', 'at index 3'],
  ])('rejects the group name %j', async (group, text) => {
    const call = channel.unary(groupService.describeGroup, { group }, { timeoutMs });
    const error = await failure(rpc, call);
    expect(error).toMatchObject({ code: 'INVALID_REQUEST', outcome: 'not-written' });
    expect(error.message).toContain(text);
  });

  it('rejects control characters in a member ID, instance ID or client host', async () => {
    const hello = { group: 'g', memberId: 'm', instanceId: '', assignor: '', clientId: '' };
    const more = { topics: [], topicPattern: '', sessionTimeoutMs: 0, generation: 0 };
    for (const name of ['memberId', 'instanceId', 'clientId'] as const) {
      const closedWith: unknown[] = [];
      const stream = channel.stream(groupService.join, {
        onMessage() {},
        onClose: (error) => {
          closedWith.push(error);
        },
      });
      stream.send({ message: { kind: 'hello', value: { ...hello, ...more, [name]: 'a\0' } } });
      await rpc.settled(sleep(rpc.clientClock, 100));
      expect(closedWith).toMatchObject([{ code: 'INVALID_REQUEST' }]);
    }
  });

  it('stops reading from a producer that does not read its responses', {
    tags: 'slow',
  }, async () => {
    let isFull = false;
    const handlers = { onMessage() {}, onDrain: () => (isFull = false), onClose() {} };
    const stream = channel.stream(produceService.produceStream, handlers);
    stream.pause();
    const partitions = times(2_000, write);
    let requests = 0;
    for (; requests < 2_000; requests++) {
      isFull = !stream.send({
        requestId: requests,
        acks: 'all',
        timeoutMs: 0,
        partitions,
        batches: [],
      });
      if (isFull) await rpc.settled(sleep(rpc.clientClock, 100));
      if (isFull) break;
    }
    expect(isFull).toBe(true);
    stream.cancel();
  });

  it('cancels a fetch stream that keeps adding partitions without reading the failures', {
    tags: 'slow',
  }, async () => {
    const closedWith: unknown[] = [];
    const stream = channel.stream(fetchService.fetchStream, {
      onMessage() {},
      onClose: (error) => {
        closedWith.push(error);
      },
    });
    stream.pause();
    const start = times(5_000, read);
    for (let requests = 0; requests < 200 && closedWith.length === 0; requests++) {
      stream.send({ start, stop: [], creditBytes: largest, level: 'leader', maxMessageBytes: 0 });
      await rpc.settled(sleep(rpc.clientClock, 10));
    }
    stream.resume();
    await rpc.settled(sleep(rpc.clientClock, 1_000));
    expect(closedWith).toMatchObject([{ code: 'OVERLOADED' }]);
  });
});

const rawBytes: RpcCodec<Buffer> = { encode: (bytes) => [bytes], decode: (bytes) => bytes };

/** The Fetch method, taking raw request bytes. */
const rawFetch: UnaryMethod<Buffer, unknown> = {
  ...fetchService.fetch,
  request: rawBytes,
  response: FetchRequest,
};

describe('gRPC listener after a client half-close', () => {
  let rpc: MemoryRpcFixture;

  beforeEach(() => {
    rpc = new MemoryRpcFixture();
  });

  afterEach(() => rpc.close());

  /** Sends one request, half-closes, and collects responses until the server ends the stream. */
  async function send<Request, Response>(
    method: StreamMethod<Request, Response>,
    request: Request,
  ) {
    const channel = await rpc.start();
    const responses: Response[] = [];
    const closed = new Promise<HighwaterError | undefined>((resolve) => {
      const onMessage = (reply: Response): void => void responses.push(reply);
      const stream = channel.stream(method, { onMessage, onClose: resolve });
      stream.send(request);
      stream.end();
    });
    await rpc.time.advance(10);
    return { responses, closed };
  }

  it('still acknowledges earlier writes', async () => {
    const { driver, commit } = await startLeader();
    serveApi(rpc.server, rpc.serverClock, { partitions: singlePartition(driver) });
    const { topicId, partition } = driver;
    const records = [{ value: Buffer.from('x'), headers: [] }];
    const { responses, closed } = await send(produceService.produceStream, {
      ...{ requestId: 7, acks: 'all', timeoutMs: 0, batches: [] },
      partitions: [{ topicId, topic: '', partition, batchBytes: 0, records }],
    });
    expect(responses).toEqual([]);
    await commit();
    expect(await rpc.settled(closed)).toBeUndefined();
    expect(responses).toMatchObject([
      { requestId: 7, partitions: [{ outcome: { kind: 'receipt' } }] },
    ]);
  });

  it('sends the records that flow control allows, then ends the stream', async () => {
    const { driver, produce, commit } = await startLeader();
    await produce();
    await commit();
    serveApi(rpc.server, rpc.serverClock, { partitions: singlePartition(driver) });
    const { topicId, partition } = driver;
    const { responses, closed } = await send(fetchService.fetchStream, {
      ...{ stop: [], creditBytes: 1, level: 'leader', maxMessageBytes: 0 },
      start: [{ topicId, topic: '', partition, offset: offset(0), maxBytes: 0 }],
    });
    expect(await rpc.settled(closed)).toBeUndefined();
    expect(responses.flatMap(({ partitions }) => partitions)).toMatchObject([{ nextOffset: 1 }]);
  });

  it('sends the requested range, then ends the stream', async () => {
    const { driver, produce, commit } = await startLeader();
    for (let n = 0; n < 3; n++) await produce();
    await commit();
    serveApi(rpc.server, rpc.serverClock, { partitions: singlePartition(driver) });
    const { topicId, partition } = driver;
    const range = { offset: offset(1), endOffset: offset(3) };
    const { responses, closed } = await send(fetchService.fetchStream, {
      ...{ stop: [], creditBytes: 1e6, level: 'leader', maxMessageBytes: 0 },
      start: [{ topicId, topic: '', partition, ...range, maxBytes: 0 }],
    });
    expect(await rpc.settled(closed)).toBeUndefined();
    expect(responses.flatMap(({ partitions }) => partitions).at(-1)).toMatchObject({
      nextOffset: 3,
    });
  });
});
