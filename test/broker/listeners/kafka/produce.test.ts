import { describe, expect, it } from 'vitest';
import { kafkaErrors } from '../../../../proto/kafka/error-codes.ts';
import { initProducerIdApi, produceApi } from '../../../../proto/kafka/messages/records.ts';
import { unsequenced } from '../../../../proto/records/batch-builder.ts';
import { nextBatch } from '../../../../proto/records/batch-header.ts';
import { layout } from '../../../../proto/records/batch-layout.ts';
import { gzipCodec } from '../../../../proto/records/compression/gzip.ts';
import { batchOfSize, decode } from '../../../proto/records/records.ts';
import { produceRequest, recordsFixture, tampered, timedBatch } from './records-fixture.ts';

const gzip = { ...unsequenced, codec: gzipCodec };
const sequenced = (baseSequence: number, producerId = 7) =>
  timedBatch([1], { producerId, producerEpoch: 0, baseSequence });
const outOfOrder = { errorCode: kafkaErrors.OUT_OF_ORDER_SEQUENCE_NUMBER, baseOffset: -1 };

function claimOneRecord(batch: Buffer): void {
  batch.writeInt32BE(1, layout.recordCount);
  batch.writeInt32BE(0, layout.lastOffsetDelta);
}

describe('Produce', () => {
  it('refuses bad records behind a valid checksum, and writes none of them', async () => {
    const { produce } = await recordsFixture();
    const cases = [
      ['INVALID_RECORD', tampered(timedBatch([1, 2]), claimOneRecord)],
      ['INVALID_RECORD', tampered(timedBatch([1, 2], gzip), claimOneRecord)],
      ['INVALID_RECORD', tampered(timedBatch([1], gzip), (batch) => batch.fill(7, layout.records))],
      ['INVALID_RECORD', Buffer.concat([timedBatch([1]), timedBatch([2])])],
      ['MESSAGE_TOO_LARGE', batchOfSize(7e6)],
      [
        'INVALID_TIMESTAMP',
        tampered(timedBatch([1, 1e14]), (batch) => batch.writeBigInt64BE(1n, layout.maxTimestamp)),
      ],
    ] as const;
    for (const [name, batch] of cases)
      expect(await produce(batch)).toMatchObject({ errorCode: kafkaErrors[name], baseOffset: -1 });
    expect(await produce(timedBatch([1]), 2)).toMatchObject({
      errorCode: kafkaErrors.INVALID_REQUIRED_ACKS,
    });
    expect(await produce(timedBatch([1]))).toMatchObject({
      errorCode: 0,
      baseOffset: 0,
      logAppendTimeMs: -1,
      logStartOffset: 0,
    });
  });

  it('replicates and serves batches of the largest size', { tags: 'slow' }, async () => {
    const { produce, fetch } = await recordsFixture({ 'max.message.bytes': '10485760' });
    for (const bytes of [7e6, 10_485_000])
      expect(await produce(batchOfSize(bytes))).toMatchObject({ errorCode: 0 });
    expect((await fetch({ fetchOffset: 1 }))?.records.length).toBeGreaterThan(10_485_000);
  });

  it('corrects a wrong max timestamp and the checksum', async () => {
    const { produce, fetch } = await recordsFixture();
    await produce(
      tampered(timedBatch([5, 9, 7], gzip), (batch) =>
        batch.writeBigInt64BE(-1n, layout.maxTimestamp),
      ),
    );
    expect(nextBatch((await fetch({}))?.records as Buffer, 0)).toMatchObject({
      kind: 'batch',
      maxTimestamp: 9,
    });
  });

  it("gives records the leader's time under LogAppendTime", async () => {
    const { produce, fetch, listOffset } = await recordsFixture({
      'message.timestamp.type': 'LogAppendTime',
    });
    const timestamp = (await produce(timedBatch([5, 1e14], gzip)))?.logAppendTimeMs;
    expect(decode((await fetch({}))?.records as Buffer)).toMatchObject([
      { timestamp },
      { timestamp },
    ]);
    expect(await listOffset(6)).toMatchObject({ offset: 0, timestamp });
  });

  it.each([
    ['leader', 0],
    ['semi-sync', kafkaErrors.REQUEST_TIMED_OUT],
  ])(
    'with kafka.acks.one=%s and a stalled follower, acks=1 gets error code %i',
    async (level, errorCode) => {
      const { produce, cluster } = await recordsFixture({
        'kafka.acks.one': level,
        'semi.sync.timeout.ms': '200',
      });
      cluster.node(3)?.pause();
      expect(await produce(timedBatch([1]), 1)).toMatchObject({ errorCode });
    },
  );

  it('names the leader and its address, or closes the connection with acks=0', async () => {
    const { send, connect, run } = await recordsFixture();
    expect(await send(produceApi, 12, produceRequest(timedBatch([1])), 3)).toMatchObject({
      responses: [
        {
          partitionResponses: [
            {
              errorCode: kafkaErrors.NOT_LEADER_OR_FOLLOWER,
              currentLeader: { leaderId: 2, leaderEpoch: 1 },
            },
          ],
        },
      ],
      nodeEndpoints: [{ nodeId: 2 }],
    });
    const follower = await connect(3);
    follower.sendOnly(produceApi, 12, produceRequest(timedBatch([1]), 0));
    await run(follower.closed);
  });

  it('acknowledges a retry of the last five batches, and never reports an older one as written', async () => {
    const { produce } = await recordsFixture();
    for (let sequence = 0; sequence < 6; sequence++) await produce(sequenced(sequence));
    expect(await produce(sequenced(1))).toMatchObject({ errorCode: 0, baseOffset: 1 });
    expect(await produce(sequenced(0))).toMatchObject(outOfOrder);
  });

  it('lets an unknown producer resume with a retry, but not past a refused batch', {
    tags: 'slow',
  }, async () => {
    const { produce } = await recordsFixture({ 'max.message.bytes': '1024' });
    await produce(timedBatch([1]));
    expect(await produce(sequenced(40))).toMatchObject({
      errorCode: kafkaErrors.REQUEST_TIMED_OUT,
    });
    expect(await produce(sequenced(40))).toMatchObject({ errorCode: 0 });
    expect(await produce(sequenced(41))).toMatchObject({ errorCode: 0 });

    await produce(batchOfSize(2000, { producerId: 8, producerEpoch: 0, baseSequence: 0 }));
    expect(await produce(sequenced(1, 8))).toMatchObject(outOfOrder);
  });
});

describe('InitProducerId', () => {
  it('allocates a new ID even if the client names its current one', async () => {
    const { send } = await recordsFixture();
    const { producerId } = await send(initProducerIdApi, 4, {});
    expect(await send(initProducerIdApi, 4, { producerId, producerEpoch: 0 })).toMatchObject({
      errorCode: 0,
      producerId: producerId + 1,
      producerEpoch: 0,
    });
  });
});
