/**
 * Metadata records and their encoding. A "change" is the list of records in one Raft log entry, and
 * is applied atomically.
 */

import { MetadataRecord } from '../generated/highwater/metadata/v1/records.ts';
import { HighwaterError } from '../model/errors.ts';

export type {
  Degradation,
  ElectionCause,
  MetadataRecord,
  PartitionState,
  Voter,
} from '../generated/highwater/metadata/v1/records.ts';

import { totalLength } from '../model/primitives/buffer-retention.ts';
import { encodeStored } from '../model/primitives/stored.ts';

/** The record format that this version writes and reads. */
export const recordVersion = 1;

type Body = NonNullable<MetadataRecord['body']>;

export type RecordKind = Body['kind'];

export type RecordValue<Kind extends RecordKind> = Extract<Body, { kind: Kind }>['value'];

/** Creates a record in the current format. */
export function record<Kind extends RecordKind>(
  kind: Kind,
  value: RecordValue<Kind>,
): MetadataRecord {
  return { version: recordVersion, body: { kind, value } as Body };
}

/** Limits record size, as replay yields only between records. Changing it makes controllers' snapshots differ. */
const partitionsPerRecord = 1000;

/** The records that create a topic of any size. */
export function topicCreatedRecords(topic: RecordValue<'topicCreated'>): MetadataRecord[] {
  const { topicId, partitions } = topic;
  return [
    record('topicCreated', { ...topic, partitions: partitions.slice(0, partitionsPerRecord) }),
    ...partitionsAddedRecords({ topicId, partitions: partitions.slice(partitionsPerRecord) }),
  ];
}

export function partitionsAddedRecords({
  topicId,
  partitions,
}: RecordValue<'partitionsAdded'>): MetadataRecord[] {
  const records: MetadataRecord[] = [];
  for (let from = 0; from < partitions.length; from += partitionsPerRecord) {
    const some = partitions.slice(from, from + partitionsPerRecord);
    records.push(record('partitionsAdded', { topicId, partitions: some }));
  }
  return records;
}

/** Encodes a new change. Throws if a record could not be read back. */
export function encodeChange(records: Iterable<MetadataRecord>): Uint8Array {
  return joinRecords(records, (item) => [encodeStored(MetadataRecord, item)]);
}

/** Encodes records that come from an image, whose values have already passed `encodeChange`. */
export function encodeRecords(records: Iterable<MetadataRecord>): Uint8Array {
  return joinRecords(records, (item) => MetadataRecord.encode(item));
}

/** Prefixes each encoded record with its length as a varint. */
function joinRecords(
  records: Iterable<MetadataRecord>,
  encode: (item: MetadataRecord) => readonly Uint8Array[],
): Uint8Array {
  // Copy into one growing buffer, so that a large change does not retain thousands of small ones.
  let bytes = new Uint8Array(1024);
  let position = 0;
  for (const item of records) {
    for (const part of withLengthPrefix(encode(item))) {
      if (position + part.length > bytes.length) {
        const larger = new Uint8Array(Math.max(bytes.length * 2, position + part.length));
        larger.set(bytes.subarray(0, position));
        bytes = larger;
      }
      bytes.set(part, position);
      position += part.length;
    }
  }
  return bytes.slice(0, position);
}

/**
 * Decodes records lazily, so that replay never holds all of a large change. Throws INVALID_REQUEST
 * on reaching malformed bytes.
 */
export function* eachRecord(bytes: Uint8Array): IterableIterator<MetadataRecord> {
  for (let position = 0; position < bytes.length;) {
    const { value, next } = readVarint(bytes, position);
    if (next + value > bytes.length) throw truncatedError(bytes);
    yield MetadataRecord.decode(bytes.subarray(next, next + value));
    position = next + value;
  }
}

function readVarint(bytes: Uint8Array, from: number): { value: number; next: number } {
  let value = 0;
  for (let i = 0; i < 4; i++) {
    const byte = bytes[from + i];
    if (byte === undefined) throw truncatedError(bytes);
    value |= (byte & 127) << (7 * i);
    if (byte < 128) return { value, next: from + i + 1 };
  }
  throw new HighwaterError(
    'INVALID_REQUEST',
    'a metadata record exceeds the size limit of 256 MiB',
  );
}

function withLengthPrefix(parts: readonly Uint8Array[]): readonly Uint8Array[] {
  const prefix: number[] = [];
  let rest = totalLength(parts);
  for (; rest > 127; rest >>>= 7) prefix.push((rest & 127) | 128);
  prefix.push(rest);
  return [Uint8Array.from(prefix), ...parts];
}

function truncatedError(bytes: Uint8Array): HighwaterError {
  return new HighwaterError(
    'INVALID_REQUEST',
    `metadata records are truncated at byte ${bytes.length}`,
  );
}
