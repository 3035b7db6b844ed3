import { describe, expect, it } from 'vitest';
import { kafkaErrors } from '../../../../proto/kafka/error-codes.ts';
import {
  listOffsetsApi,
  metadataApi,
  offsetForLeaderEpochApi,
} from '../../../../proto/kafka/messages/records.ts';
import { gzipCodec } from '../../../../proto/records/compression/gzip.ts';
import { recordsFixture, timedBatch, topic } from './records-fixture.ts';

describe('ListOffsets', () => {
  it('refuses a repeated partition and a timestamp of a later version, and serves the rest', async () => {
    const { send } = await recordsFixture();
    const partitions = [
      { partitionIndex: 1 },
      { partitionIndex: 1 },
      { partitionIndex: 2, timestamp: -3 },
      { timestamp: -1 },
    ];
    const { topics } = await send(listOffsetsApi, 6, { topics: [{ name: topic, partitions }] });
    const { INVALID_REQUEST: repeated, UNSUPPORTED_VERSION: unsupported } = kafkaErrors;
    expect(topics[0]?.partitions.map(({ errorCode }) => errorCode)).toEqual([
      repeated,
      repeated,
      unsupported,
      0,
    ]);
  });

  it('finds the exact record for a timestamp and for the largest one, ignoring deleted records', async () => {
    const { produce, listOffset, run, client } = await recordsFixture();
    expect(await listOffset(-3)).toMatchObject({ errorCode: 0, offset: -1 });
    await produce(timedBatch([10, 90, 20], { codec: gzipCodec }));
    await produce(timedBatch([30, 50, 50, 40]));
    expect(await listOffset(11)).toMatchObject({ offset: 1, timestamp: 90, leaderEpoch: 1 });
    expect(await listOffset(-3)).toMatchObject({ offset: 1, timestamp: 90 });
    expect(await listOffset(91)).toMatchObject({ errorCode: 0, offset: -1, timestamp: -1 });

    await run(client.admin.deleteRecords({ topic, partition: 0, before: 2n }));
    expect(await listOffset(31)).toMatchObject({ offset: 4, timestamp: 50 });
    expect(await listOffset(-3)).toMatchObject({ offset: 4, timestamp: 50 });
    expect(await listOffset(-2)).toMatchObject({ offset: 2 });
    expect(await listOffset(-1)).toMatchObject({ offset: 7 });
  });
});

describe('OffsetForLeaderEpoch', () => {
  it('returns where old, current and future epochs end, even above the high watermark', {
    tags: 'slow',
  }, async () => {
    const { produce, send, cluster, time } = await recordsFixture();
    await produce(timedBatch([1, 2]));
    cluster.node(2)?.pause();
    await time.advance(15_000);
    await produce(timedBatch([3]), 1, 3);
    const current = (await send(metadataApi, 12, { topics: [{ name: topic }] }, 3)).topics[0]
      ?.partitions[0]?.leaderEpoch;
    const partitions = [
      ...[0, 1, current, 99].map((leaderEpoch) => ({ leaderEpoch })),
      { currentLeaderEpoch: 1 },
    ];
    const { topics } = await send(
      offsetForLeaderEpochApi,
      4,
      { topics: [{ topic, partitions }] },
      3,
    );
    expect(topics[0]?.partitions).toMatchObject([
      { leaderEpoch: 0, endOffset: 0 },
      { leaderEpoch: 1, endOffset: 2 },
      { leaderEpoch: current, endOffset: 3 },
      { errorCode: 0, leaderEpoch: -1, endOffset: -1 },
      { errorCode: kafkaErrors.FENCED_LEADER_EPOCH },
    ]);
  });
});
