/** Writes, reads and deletes the records of one partition, with idempotent and malformed batches. */
import { kafkaErrors } from '../../../../proto/kafka/error-codes.ts';
import { deleteRecordsApi } from '../../../../proto/kafka/messages/admin.ts';
import {
  fetchApi,
  initProducerIdApi,
  listOffsetsApi,
  metadataApi,
  offsetForLeaderEpochApi,
  produceApi,
} from '../../../../proto/kafka/messages/records.ts';
import { describeProducersApi } from '../../../../proto/kafka/messages/transactions.ts';
import type { BatchSeal } from '../../../../proto/records/batch-builder.ts';
import { batchHeaders, setAttributes } from '../../../../proto/records/batch-header.ts';
import { attributeBits, layout } from '../../../../proto/records/batch-layout.ts';
import { gzipCodec } from '../../../../proto/records/compression/gzip.ts';
import { tampered, timedBatch } from '../../../broker/listeners/kafka/records-fixture.ts';
import { batchOfSize } from '../../../proto/records/records.ts';
import type { Family, Sequence, Topic } from '../sequence.ts';

export const records: Family = {
  name: 'records',
  goals: [
    'Produce NONE',
    'Produce OUT_OF_ORDER_SEQUENCE_NUMBER',
    'Produce INVALID_PRODUCER_EPOCH',
    'Produce CORRUPT_MESSAGE',
    'Produce INVALID_RECORD',
    'Produce INVALID_REQUIRED_ACKS',
    'acks=0 closed',
    'Fetch OFFSET_OUT_OF_RANGE',
    'ListOffsets UNKNOWN_LEADER_EPOCH',
    'OffsetForLeaderEpoch NONE',
    'DeleteRecords NONE',
    'DeleteRecords OFFSET_OUT_OF_RANGE',
  ],
  async run(s) {
    const topic = await s.createTopic('t', 1, {
      'retention.ms': '-1',
      'max.message.bytes': '4096',
    });
    const { topics } = await s.send(metadataApi, 9, { topics: [{ name: topic.name }] });
    const steps = new RecordSteps(s, topic, topics[0]?.partitions[0]?.leaderEpoch ?? 0);
    const producers = [await steps.initProducer(), await steps.initProducer()];
    const actions = [
      ...[...producers, ...producers].map((producer) => () => steps.produceInSequence(producer)),
      () => steps.producePlain(),
      () => steps.produceMalformed(),
      () => steps.produceUnacknowledged(),
      () => steps.fetch(),
      () => steps.listOffsets(),
      () => steps.endOfEpoch(),
      () => steps.deleteRecords(),
    ];
    for (let count = 0; count < 50; count++) await s.pick(actions)();
    await steps.describeProducers();
  },
};

const withInt32 = (at: number, value: number) => (batch: Buffer) =>
  tampered(batch, () => batch.writeInt32BE(value, at));

/** Ways to spoil a batch of two records. The names are the steps' tags. */
const defects: Record<string, (batch: Buffer) => Buffer> = {
  'no batch': () => Buffer.alloc(0),
  'cut in the header': (batch) => batch.subarray(0, 30),
  'cut in the records': (batch) => batch.subarray(0, -1),
  'two batches': (batch) => Buffer.concat([batch, batch]),
  'wrong checksum': (batch) => batch.fill(0, layout.crc, layout.attributes),
  'old format': (batch) => batch.fill(1, layout.magic, layout.crc),
  'no records': withInt32(layout.recordCount, 0),
  'too few records': withInt32(layout.recordCount, 1),
  'too many records': withInt32(layout.recordCount, 3),
  'negative offset delta': withInt32(layout.lastOffsetDelta, -1),
  'garbled records': (batch) => tampered(batch, () => batch.fill(7, layout.records)),
  'control batch': (batch) => setAttributes(batch, attributeBits.control),
  'wrong max timestamp': withInt32(layout.maxTimestamp + 4, 0),
  'future timestamp': () => timedBatch([1e14]),
  'too large': () => batchOfSize(5000),
};

interface SentBatch {
  readonly producerEpoch: number;
  readonly baseSequence: number;
  readonly count: number;
}

interface Producer {
  readonly producerId: number;
  /** The batches that were appended, oldest first. */
  readonly appended: SentBatch[];
}

/** A partition as a request names it. */
interface Target extends Topic {
  readonly partition: number;
}

class RecordSteps {
  readonly #s: Sequence;
  readonly #target: Target;
  /** Kafka's first epoch is 0 and Highwater's is 1, so epochs are sent and compared relative to it. */
  readonly #epoch: number;
  #start = 0;
  #end = 0;

  constructor(s: Sequence, topic: Topic, epoch: number) {
    this.#s = s;
    this.#target = { ...topic, partition: 0 };
    this.#epoch = epoch;
  }

  async initProducer(): Promise<Producer> {
    const { producerId } = await this.#s.step(
      initProducerIdApi,
      this.#s.version(initProducerIdApi),
      {},
    );
    return { producerId, appended: [] };
  }

  async produceInSequence({ producerId, appended }: Producer): Promise<void> {
    const s = this.#s;
    const last = appended.at(-1) ?? { producerEpoch: 0, baseSequence: 0, count: 0 };
    const next = {
      ...last,
      baseSequence: (last.baseSequence + last.count) % 2 ** 31,
      count: s.pick([1, 2, 3]),
    };
    const unusual = [
      s.pick([next, ...appended]),
      appended.at(-5) ?? appended.at(-1) ?? next,
      { ...next, baseSequence: s.pick([last.baseSequence, 1000, 2 ** 31 - 2, 0, -1]) },
      { ...next, producerEpoch: last.producerEpoch + 1, baseSequence: s.pick([0, 0, 1]) },
      { ...next, producerEpoch: Math.max(0, last.producerEpoch - 1) },
    ];
    const batch = s.oneIn(2) ? next : s.pick(unusual);
    const endBefore = this.#end;
    await this.#produce(this.#batch(batch.count, { ...batch, producerId }), {
      isResuming: appended.length === 0 && batch.baseSequence > 0,
      tag: JSON.stringify(batch),
    });
    if (this.#end > endBefore) appended.push(batch);
  }

  async producePlain(): Promise<void> {
    const s = this.#s;
    const acks = s.mostly(s.pick([-1, 1]), 2, -2);
    const target = Math.abs(acks) === 1 ? this.#anyTarget() : this.#target;
    await this.#produce(this.#batch(2), { acks, target });
  }

  /** With acks=0, success has no response, and a failure closes the connection. */
  async produceUnacknowledged(): Promise<void> {
    const s = this.#s;
    const target = this.#anyTarget();
    using connection = await s.connect();
    const topicData = [
      { ...target, partitionData: [{ index: target.partition, records: this.#batch(1) }] },
    ];
    connection.sendOnly(produceApi, s.version(produceApi, 3), { acks: 0, topicData });
    const isOpen = await connection.send(metadataApi, 9, { topics: [] }).then(
      () => true,
      () => false,
    );
    await s.compare('acks=0', isOpen ? 'open' : 'closed', { request: target });
    if (isOpen) await this.#waitForEnd(++this.#end);
  }

  async produceMalformed(): Promise<void> {
    const [tag, spoil] = this.#s.pick(Object.entries(defects));
    await this.#produce(spoil(timedBatch([10, 20])), { tag });
  }

  async fetch(): Promise<void> {
    const s = this.#s;
    const { name: topic, topicId, partition } = this.#anyTarget();
    const read = {
      partition,
      fetchOffset: this.#anyOffset(),
      currentLeaderEpoch: this.#anyEpoch(),
      partitionMaxBytes: s.mostly(1e6, 1),
    };
    const { partitions, tags } = this.#maybeTwice(read);
    const request = { isolationLevel: s.pick([0, 1]), topics: [{ topic, topicId, partitions }] };
    await s.step(fetchApi, s.version(fetchApi), request, {
      tags,
      view: ({ responses }) =>
        responses[0]?.partitions.map(
          ({ errorCode, highWatermark, lastStableOffset, logStartOffset, records: bytes }) =>
            errorCode
              ? { errorCode }
              : {
                  errorCode,
                  highWatermark,
                  lastStableOffset,
                  logStartOffset,
                  batches: Array.from(batchHeaders(bytes), (batch) =>
                    [
                      batch.baseOffset,
                      batch.recordCount,
                      batch.baseSequence,
                      batch.maxTimestamp,
                    ].join('/'),
                  ).join(),
                },
        ),
    });
  }

  async listOffsets(): Promise<void> {
    const s = this.#s;
    const { name, partition: partitionIndex } = this.#anyTarget();
    const timestamp = s.oneIn(2) ? s.random.below(110) : s.pick([-1, -2, -3, -4, -5, -6, -7]);
    const { partitions, tags } = this.#maybeTwice({
      partitionIndex,
      timestamp,
      currentLeaderEpoch: this.#anyEpoch(),
    });
    const request = {
      replicaId: -1,
      isolationLevel: s.pick([0, 1]),
      topics: [{ name, partitions }],
    };
    await s.step(listOffsetsApi, s.oneIn(2) ? 11 : s.version(listOffsetsApi), request, {
      tags: [
        ...tags,
        this.#start === this.#end && 'empty log',
        timestamp === -3 && this.#start > 0 && 'max timestamp after a deletion',
      ],
      view: ({ topics }) =>
        topics[0]?.partitions.map((found) => ({
          ...found,
          leaderEpoch: this.#relative(found.leaderEpoch),
        })),
    });
  }

  async endOfEpoch(): Promise<void> {
    const s = this.#s;
    const { name: topic, partition } = this.#anyTarget();
    const { partitions, tags } = this.#maybeTwice({
      partition,
      currentLeaderEpoch: this.#anyEpoch(),
      leaderEpoch: this.#anyEpoch(),
    });
    await s.step(
      offsetForLeaderEpochApi,
      s.version(offsetForLeaderEpochApi),
      { topics: [{ topic, partitions }] },
      {
        tags,
        view: ({ topics }) =>
          topics[0]?.partitions.map((end) => ({
            ...end,
            leaderEpoch: this.#relative(end.leaderEpoch),
          })),
      },
    );
  }

  async deleteRecords(): Promise<void> {
    const s = this.#s;
    const { name, partition: partitionIndex } = this.#anyTarget();
    const offset = this.#anyOffset();
    const request = {
      timeoutMs: 30_000,
      topics: [{ name, partitions: [{ partitionIndex, offset }] }],
    };
    const { topics } = await s.step(deleteRecordsApi, s.version(deleteRecordsApi), request, {
      tags: [offset < -1 && 'negative offset'],
      view: (response) => response.topics[0]?.partitions,
    });
    this.#start = Math.max(this.#start, topics[0]?.partitions[0]?.lowWatermark ?? 0);
  }

  async describeProducers(): Promise<void> {
    await this.#s.step(
      describeProducersApi,
      0,
      { topics: [{ name: this.#target.name, partitionIndexes: [0] }] },
      {
        view: ({ topics }) =>
          topics[0]?.partitions[0]?.activeProducers
            .map(({ producerEpoch, lastSequence }) => `${producerEpoch}/${lastSequence}`)
            .sort(),
      },
    );
  }

  async #produce(
    batch: Buffer,
    { acks = -1, target = this.#target, isResuming = false, tag = '' },
  ): Promise<void> {
    const s = this.#s;
    const version = s.version(produceApi, 3);
    const request = {
      acks,
      timeoutMs: 30_000,
      topicData: [{ ...target, partitionData: [{ index: target.partition, records: batch }] }],
    };
    const send = async () =>
      (await s.send(produceApi, version, request)).responses[0]?.partitionResponses[0];
    let response = await send();
    // A listed difference: Highwater may ask an unknown producer for one retry.
    if (isResuming && response?.errorCode === kafkaErrors.REQUEST_TIMED_OUT)
      response = await send();
    const { errorCode, baseOffset = -1, logStartOffset } = response ?? {};
    await s.compare(
      produceApi.name,
      { errorCode, baseOffset, logStartOffset: errorCode ? undefined : logStartOffset },
      { version, request: { acks, ...target }, response, tags: [tag] },
    );
    if (baseOffset !== this.#end) return;
    this.#end += batch.readInt32BE(layout.recordCount);
    if (acks === 1) await this.#waitForEnd(this.#end);
  }

  /** Waits for the high watermark, which a write without acks=all can precede. */
  async #waitForEnd(end: number): Promise<void> {
    const latest = {
      replicaId: -1,
      topics: [{ name: this.#target.name, partitions: [{ timestamp: -1 }] }],
    };
    await this.#s.until(
      () => this.#s.send(listOffsetsApi, 7, latest),
      ({ topics }) => topics[0]?.partitions[0]?.offset === end,
    );
  }

  #batch(length: number, seal: Partial<BatchSeal> = {}): Buffer {
    const timestamps = Array.from({ length }, () => this.#s.random.below(100));
    return timedBatch(timestamps, this.#s.oneIn(3) ? { ...seal, codec: gzipCodec } : seal);
  }

  #anyTarget(): Target {
    const target = this.#target;
    const topicId = target.topicId.replaceAll(/\w/g, '7');
    return this.#s.mostly(
      target,
      { ...target, partition: 1 },
      { ...target, partition: -1 },
      { ...target, topicId, name: this.#s.name('missing') },
      { ...target, topicId, name: '' },
    );
  }

  #anyOffset(): number {
    return this.#s.mostly(this.#s.random.below(this.#end + 1), this.#end + 1, -1, -2);
  }

  #anyEpoch(): number {
    return this.#s.mostly(this.#epoch, -1, this.#epoch + 1);
  }

  #relative(epoch: number): number | 'none' {
    return epoch < 0 ? 'none' : epoch - this.#epoch;
  }

  #maybeTwice<Item>(item: Item): { partitions: Item[]; tags: string[] } {
    return this.#s.oneIn(12)
      ? { partitions: [item, item], tags: ['repeated partition'] }
      : { partitions: [item], tags: [] };
  }
}
