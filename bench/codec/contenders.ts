/** Adapts the three codecs to one interface, using the fastest input format of each. */
import { BatchBuilder } from '../../proto/records/batch-builder.ts';
import { nextBatch, readBatchHeader } from '../../proto/records/batch-header.ts';
import { openBatch } from '../../proto/records/open-batch.ts';
import {
  type KafkajsMessage,
  loadKafkajs,
  loadPlatformatic,
  type PlatformaticMessage,
} from './peer-codecs.ts';

/** An input record. The parent process generates it so that all codecs get the same bytes. */
export interface SampleRecord {
  readonly timestamp: number;
  readonly key: Uint8Array;
  readonly value: Uint8Array;
  readonly headerKey: string;
  readonly headerValue: Uint8Array;
}

/** `ours-without-crc` skips CRC verification when decoding, as the peers do. */
export const contenderNames = ['ours', 'kafkajs', 'platformatic', 'ours-without-crc'] as const;
export type ContenderName = (typeof contenderNames)[number];

export interface CodecContender {
  /** Converts the records to the encoder's input format. Not timed. */
  prepare(records: readonly SampleRecord[]): void;
  /** Encodes the prepared records as one contiguous batch, including its CRC. */
  encode(): Buffer | Promise<Buffer>;
  /** Reads every key, value, header and timestamp and returns the checksum of them. */
  decode(batch: Buffer): number | Promise<number>;
}

/** A cheap checksum of a decoded record: its timestamp, lengths, and first and last bytes. */
function recordChecksum(timestamp: number, key: Buffer | null, value: Buffer | null): number {
  return timestamp + bytesSum(key) + bytesSum(value);
}

/** Touches the first and the last byte. */
function bytesSum(bytes: Buffer | null): number {
  if (bytes === null || bytes.length === 0) return 1;
  return bytes.length + (bytes[0] as number) * 3 + (bytes[bytes.length - 1] as number) * 7;
}

interface Prepared {
  readonly timestamp: number;
  readonly key: Buffer;
  readonly value: Buffer;
  readonly headers: Readonly<Record<string, Buffer>>;
}

/** Highwater's codec. Decoding always validates the record structure, and by default the CRC. */
export function oursContender(isCrcChecked = true): CodecContender {
  let records: readonly Prepared[] = [];
  let bytesExpected = 16 * 1024;
  return {
    prepare(samples) {
      records = samples.map(prepareRecord);
    },
    encode() {
      const builder = new BatchBuilder({ maxBytes: 8_000_000, expectedBytes: bytesExpected });
      for (const { timestamp, key, value, headers } of records) {
        builder.append(timestamp, key, value, headers);
      }
      const batch = builder.seal({ producerId: -1, producerEpoch: 0, baseSequence: 0 });
      bytesExpected = batch.length; // A real producer also predicts its batch size.
      return batch;
    },
    decode(batch) {
      const header = isCrcChecked ? nextBatch(batch, 0) : readBatchHeader(batch, 0);
      if (header.kind !== 'batch')
        throw new Error('cannot decode the batch: invalid header or CRC');
      const cursor = openBatch(batch, header);
      if ('kind' in cursor) throw new Error(cursor.reason);
      let sum = 0;
      while (cursor.next()) {
        sum += recordChecksum(cursor.timestamp, cursor.key(), cursor.value());
        for (const { key, value } of cursor.headers()) sum += key.length + bytesSum(value);
      }
      return sum;
    },
  };
}

function prepareRecord(sample: SampleRecord): Prepared {
  return {
    timestamp: sample.timestamp,
    key: Buffer.from(sample.key),
    value: Buffer.from(sample.value),
    headers: { [sample.headerKey]: Buffer.from(sample.headerValue) },
  };
}

/** Calls the kafkajs codec as its own client does: one encoder per record, then the batch. */
export function kafkajsContender(): CodecContender {
  const codec = loadKafkajs();
  let messages: readonly KafkajsMessage[] = [];
  let firstTimestamp = 0;
  let maxTimestamp = 0;
  return {
    prepare(samples) {
      firstTimestamp = samples[0]?.timestamp ?? 0;
      maxTimestamp = samples.reduce((most, { timestamp }) => Math.max(most, timestamp), 0);
      messages = samples.map((sample, offsetDelta) => ({
        offsetDelta,
        timestampDelta: sample.timestamp - firstTimestamp,
        key: Buffer.from(sample.key),
        value: Buffer.from(sample.value),
        headers: { [sample.headerKey]: Buffer.from(sample.headerValue) },
      }));
    },
    async encode() {
      const batch = await codec.RecordBatch({
        firstTimestamp,
        maxTimestamp,
        partitionLeaderEpoch: -1,
        lastOffsetDelta: messages.length - 1,
        records: messages.map((message) => codec.Record(message)),
      });
      return batch.buffer;
    },
    async decode(bytes) {
      const { records } = await codec.decodeBatch(new codec.Decoder(bytes));
      let sum = 0;
      for (const record of records) {
        sum += recordChecksum(Number(record.timestamp), record.key, record.value);
        for (const key in record.headers) {
          sum += key.length + bytesSum(record.headers[key] ?? null);
        }
      }
      return sum;
    },
  };
}

/** Calls the @platformatic/kafka codec with Buffers, its fastest input. */
export async function platformaticContender(): Promise<CodecContender> {
  const codec = await loadPlatformatic();
  let messages: readonly PlatformaticMessage[] = [];
  return {
    prepare(samples) {
      messages = samples.map((sample) => ({
        timestamp: BigInt(sample.timestamp),
        key: Buffer.from(sample.key),
        value: Buffer.from(sample.value),
        headers: new Map([[Buffer.from(sample.headerKey), Buffer.from(sample.headerValue)]]),
      }));
    },
    // The library concatenates the parts before sending, so that counts as encoding.
    encode: () => codec.createRecordsBatch(messages, { partitionLeaderEpoch: -1 }).buffer,
    decode(bytes) {
      const batch = codec.readRecordsBatch(codec.Reader.from(bytes));
      let sum = 0;
      for (const record of batch.records) {
        const timestamp = Number(batch.firstTimestamp + record.timestampDelta);
        sum += recordChecksum(timestamp, record.key, record.value);
        for (const [key, value] of record.headers) sum += key.length + bytesSum(value);
      }
      return sum;
    },
  };
}
