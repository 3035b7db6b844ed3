/**
 * Producers as the bytes that a snapshot holds of them, big-endian, in the order of their last batch:
 *
 * | bytes | field |
 * |---|---|
 * | 8, 2, 8, 1 | producer id, epoch, last timestamp, number of batches; then for each: |
 * | 4, 4, 8, 8 | first and last sequence, base and last offset |
 *
 * A program that makes a producer for each record leaves a hundred thousand in every log, and none of them comes
 * again. As objects they would take eight times the memory, and a third of a second whenever the log wakes or rests.
 */
import { readInt64, writeInt64 } from '../../../proto/records/int64.ts';
import type { RememberedBatch } from './known-producer.ts';

/** One producer as the log knows it. */
export interface ProducerEntry {
  readonly producerId: number;
  readonly epoch: number;
  /** The time in the log behind its last batch; when that was taken, if the records are older. */
  readonly lastTimestamp: number;
  /** One to `limits.producerBatchesRemembered`, oldest first. */
  readonly batches: readonly RememberedBatch[];
}

/** Never changed once it is made. */
export interface PackedProducers {
  readonly count: number;
  readonly bytes: Buffer;
}

const entryBytes = 19;
const batchBytes = 24;

export const noProducers: PackedProducers = { count: 0, bytes: Buffer.alloc(0) };

export function packProducers(entries: readonly ProducerEntry[]): PackedProducers {
  let size = 0;
  for (const entry of entries) size += entryBytes + batchBytes * entry.batches.length;
  const bytes = Buffer.allocUnsafe(size);
  let at = 0;
  for (const entry of entries) {
    writeInt64(bytes, entry.producerId, at);
    bytes.writeInt16BE(entry.epoch, at + 8);
    writeInt64(bytes, entry.lastTimestamp, at + 10);
    bytes[at + 18] = entry.batches.length;
    at += entryBytes;
    for (const batch of entry.batches) {
      bytes.writeInt32BE(batch.firstSequence, at);
      bytes.writeInt32BE(batch.lastSequence, at + 4);
      writeInt64(bytes, batch.baseOffset, at + 8);
      writeInt64(bytes, batch.lastOffset, at + 16);
      at += batchBytes;
    }
  }
  return { count: entries.length, bytes };
}

export function* unpackProducers({ bytes }: PackedProducers): Generator<ProducerEntry> {
  for (let at = 0; at < bytes.length; at = entryEnd(bytes, at)) yield entryAt(bytes, at);
}

/** True if the bytes end where their counts say. */
export function isWellFormed({ count, bytes }: PackedProducers): boolean {
  let at = 0;
  for (let left = count; left > 0; left--) {
    if (at + entryBytes > bytes.length) return false;
    at = entryEnd(bytes, at);
  }
  return at === bytes.length;
}

export function entryAt(bytes: Buffer, at: number): ProducerEntry {
  const batches: RememberedBatch[] = [];
  for (let batch = at + entryBytes; batch < entryEnd(bytes, at); batch += batchBytes) {
    batches.push({
      firstSequence: bytes.readInt32BE(batch),
      lastSequence: bytes.readInt32BE(batch + 4),
      baseOffset: readTrustedInt64(bytes, batch + 8),
      lastOffset: readTrustedInt64(bytes, batch + 16),
    });
  }
  return {
    producerId: producerIdAt(bytes, at),
    epoch: bytes.readInt16BE(at + 8),
    lastTimestamp: lastTimestampAt(bytes, at),
    batches,
  };
}

export function entryEnd(bytes: Buffer, at: number): number {
  return at + entryBytes + batchBytes * (bytes[at + 18] ?? 0);
}

export function producerIdAt(bytes: Buffer, at: number): number {
  return readTrustedInt64(bytes, at);
}

export function lastTimestampAt(bytes: Buffer, at: number): number {
  return readTrustedInt64(bytes, at + 10);
}

/** A checksum has vouched for the bytes, and only safe integers were written. */
export function readTrustedInt64(bytes: Buffer, at: number): number {
  return readInt64(bytes, at) ?? -1;
}
