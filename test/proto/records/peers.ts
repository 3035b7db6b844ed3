/** The batch codec of kafkajs. It is an internal module, so the package is pinned to an exact version. */
import { createRequire } from 'node:module';

const load = createRequire(import.meta.url);

export interface KafkajsMessage {
  readonly offsetDelta: number;
  readonly timestampDelta: number;
  readonly key: Buffer | null;
  readonly value: Buffer | null;
  readonly headers: Readonly<Record<string, Buffer>>;
}

export interface KafkajsCodec {
  Record(message: KafkajsMessage): unknown;
  RecordBatch(fields: Readonly<Record<string, unknown>>): Promise<{ readonly buffer: Buffer }>;
  decodeBatch(decoder: unknown): Promise<{
    readonly records: ReadonlyArray<{
      readonly timestamp: string;
      readonly offset: string;
      readonly key: Buffer | null;
      readonly value: Buffer | null;
      readonly headers: Readonly<Record<string, Buffer>>;
    }>;
  }>;
  readonly Decoder: new (bytes: Buffer) => unknown;
}

export function loadKafkajs(): KafkajsCodec {
  const base = 'kafkajs/src/protocol';
  return {
    ...(load(`${base}/recordBatch/v0`) as Pick<KafkajsCodec, 'RecordBatch'>),
    Record: load(`${base}/recordBatch/record/v0`) as KafkajsCodec['Record'],
    decodeBatch: load(`${base}/recordBatch/v0/decoder`) as KafkajsCodec['decodeBatch'],
    Decoder: load(`${base}/decoder`) as KafkajsCodec['Decoder'],
  };
}

export interface PeerRecord {
  readonly timestamp: number;
  readonly key: Buffer | null;
  readonly value: Buffer | null;
  readonly headers: Readonly<Record<string, Buffer>>;
}

export interface PeerBatch {
  readonly firstOffset: bigint;
  readonly records: readonly PeerRecord[];
}

/** `compression` is Kafka's codec ID. */
export async function encodeWithKafkajs(
  codec: KafkajsCodec,
  records: readonly PeerRecord[],
  compression = 0,
): Promise<Buffer> {
  const first = records[0]?.timestamp ?? 0;
  const encoded = records.map((record, offsetDelta) =>
    codec.Record({
      offsetDelta,
      timestampDelta: record.timestamp - first,
      key: record.key,
      value: record.value,
      headers: record.headers,
    }),
  );
  const batch = await codec.RecordBatch({
    compression,
    firstTimestamp: first,
    maxTimestamp: records.reduce((most, record) => Math.max(most, record.timestamp), first),
    partitionLeaderEpoch: -1,
    lastOffsetDelta: records.length - 1,
    records: encoded,
  });
  return batch.buffer;
}

export async function decodeWithKafkajs(codec: KafkajsCodec, bytes: Buffer): Promise<PeerBatch> {
  const batch = await codec.decodeBatch(new codec.Decoder(bytes));
  const records = batch.records.map((record) => ({
    timestamp: Number(record.timestamp),
    key: record.key,
    value: record.value,
    headers: { ...record.headers },
  }));
  return { firstOffset: BigInt(batch.records[0]?.offset ?? 0), records };
}
