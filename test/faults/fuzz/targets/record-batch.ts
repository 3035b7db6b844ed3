/** Fuzz targets for record batches. */
import assert from 'node:assert/strict';
import { unsequenced } from '../../../../proto/records/batch-builder.ts';
import { type BatchHeader, nextBatch } from '../../../../proto/records/batch-header.ts';
import { batchHeaderBytes, layout } from '../../../../proto/records/batch-layout.ts';
import {
  decompress,
  decompressionLimit,
  findCodec,
  loadCompression,
} from '../../../../proto/records/compression/codecs.ts';
import { compressionId } from '../../../../proto/records/compression-id.ts';
import { crc32c } from '../../../../proto/records/crc32c.ts';
import { openBatch } from '../../../../proto/records/open-batch.ts';
import { checkProducedBatch } from '../../../../proto/records/produce-check.ts';
import type { RecordCursor } from '../../../../proto/records/record-cursor.ts';
import { RecordWriter } from '../../../../proto/records/record-writer.ts';
import { encode, sampleRecords } from '../../../proto/records/records.ts';
import type { FuzzTarget } from '../runner.ts';

const records = sampleRecords();

/** Uncompressed record batches. */
export const recordBatchTarget: FuzzTarget = {
  name: 'record-batch',
  async seeds() {
    return [encode(records.slice(0, 1)), encode(records.slice(0, 6)), encode(records.slice(6, 20))];
  },
  repair: repairBatch,
  check: checkBatchInvariants,
};

/** Record batches compressed with each codec. */
export const compressedBatchTarget: FuzzTarget = {
  name: 'compressed-batch',
  async seeds() {
    const seeds: Buffer[] = [];
    for (const name of ['gzip', 'snappy', 'lz4', 'zstd'] as const) {
      await loadCompression(name);
      const codec = findCodec(compressionId(name));
      if (codec !== undefined)
        seeds.push(encode(sampleRecords().slice(6, 60), { ...unsequenced, codec }));
    }
    return seeds;
  },
  repair: repairBatch,
  check: checkBatchInvariants,
};

const maxBatchBytes = 1_048_576;

/** Fixes the batch length and checksum, so that a mutation reaches the record parser. */
export function repairBatch(input: Buffer): Buffer {
  if (input.length < batchHeaderBytes) return input;
  const repaired = Buffer.from(input);
  repaired.writeInt32BE(repaired.length - layout.leaderEpoch, layout.batchLength);
  repaired.writeUInt32BE(crc32c(repaired.subarray(layout.attributes)), layout.crc);
  return repaired;
}

/**
 * Checks that parsing never throws or reads out of bounds, and that accepted batches round-trip.
 */
function checkBatchInvariants(input: Buffer): void {
  const outcomes = [0x00, 0xff, 0x81].map((filler) => readPadded(input, filler));
  assert.deepEqual(outcomes[1], outcomes[0], 'bytes outside the batch change the outcome');
  assert.deepEqual(outcomes[2], outcomes[0], 'bytes outside the batch change the outcome');
}

/** Parses `input` embedded in a larger buffer of `filler` bytes. */
function readPadded(input: Buffer, filler: number): unknown[] {
  const padded = Buffer.alloc(input.length + 64, filler);
  padded.set(input, 32);
  const end = 32 + input.length;
  const outcome: unknown[] = [checkProducedBatch(padded.subarray(32, end), maxBatchBytes)];
  const header = nextBatch(padded, 32, end);
  outcome.push(header);
  if (header.kind !== 'batch') return outcome;
  assert.ok(header.byteLength <= input.length, 'the batch extends past the input');
  const cursor = openBatch(padded, header);
  outcome.push('kind' in cursor ? cursor : readAll(cursor, recordBytes(padded, header)));
  return outcome;
}

/** Returns the batch's records section, decompressed if necessary. */
function recordBytes(bytes: Buffer, header: BatchHeader): Buffer {
  const packed = bytes.subarray(header.at + layout.records, header.at + header.byteLength);
  if (header.compression === 0) return packed;
  const records = decompress(header.compression, packed);
  assert.ok(Buffer.isBuffer(records), 'an accepted batch failed to decompress');
  assert.ok(
    records.length <= decompressionLimit(packed.length),
    'the decompression limit was exceeded',
  );
  return records;
}

/** Re-encodes records with their original deltas, which `BatchBuilder` would recompute. */
class RecordCopier extends RecordWriter {
  get written(): Buffer {
    return this.joinChunks();
  }

  copy(cursor: RecordCursor): void {
    const { baseTimestamp, baseOffset } = cursor.header;
    this.begin(cursor.timestamp - baseTimestamp, cursor.offset - baseOffset, 64);
    this.field(cursor.key());
    this.field(cursor.value());
    this.headers(cursor.headers());
    this.finish();
  }
}

/** Reads and re-encodes all records, to check that only the canonical encoding is accepted. */
function readAll(cursor: RecordCursor, records: Buffer): unknown[] {
  const { header } = cursor;
  const writer = new RecordCopier(Buffer.alloc(256), 0);
  const read: unknown[] = [];
  let canRoundTrip = (header.attributes & 0x08) === 0;
  while (cursor.next()) {
    const key = cursor.key();
    const value = cursor.value();
    const headers = cursor.headers();
    read.push([cursor.offset, cursor.timestamp, key, value, headers]);
    // A header key that is not UTF-8 is read with replacement characters.
    if (headers.some((each) => each.key.includes('\ufffd'))) canRoundTrip = false;
    writer.copy(cursor);
  }
  assert.equal(read.length, header.recordCount, 'the record count differs from the header');
  if (canRoundTrip) {
    const written = writer.written;
    assert.ok(written.equals(records), 're-encoding changed the records');
  }
  return read;
}
