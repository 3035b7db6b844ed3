/**
 * The records of a load. Each value starts with a header:
 *
 * | at | bytes | field                                                               |
 * |---:|------:|---------------------------------------------------------------------|
 * |  0 |     4 | the load's tag, which tells its records from others in the topic    |
 * |  4 |     8 | when the record was due, in `sharedNow` time, or 0 if it is untimed |
 * | 12 |     4 | random bytes, for the fingerprint                                   |
 */
import { randomFillSync, randomInt, randomUUID } from 'node:crypto';

export interface RecordShape {
  readonly bytes: number;
  /** Random bytes do not compress. JSON does, about as well as typical events. */
  readonly content: 'random' | 'json';
  readonly isKeyed: boolean;
  /** A 32-bit number other than 0. */
  readonly tag: number;
}

export interface LoadRecord {
  readonly topic: string;
  readonly key?: string;
  readonly value: Buffer;
  readonly partition?: number;
}

/** A number of records and the sum of their fingerprints, which does not depend on their order. */
export interface Tally {
  readonly records: number;
  readonly sum: number;
}

export const minRecordBytes = 16;
const dueTimeAt = 4;
const fingerprintAt = 12;
/** A prime, so that the ring does not align with batch sizes or partition counts. */
const maxRingRecords = 9_973;
/** More than a batch holds, so that no compressor sees a value twice. */
const maxRingBytes = 12 * 1024 * 1024;

/** Values that are generated once and reused in turn, so that a fast load allocates none. */
export class RecordRing {
  readonly #records: readonly LoadRecord[];
  #next = 0;

  constructor(topic: string, { bytes, content, isKeyed, tag }: RecordShape) {
    const count = Math.max(1, Math.min(maxRingRecords, Math.floor(maxRingBytes / bytes)));
    this.#records = randomPayloads(count, bytes).map((value, index) => {
      if (content === 'json') fillWithJson(value.subarray(minRecordBytes));
      value.writeUInt32BE(tag);
      value.writeDoubleBE(0, dueTimeAt);
      return isKeyed ? { topic, key: `key-${index}`, value } : { topic, value };
    });
  }

  next(): LoadRecord {
    const record = this.#records[this.#next++ % this.#records.length];
    if (record === undefined) throw new RangeError('the ring has no records');
    return record;
  }

  /** Like `next`, but returns a copy that carries its due time to the reader. */
  nextTimed(dueMs: number): LoadRecord {
    const record = this.next();
    const value = Buffer.from(record.value);
    value.writeDoubleBE(dueMs, dueTimeAt);
    return { ...record, value };
  }
}

/** Returns `count` buffers of incompressible random bytes. */
export function randomPayloads(count: number, bytes: number): Buffer[] {
  const slab = randomFillSync(Buffer.allocUnsafeSlow(count * bytes));
  return Array.from({ length: count }, (_, index) =>
    slab.subarray(index * bytes, (index + 1) * bytes),
  );
}

function fillWithJson(bytes: Buffer): void {
  for (let at = 0; at < bytes.length;) {
    const status = ['created', 'paid', 'shipped', 'delivered'][randomInt(4)];
    const event = `{"id":"${randomUUID()}","status":"${status}","customer":{"id":${randomInt(1e6)},"country":"DE"},"currency":"EUR","amount":${randomInt(1e5)},"source":"checkout-service"}`;
    at += bytes.write(event, at, 'latin1');
  }
}

export function hasTag(value: Buffer | null, tag: number): value is Buffer {
  return value !== null && value.length >= minRecordBytes && value.readUInt32BE() === tag;
}

export function dueTimeOf(value: Buffer): number {
  return value.readDoubleBE(dueTimeAt);
}

/**
 * Identifies a value by a few bytes, which is cheap enough for a timed reader. The batch's checksum
 * covers the rest. With 24 bits, a sum of up to 2^29 fingerprints is exact.
 */
export function fingerprintOf(value: Buffer): number {
  return value.readUIntBE(fingerprintAt, 3) ^ value.readUInt8(value.length - 1);
}

export function addTallies(tallies: readonly Tally[]): Tally {
  return {
    records: tallies.reduce((total, { records }) => total + records, 0),
    sum: tallies.reduce((total, { sum }) => total + sum, 0),
  };
}

/** Says how the records read differ from those written, or returns undefined if they do not. */
export function tallyMismatch(written: Tally, read: Tally): string | undefined {
  if (read.records !== written.records)
    return `${written.records} records were acknowledged, but ${read.records} were read back`;
  if (read.sum !== written.sum) return 'the records read back are not those that were acknowledged';
  return undefined;
}
