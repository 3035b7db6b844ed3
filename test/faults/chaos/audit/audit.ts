/**
 * Audits the segment files of stopped nodes. The audit decodes the Kafka v2 batch format itself and
 * imports no product code, so that a bug in the product's decoder cannot hide a bug in its writer.
 */

import { createHash } from 'node:crypto';
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Send } from '../history/operation.ts';

export interface AuditInput {
  readonly partition: string;
  /** All replicas that were in sync when the nodes were stopped. */
  readonly replicas: ReadonlyMap<number, ReplicaContents>;
  /** Sends acknowledged at a level that requires these replicas to have them. */
  readonly acknowledged: readonly Send[];
}

/**
 * Checks that the replicas are identical, contain no duplicates, and have every acknowledged record
 * at its acknowledged offset. Returns one message per violation.
 */
export function auditReplicas({ partition, replicas, acknowledged }: AuditInput): string[] {
  const violations: string[] = [];
  const [first] = replicas;
  for (const [node, contents] of replicas) {
    const valueAt = new Map<number, string>();
    const offsetByValue = new Map<string, number>();
    for (const { records } of contents.batches)
      for (const { offset, value } of records) {
        valueAt.set(offset, value);
        const other = offsetByValue.get(value);
        if (other !== undefined)
          violations.push(
            `${partition}, node ${node}: ${value} is duplicated at offsets ${other} and ${offset}`,
          );
        offsetByValue.set(value, offset);
      }
    for (const { value, offset = -1 } of acknowledged)
      if (valueAt.get(offset) !== value)
        violations.push(
          `${partition}, node ${node}: ${value} was acknowledged at ${offset}, which holds ${valueAt.get(offset) ?? 'nothing'}`,
        );
    if (first !== undefined && contents.digest !== first[1].digest)
      violations.push(
        `${partition}: node ${node} (end ${contents.endOffset}) and node ${first[0]} (end ${first[1].endOffset}) differ`,
      );
  }
  return violations;
}

export interface ReplicaContents {
  readonly batches: readonly AuditBatch[];
  /** SHA-256 of all segments, concatenated. */
  readonly digest: string;
  readonly startOffset: number;
  readonly endOffset: number;
}

/**
 * Reads one partition log. Throws on an offset gap, a decreasing leader epoch or a gap in a
 * producer's sequence numbers.
 */
export function readReplica(logDirectory: string): ReplicaContents {
  const names = readdirSync(logDirectory)
    .filter((name) => /^\d{20}\.log$/.test(name))
    .sort();
  const hash = createHash('sha256');
  const batches: AuditBatch[] = [];
  for (const name of names) {
    const bytes = readFileSync(join(logDirectory, name));
    hash.update(bytes);
    const segmentBatches = decodeBatches(bytes, join(logDirectory, name));
    const [first] = segmentBatches;
    if (first !== undefined && first.baseOffset !== Number(name.slice(0, 20)))
      throw new Error(`${name} begins with offset ${first.baseOffset}`);
    batches.push(...segmentBatches);
  }
  const startOffset = batches[0]?.baseOffset ?? 0;
  checkOrder(batches, logDirectory);
  const endOffset = (batches.at(-1)?.lastOffset ?? startOffset - 1) + 1;
  return { batches, digest: hash.digest('hex'), startOffset, endOffset };
}

function checkOrder(batches: readonly AuditBatch[], name: string): void {
  let previous: AuditBatch | undefined;
  const sequences = new Map<string, number>();
  for (const batch of batches) {
    const location = `${name}, offset ${batch.baseOffset}`;
    if (previous !== undefined && batch.baseOffset !== previous.lastOffset + 1)
      throw new Error(`${location}: follows offset ${previous.lastOffset}`);
    if (previous !== undefined && batch.leaderEpoch < previous.leaderEpoch)
      throw new Error(`${location}: epoch ${batch.leaderEpoch} after ${previous.leaderEpoch}`);
    previous = batch;
    if (batch.firstSequence < 0) continue;
    const expected = sequences.get(batch.producer) ?? batch.firstSequence;
    if (batch.firstSequence !== expected)
      throw new Error(`${location}: sequence ${batch.firstSequence}, expected ${expected}`);
    sequences.set(batch.producer, expected + batch.lastOffset - batch.baseOffset + 1);
  }
}

interface AuditBatch {
  readonly baseOffset: number;
  readonly lastOffset: number;
  readonly leaderEpoch: number;
  readonly producer: string;
  readonly firstSequence: number;
  readonly records: ReadonlyArray<{ readonly offset: number; readonly value: string }>;
}

const headerBytes = 61;
/** The batch length field excludes the base offset and the length field itself. */
const lengthEnd = 12;

/** Decodes a segment of uncompressed batches. Throws at the first malformed batch. */
function decodeBatches(bytes: Buffer, name: string): AuditBatch[] {
  const batches: AuditBatch[] = [];
  for (let at = 0; at < bytes.length;) {
    const location = `${name} at byte ${at}`;
    if (bytes.length - at < headerBytes) throw new Error(`${location}: torn batch header`);
    const end = at + lengthEnd + bytes.readInt32BE(at + 8);
    if (end > bytes.length || end < at + headerBytes) throw new Error(`${location}: a torn batch`);
    if (bytes.readInt8(at + 16) !== 2) throw new Error(`${location}: magic ${bytes[at + 16]}`);
    if (crc32c(bytes.subarray(at + 21, end)) !== bytes.readUInt32BE(at + 17))
      throw new Error(`${location}: checksum mismatch`);
    if ((bytes.readInt16BE(at + 21) & 7) !== 0)
      throw new Error(`${location}: compressed batches are not supported`);
    batches.push(decodeBatch(bytes.subarray(at, end)));
    at = end;
  }
  return batches;
}

function decodeBatch(batch: Buffer): AuditBatch {
  const baseOffset = Number(batch.readBigInt64BE(0));
  const count = batch.readInt32BE(57);
  const cursor = new Cursor(batch, headerBytes);
  const records = Array.from({ length: count }, () => {
    const length = cursor.varint();
    const end = cursor.at + length;
    cursor.skip(1);
    cursor.varint();
    const offset = baseOffset + cursor.varint();
    cursor.skip(Math.max(0, cursor.varint()));
    const valueBytes = cursor.varint();
    const value = batch.toString('utf8', cursor.at, cursor.at + Math.max(0, valueBytes));
    cursor.at = end;
    return { offset, value };
  });
  return {
    baseOffset,
    lastOffset: baseOffset + batch.readInt32BE(23),
    leaderEpoch: batch.readInt32BE(12),
    producer: `${batch.readBigInt64BE(43)}/${batch.readInt16BE(51)}`,
    firstSequence: batch.readInt32BE(53),
    records,
  };
}

/** Reads zigzag varints into doubles, which is exact for all values that the tests write. */
class Cursor {
  readonly #bytes: Buffer;
  at: number;

  constructor(bytes: Buffer, at: number) {
    this.#bytes = bytes;
    this.at = at;
  }

  skip(count: number): void {
    this.at += count;
  }

  varint(): number {
    let value = 0;
    let scale = 1;
    for (;;) {
      const byte = this.#bytes.readUInt8(this.at++);
      value += (byte & 0x7f) * scale;
      if (byte < 0x80) break;
      scale *= 128;
    }
    return value % 2 === 0 ? value / 2 : -(value + 1) / 2;
  }
}

/** Lookup table for a plain byte-at-a-time CRC-32C. */
const crcTable = Uint32Array.from({ length: 256 }, (_, byte) => {
  let value = byte;
  for (let bit = 0; bit < 8; bit++) value = value & 1 ? (value >>> 1) ^ 0x82f63b78 : value >>> 1;
  return value >>> 0;
});

function crc32c(bytes: Uint8Array): number {
  let crc = 0xffffffff;
  for (const byte of bytes) crc = (crc >>> 8) ^ (crcTable[(crc ^ byte) & 0xff] ?? 0);
  return (crc ^ 0xffffffff) >>> 0;
}
