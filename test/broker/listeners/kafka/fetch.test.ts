import { describe, expect, it } from 'vitest';
import { kafkaErrors } from '../../../../proto/kafka/error-codes.ts';
import { fetchApi, produceApi } from '../../../../proto/kafka/messages/records.ts';
import { zeroUuid } from '../../../../proto/kafka/schema.ts';
import { batchHeaders } from '../../../../proto/records/batch-header.ts';
import { fetchRequest, recordsFixture, timedBatch } from './records-fixture.ts';

const batchesOf = (result: { records: Buffer } | undefined) => [
  ...batchHeaders(result?.records as Buffer),
];

describe('Fetch', () => {
  it.each(['keeps', 'rotates'])(
    'serves partitions in turn to a client that %s its order',
    async (habit) => {
      const { client, run, time, connect } = await recordsFixture();
      await run(client.admin.createTopic({ name: 'wide', assignment: [[2], [2], [2]] }));
      await time.advance(500);
      const kafka = await connect();
      const partitionData = [0, 0, 1, 1, 2, 2].map((index) => ({
        index,
        records: timedBatch([1]),
      }));
      await run(
        kafka.send(produceApi, 12, {
          acks: -1,
          timeoutMs: 1_000,
          topicData: [{ name: 'wide', partitionData }],
        }),
      );
      const served: number[] = [];
      for (let round = 0; round < 4; round++) {
        const order = [0, 1, 2].map((at) => (habit === 'keeps' ? at : (at + round) % 3));
        const partitions = order.map((partition) => ({
          partition,
          fetchOffset: served.filter((other) => other === partition).length,
        }));
        const { responses } = await run(
          kafka.send(fetchApi, 12, { maxBytes: 1, topics: [{ topic: 'wide', partitions }] }),
        );
        const results = responses[0]?.partitions ?? [];
        expect(results.map(({ partitionIndex }) => partitionIndex)).toEqual(order);
        for (const result of results)
          if (batchesOf(result).length > 0) served.push(result.partitionIndex);
      }
      expect(served).toEqual([0, 1, 2, 0]);
    },
  );

  it('waits for min_bytes, and returns the first batch whole whatever the limits', async () => {
    const { connect, produce, fetch, time } = await recordsFixture();
    const polling = (await connect()).send(fetchApi, 12, {
      ...fetchRequest({}),
      minBytes: 500,
      maxWaitMs: 50_000,
    });
    await produce(timedBatch([1]));
    await produce(timedBatch([2]));
    expect(
      batchesOf((await time.complete(polling, 1000)).responses[0]?.partitions[0]),
    ).toHaveLength(2);
    expect(batchesOf(await fetch({ partitionMaxBytes: 0 }, { maxBytes: 0 }))).toHaveLength(1);
  });

  it('reports bad offsets, partitions, epochs, topic IDs and brokers', async () => {
    const { fetch, send } = await recordsFixture();
    for (const fetchOffset of [-5, 5])
      expect(await fetch({ fetchOffset })).toMatchObject({
        errorCode: kafkaErrors.OFFSET_OUT_OF_RANGE,
      });
    expect(await fetch({ partition: -1 })).toMatchObject({
      errorCode: kafkaErrors.UNKNOWN_TOPIC_OR_PARTITION,
    });
    expect(await fetch({ currentLeaderEpoch: 9 })).toMatchObject({
      errorCode: kafkaErrors.UNKNOWN_LEADER_EPOCH,
    });
    expect(await fetch({}, {}, 3)).toMatchObject({
      errorCode: kafkaErrors.NOT_LEADER_OR_FOLLOWER,
      currentLeader: { leaderId: 2 },
    });
    const { responses } = await send(fetchApi, 18, {
      topics: [{ topicId: zeroUuid.replace('0', '1'), partitions: [{}] }],
    });
    expect(responses).toMatchObject([
      { partitions: [{ errorCode: kafkaErrors.UNKNOWN_TOPIC_ID }] },
    ]);
  });

  it("redirects to an in-sync follower in the client's rack", async () => {
    const { produce, fetch, cluster, time } = await recordsFixture();
    await produce(timedBatch([1]));
    const nearby = { rackId: 'rack-3', maxWaitMs: 500 };
    expect(await fetch({}, nearby)).toMatchObject({
      errorCode: 0,
      preferredReadReplica: 3,
      highWatermark: 1,
      records: Buffer.alloc(0),
    });
    expect(batchesOf(await fetch({}, nearby, 3))).toHaveLength(1);
    expect(await fetch({ fetchOffset: 9 }, nearby)).toMatchObject({
      errorCode: kafkaErrors.OFFSET_OUT_OF_RANGE,
    });
    cluster.node(3)?.pause();
    await time.advance(15_000);
    expect(batchesOf(await fetch({}, nearby))).toHaveLength(1);
  });

  it('reads past the empty batches of a compacted log', { tags: 'slow' }, async () => {
    const { produce, fetch, time, listOffset } = await recordsFixture({
      'cleanup.policy': 'compact',
      'segment.bytes': '4096',
      'min.cleanable.dirty.ratio': '0',
    });
    await produce(timedBatch([1], {}, 'first'));
    // Compaction keeps each producer's last batch as an empty one.
    for (let producerId = 1; producerId <= 12; producerId++)
      await produce(timedBatch([2], { producerId, producerEpoch: 0, baseSequence: 0 }));
    await produce(
      timedBatch(
        Array.from({ length: 20 }, () => 3),
        {},
        'last',
      ),
    );
    await time.advance(40_000);
    expect(
      batchesOf(await fetch({}, { minBytes: 1e6, maxWaitMs: 100 })).map(
        ({ baseOffset }) => baseOffset,
      ),
    ).toEqual([0, 12, 13]);
    expect(batchesOf(await fetch({ fetchOffset: 1, partitionMaxBytes: 100 }))).toMatchObject([
      { baseOffset: 12 },
    ]);
    expect(await listOffset(2)).toMatchObject({ offset: 12 });
  });
});
