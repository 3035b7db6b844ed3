import { describe, expect, it } from 'vitest';
import { TrafficStats } from '../../../../broker/api/traffic.ts';
import {
  type PartitionWrite,
  produceService,
} from '../../../../proto/generated/highwater/v1/produce.ts';
import { partitionNumber } from '../../../../proto/model/ids.ts';
import { leaderEpoch, offset, partitionEpoch } from '../../../../proto/model/offset.ts';
import { unsequenced } from '../../../../proto/records/batch-builder.ts';
import { gzipCodec } from '../../../../proto/records/compression/gzip.ts';
import { batchOfSize } from '../../../proto/records/records.ts';
import { MemoryRpcFixture } from '../../../support/rpc/memory-rpc-fixture.ts';
import { metadata } from '../../replication/core/builders.ts';
import { startLeader } from '../../replication/support/leader-fixture.ts';
import { batch as fillerBatch } from '../../storage/batches.ts';
import { topic } from '../../storage/log-world.ts';
import { apiFixture, serveApi, singlePartition } from '../api-fixture.ts';

describe('produce retries', () => {
  /** A leader with one record, and a function that sends it 5 kB idempotent batches. */
  async function createSender() {
    const { world, driver } = await startLeader();
    const rpc = new MemoryRpcFixture();
    const traffic = new TrafficStats();
    const settings = { maxMessageBytes: 10_000 };
    serveApi(rpc.server, rpc.serverClock, {
      partitions: singlePartition(driver, settings),
      traffic,
    });
    const channel = await rpc.start();
    const send = async (baseSequence: number, expectedOffset?: number) => {
      const sequence = { producerId: 7, producerEpoch: 0, baseSequence };
      const bytes = batchOfSize(5_000, sequence);
      const write = { topicId: topic, topic: '', partition: partitionNumber(0), records: [] };
      const expected =
        expectedOffset === undefined ? {} : { expectedOffset: offset(expectedOffset) };
      const partitions = [{ ...write, ...expected, batchBytes: bytes.length }];
      const reply = channel.unary(
        produceService.produce,
        { requestId: 1, acks: 'leader', timeoutMs: 0, partitions, batches: [bytes] },
        { timeoutMs: 60_000 },
      );
      await rpc.time.advance(10);
      await world.settle();
      return (await rpc.settled(reply)).partitions[0]?.outcome;
    };
    return {
      driver,
      traffic,
      send,
      limit: (bytes: number) => void (settings.maxMessageBytes = bytes),
    };
  }

  it('recognises a duplicate after max.message.bytes was lowered, and counts it once', async () => {
    const { driver, traffic, send, limit } = await createSender();
    expect(await send(0)).toMatchObject({ value: { baseOffset: 1, duplicate: false } });
    limit(1_000);
    expect(await send(0)).toMatchObject({ value: { baseOffset: 1, duplicate: true } });
    expect(await send(1)).toMatchObject({ value: { code: 'RECORD_TOO_LARGE' } });
    // A non-leader may lack the original, so it must not reject the batch as too large.
    const next = {
      leader: undefined,
      leaderEpoch: leaderEpoch(2),
      partitionEpoch: partitionEpoch(2),
    };
    driver.step({ kind: 'metadata', metadata: metadata(next) });
    expect(await send(1)).toMatchObject({ value: { code: 'NOT_LEADER' } });
    expect(traffic.producedRecords).toBe(1);
  });

  it('reports maybe-written for a duplicate whose offset is no longer remembered', async () => {
    const { send, limit } = await createSender();
    for (let sequence = 0; sequence < 6; sequence++) await send(sequence);
    const failure = { code: 'DUPLICATE_SEQUENCE', maybeWritten: true };
    expect(await send(0)).toMatchObject({ value: failure });
    expect(await send(9)).toMatchObject({ value: { maybeWritten: false } });
    limit(1_000);
    expect(await send(0)).toMatchObject({ value: failure });
  });

  it('rejects a conditional append at the wrong offset and reports the log end offset', async () => {
    const { send } = await createSender();
    await send(0);
    expect(await send(1, 1)).toMatchObject({
      value: {
        code: 'OFFSET_MISMATCH',
        maybeWritten: false,
        message: 'the log was expected to end at offset 1, but ends at 2',
        details: new Map([['logEndOffset', '2']]),
      },
    });
    expect(await send(1, 2)).toMatchObject({ value: { baseOffset: 2 } });
  });
});

describe('produce validation', () => {
  it('rejects malformed records and appends the other batches of the request in order', async () => {
    const { world, driver } = await startLeader();
    const rpc = apiFixture({ partitions: singlePartition(driver) });
    const channel = await rpc.start();
    const batches = [
      batchOfSize(1e6, { ...unsequenced, codec: gzipCodec }),
      fillerBatch({ baseOffset: 0 }),
      batchOfSize(1),
    ];
    const partitions = batches.map(({ length }) => ({
      topicId: topic,
      topic: '',
      partition: partitionNumber(0),
      records: [],
      batchBytes: length,
    }));
    const reply = channel.unary(
      produceService.produce,
      { requestId: 1, acks: 'leader', timeoutMs: 0, partitions, batches },
      { timeoutMs: 60_000 },
    );
    await rpc.time.advance(10);
    await world.settle();
    expect(
      (await rpc.settled(reply)).partitions.map(({ outcome }) => outcome?.value),
    ).toMatchObject([
      { baseOffset: 1 },
      { code: 'INVALID_RECORD', maybeWritten: false },
      { baseOffset: 2 },
    ]);
  });
});

describe('produce buffer retention', () => {
  const small = batchOfSize(3);
  const large = batchOfSize(100_000);
  const sequence = { producerId: 7, producerEpoch: 0, baseSequence: 0 };
  const repeated = batchOfSize(100_000, sequence);

  function writeOf(bytes: Buffer, more: Partial<PartitionWrite> = {}): PartitionWrite {
    const to = { topicId: topic, topic: '', partition: partitionNumber(0) };
    return { ...to, records: [], batchBytes: bytes.length, ...more };
  }

  const rejectedWithLongName = writeOf(small, {
    topic: 'x'.repeat(1_000),
    expectedOffset: offset(0),
  });
  /** One small batch that is appended, and 100 KB of names. */
  const paddedWithNames: [PartitionWrite[], Buffer[]] = [
    [writeOf(small), ...Array.from({ length: 100 }, () => rejectedWithLongName)],
    Array.from({ length: 101 }, () => small),
  ];

  async function createSender() {
    const { world, driver } = await startLeader();
    const rpc = apiFixture({ partitions: singlePartition(driver) });
    const channel = await rpc.start();
    /** Sends a request `times` times, and returns the buffers that the log retains as a result. */
    return async (times: number, partitions: PartitionWrite[], batches: Buffer[]) => {
      const from = driver.log.logEndOffset;
      for (let requestId = 1; requestId <= times; requestId++) {
        const request = { requestId, acks: 'leader', timeoutMs: 0, partitions, batches } as const;
        const reply = channel.unary(produceService.produce, request, { timeoutMs: 60_000 });
        await rpc.time.advance(10);
        await world.settle();
        await rpc.settled(reply);
      }
      const { buffers } = await driver.reader.read({
        from: from,
        maxBytes: 1e9,
        upTo: driver.log.logEndOffset,
      });
      expect(buffers.length).toBeGreaterThanOrEqual(times);
      const allocations = [...new Set(buffers.map(({ buffer }) => buffer))];
      return {
        allocations: allocations.length,
        bytes: allocations.reduce((sum, buffer) => sum + buffer.byteLength, 0),
      };
    };
  }

  it.each([
    ['long names', ...paddedWithNames],
    [
      'a rejected batch',
      [writeOf(small), writeOf(large, { expectedOffset: offset(0) })],
      [small, large],
    ],
    ['a duplicate', [writeOf(small), writeOf(repeated)], [small, repeated]],
  ])(
    'does not let a small batch keep a large request in memory when it is padded with %s',
    async (_, partitions, batches) => {
      const send = await createSender();
      expect((await send(20, partitions, batches)).bytes).toBeLessThan(3 * large.length);
    },
  );

  it('does not retain the spare capacity of a batch built from plain records', async () => {
    const send = await createSender();
    const records = [{ value: Buffer.from('one'), headers: [] }];
    expect((await send(1, [writeOf(Buffer.alloc(0), { records })], [])).bytes).toBeLessThan(200);
  });

  it.each([
    [10, large],
    [200, small],
  ])(
    'does not copy %i batches that make up nearly all of their request buffer',
    async (length, buffer) => {
      const send = await createSender();
      const batches = Array.from({ length }, () => buffer);
      const partitions = batches.map((bytes) => writeOf(bytes));
      expect((await send(3, partitions, batches)).allocations).toBe(3);
      await send(1, ...paddedWithNames);
      await send(2, [writeOf(large)], [large]);
      expect((await send(3, partitions, batches)).allocations).toBe(3);
    },
  );
});
