/** Builds and decodes batches of real, keyed records. */
import { limits } from '../../../../proto/model/limits/limits.ts';
import { leaderEpoch, offset } from '../../../../proto/model/offset.ts';
import {
  BatchBuilder,
  type BatchSeal,
  unsequenced,
} from '../../../../proto/records/batch-builder.ts';
import { readBatchHeader, stampBatch } from '../../../../proto/records/batch-header.ts';
import { openBatch } from '../../../../proto/records/open-batch.ts';

/** A null value makes it a tombstone. */
export interface KeyedRecord {
  readonly key: string | null;
  readonly value: string | null;
  readonly timestamp?: number;
}

export interface KeyedBatchOptions {
  readonly baseOffset: number;
  readonly epoch?: number;
  readonly seal?: Partial<BatchSeal>;
}

export function keyedBatch(options: KeyedBatchOptions, records: readonly KeyedRecord[]): Buffer {
  const builder = new BatchBuilder({ maxBytes: limits.maxDecompressedBytes, expectedBytes: 256 });
  for (const { key, value, timestamp } of records) {
    builder.append(timestamp ?? 1, key, value, { trace: 'x' });
  }
  const bytes = builder.seal({ ...unsequenced, ...options.seal });
  stampBatch(bytes, 0, {
    baseOffset: offset(options.baseOffset),
    leaderEpoch: leaderEpoch(options.epoch ?? 0),
  });
  return bytes;
}

export interface DecodedRecord {
  readonly offset: number;
  readonly key: string | null;
  readonly value: string | null;
  readonly timestamp: number;
}

export interface DecodedBatch {
  readonly baseOffset: number;
  readonly lastOffset: number;
  readonly producerId: number;
  readonly baseSequence: number;
  readonly records: readonly DecodedRecord[];
}

/** Decodes consecutive batches and their records. */
export function decodeBatches(bytes: Buffer): DecodedBatch[] {
  const found: DecodedBatch[] = [];
  for (let at = 0; at < bytes.length;) {
    const header = readBatchHeader(bytes, at);
    if (header.kind !== 'batch') throw new Error(`no batch at ${at}`);
    const cursor = openBatch(bytes, header);
    if ('kind' in cursor) throw new Error(cursor.reason);
    const records: DecodedRecord[] = [];
    while (cursor.next()) {
      const key = cursor.key()?.toString() ?? null;
      const value = cursor.value()?.toString() ?? null;
      records.push({ offset: cursor.offset, key, value, timestamp: cursor.timestamp });
    }
    const { baseOffset, lastOffset, producerId, baseSequence } = header;
    found.push({ baseOffset, lastOffset, producerId, baseSequence, records });
    at += header.byteLength;
  }
  return found;
}
