/** Sample records, and helpers that encode and decode them with Highwater's codec. */
import { expect } from 'vitest';
import { limits } from '../../../proto/model/limits/limits.ts';
import { BatchBuilder, type BatchSeal, unsequenced } from '../../../proto/records/batch-builder.ts';
import { type BatchError, batchError } from '../../../proto/records/batch-error.ts';
import { nextBatch } from '../../../proto/records/batch-header.ts';
import { openBatch } from '../../../proto/records/open-batch.ts';
import type { PeerRecord } from './peers.ts';

/** Covers null and empty fields, headers, and out-of-order timestamps. */
export function sampleRecords(): PeerRecord[] {
  const at = 1_700_000_000_000;
  return [
    { timestamp: at, key: Buffer.from('k'), value: Buffer.from('v'), headers: {} },
    { timestamp: at + 5, key: null, value: Buffer.from('no key'), headers: {} },
    { timestamp: at + 7, key: Buffer.from('deleted'), value: null, headers: {} },
    { timestamp: at + 6, key: Buffer.alloc(0), value: Buffer.alloc(0), headers: {} },
    {
      timestamp: at - 86_400_000,
      key: Buffer.from('earlier'),
      value: Buffer.alloc(64, 1),
      headers: {},
    },
    {
      timestamp: at + 4_000_000_000,
      key: Buffer.from('later'),
      value: Buffer.alloc(9000, 'abc'),
      headers: { trace: Buffer.from('00-4bf9'), größe: Buffer.from('ü'), empty: Buffer.alloc(0) },
    },
    ...Array.from({ length: 200 }, (_, index) => ({
      timestamp: at + index,
      key: Buffer.from(`key-${index}`),
      value: Buffer.from(`value ${index} `.repeat(index % 13)),
      headers: { index: Buffer.from(String(index)) },
    })),
  ];
}

export function encode(records: readonly PeerRecord[], seal: BatchSeal = unsequenced): Buffer {
  const builder = new BatchBuilder({ maxBytes: limits.maxBatchBytes, expectedBytes: 256 });
  for (const record of records) {
    expect(builder.append(record.timestamp, record.key, record.value, record.headers)).toBe(true);
  }
  return builder.seal(seal);
}

/** A batch of one record whose value has `valueBytes` bytes. */
export function batchOfSize(valueBytes: number, seal: BatchSeal = unsequenced): Buffer {
  return encode([{ timestamp: 1, key: null, value: Buffer.alloc(valueBytes), headers: {} }], seal);
}

export function decode(bytes: Buffer): PeerRecord[] | BatchError {
  const header = nextBatch(bytes, 0);
  if (header.kind === 'damaged') return header.error;
  if (header.kind !== 'batch') return batchError('CORRUPT_BATCH', header.kind);
  const cursor = openBatch(bytes, header);
  if ('kind' in cursor) return cursor;
  const records: PeerRecord[] = [];
  while (cursor.next()) {
    const headers = cursor.headers().map(({ key, value }) => [key, value as Buffer] as const);
    records.push({
      timestamp: cursor.timestamp,
      key: cursor.key(),
      value: cursor.value(),
      headers: Object.fromEntries(headers),
    });
  }
  return records;
}
