import { randomBytes } from 'node:crypto';
import { describe, expect, it } from 'vitest';
import { noTopicId } from '../../../../broker/api/hosted-partitions.ts';
import { fetchService } from '../../../../proto/generated/highwater/v1/fetch.ts';
import { produceService } from '../../../../proto/generated/highwater/v1/produce.ts';
import { partitionNumber } from '../../../../proto/model/ids.ts';
import { offset } from '../../../../proto/model/offset.ts';
import { BatchBuilder, unsequenced } from '../../../../proto/records/batch-builder.ts';
import { gzipCodec } from '../../../../proto/records/compression/gzip.ts';
import type { RpcChannel } from '../../../../proto/runtime/rpc.ts';
import { after, clusterOf, state, topicWith } from '../../../proto/metadata/metadata-builders.ts';
import { startCluster } from '../../../sim/scenarios/setup.ts';
import { apiFixture, FakeMetadata } from '../api-fixture.ts';

const options = { timeoutMs: 60_000, headers: { authorization: 'Bearer token' } };
const target = (partition: number) => ({
  topicId: noTopicId,
  topic: 'orders',
  partition: partitionNumber(partition),
});
const writeSettings = { requestId: 1, acks: 'all', timeoutMs: 0, batches: [] } as const;

async function write(channel: RpcChannel, numbers: number[], values: string[]) {
  const records = values.map((value) => ({ value: Buffer.from(value), headers: [{ key: 'h' }] }));
  const partitions = numbers.map((number) => ({ ...target(number), batchBytes: 0, records }));
  const response = await channel.unary(
    produceService.produce,
    { ...writeSettings, partitions },
    options,
  );
  return response.partitions.map(({ outcome }) => outcome?.value);
}

async function read(
  channel: RpcChannel,
  numbers: number[],
  { from = 0, to = 1e6, maxBytes = 0, maxWaitMs = 0 } = {},
) {
  const partitions = numbers.map((number) => ({
    ...target(number),
    offset: offset(from),
    endOffset: offset(to),
    maxBytes: 0,
  }));
  const response = await channel.unary(
    fetchService.fetchRecords,
    { partitions, maxBytes, maxWaitMs, level: 'unspecified' },
    options,
  );
  return response.partitions.map((result) => ({
    ...result,
    values: result.records.map(({ value }) => String(value)),
  }));
}

/** Node 2 leads partition 0, and node 3 leads partition 1. */
async function setUp() {
  const {
    world: { time },
    cluster,
    client,
  } = await startCluster(['broker,controller', 'broker', 'broker'], 2_000);
  const run = <Value>(promise: Promise<Value>) => time.complete(promise, 90_000);
  await run(
    client.admin.createTopic({
      name: 'orders',
      assignment: [
        [2, 3],
        [3, 2],
      ],
    }),
  );
  await time.advance(500);
  const { connector } = cluster.clientRuntime('plain');
  const via = (node: number) => connector.connect(cluster.addresses[node - 1] ?? '', 'plain');
  const writeCompressed = async (node: number, values: (string | Buffer)[]) => {
    const builder = new BatchBuilder({ maxBytes: 1e8 });
    for (const value of values) builder.append(0, null, Buffer.from(value), []);
    const batch = builder.seal({ ...unsequenced, codec: gzipCodec });
    const partitions = [{ ...target(0), batchBytes: batch.length, records: [] }];
    const response = await run(
      via(node).unary(
        produceService.produce,
        { ...writeSettings, partitions, batches: [batch] },
        options,
      ),
    );
    return response.partitions[0]?.outcome?.value;
  };
  return { time, cluster, client, run, via, writeCompressed };
}

describe('forwarding plain records', () => {
  it('writes and reads through a leader, a follower and a broker without a replica', async () => {
    const { run, via } = await setUp();
    for (const node of [1, 2, 3]) {
      const receipt = { baseOffset: node - 1, lastOffset: node - 1 };
      expect(await run(write(via(node), [1, 9, 0], [`via ${node}`]))).toMatchObject([
        receipt,
        { code: 'UNKNOWN_PARTITION', retriable: false },
        receipt,
      ]);
      const result = {
        values: [`via ${node}`],
        records: [{ offset: node - 1, headers: [{ key: 'h' }] }],
        caughtUp: true,
      };
      expect(await run(read(via(node), [1, 0], { from: node - 1 }))).toMatchObject([
        { ...result, partition: 1 },
        { ...result, partition: 0 },
      ]);
    }
  });

  it('does not forward encoded batches', async () => {
    const { writeCompressed } = await setUp();
    expect(await writeCompressed(1, ['a'])).toMatchObject({ code: 'NOT_LEADER', retriable: true });
  });

  it('ends a long poll when one of several leaders has a record', async () => {
    const { time, run, via } = await setUp();
    const polling = read(via(1), [0, 1], { maxWaitMs: 50_000 });
    await time.advance(3_000);
    await run(write(via(1), [1], ['late']));
    expect(await time.complete(polling, 1_000)).toMatchObject([
      { values: [] },
      { values: ['late'] },
    ]);
  });

  it('reports maybe-written if the leader stops responding, and not-written above the byte limit', {
    tags: 'slow',
  }, async () => {
    const { cluster, run, via } = await setUp();
    const channel = via(1);
    await run(write(channel, [0], ['a']));
    cluster.node(2)?.pause();
    const results = await run(
      Promise.all(Array.from({ length: 20 }, () => write(channel, [0], ['x'.repeat(1e6)]))),
    );
    expect(results[0]).toMatchObject([{ maybeWritten: true, retriable: true }]);
    expect(results[19]).toMatchObject([
      { code: 'OVERLOADED', maybeWritten: false, retriable: true },
    ]);
  });

  it.each([
    ['anonymous', true],
    ['broker', false],
  ])(
    'charges the client and not the forwarding broker (a quota for %s applies: %s)',
    { tags: 'slow' },
    async (user, isDelayed) => {
      const { time, client, run, via } = await setUp();
      await run(
        client.admin.quotas.set(`User:${user}`, {
          produceBytesPerSecond: 1_000,
          fetchBytesPerSecond: 1_000,
        }),
      );
      await time.advance(500);
      const transfers: (() => Promise<unknown>)[] = [
        () =>
          write(
            via(1),
            [0],
            Array.from({ length: 600 }, () => ''),
          ),
        () => read(via(1), [0]),
      ];
      for (const transfer of transfers) {
        await run(transfer());
        const startMs = time.clock.now();
        await run(transfer());
        expect(time.clock.now() - startMs > 2_000).toBe(isDelayed);
      }
    },
  );

  it('denies an unauthorized client before forwarding', async () => {
    const metadata = new FakeMetadata();
    metadata.image = after(clusterOf(1, 2), topicWith(state([2])));
    const rpc = apiFixture({ metadata, tokens: 'token broker read' });
    const channel = await rpc.start();
    const failure = { code: 'PERMISSION_DENIED', maybeWritten: false };
    expect(await rpc.settled(write(channel, [0], ['a']))).toMatchObject([failure]);
    expect(await rpc.settled(read(channel, [0]))).toMatchObject([{ failure }]);
  });
});

describe('fetching plain records', () => {
  it('applies offsets and the byte and record limits within a compressed batch', {
    tags: 'slow',
  }, async () => {
    const { run, via, writeCompressed } = await setUp();
    await writeCompressed(
      2,
      Array.from({ length: 10_005 }, (_, index) => String(index)),
    );
    expect(await run(read(via(1), [0], { from: 3, to: 5 }))).toMatchObject([
      { values: ['3', '4'], nextOffset: 5, caughtUp: true },
    ]);
    expect(await run(read(via(1), [0], { from: 3, maxBytes: 1 }))).toMatchObject([
      { values: ['3'], nextOffset: 4, caughtUp: false },
    ]);
    expect(await run(read(via(1), [0]))).toMatchObject([{ nextOffset: 10_000, caughtUp: false }]);
  });

  it('returns the records before one that is too large and says how to skip it', {
    tags: 'slow',
  }, async () => {
    const { run, via, writeCompressed } = await setUp();
    for (const value of [
      'before',
      Buffer.concat([randomBytes(20_000), Buffer.alloc(11 * 2 ** 20)]),
      'after',
    ])
      await writeCompressed(2, [value]);
    const [result] = await run(read(via(1), [0]));
    expect(result).toMatchObject({
      values: ['before'],
      nextOffset: 1,
      failure: { code: 'RECORD_TOO_LARGE', retriable: false },
    });
    const from = Number(result?.failure?.details.get('skipTo'));
    expect(await run(read(via(1), [0], { from }))).toMatchObject([{ values: ['after'] }]);
  });
});
