/**
 * A snapshot of producer state as bytes, big-endian:
 *
 * | bytes | field |
 * |---|---|
 * | 1 | version, 1 |
 * | 8, 8 | end offset covered, largest timestamp of the log |
 * | 4 | number of producers |
 * | … | the producers, as in `core/packed-producers.ts` |
 * | 4 | CRC-32C of all before |
 *
 * A snapshot that is not intact counts as missing: the state is then replayed from the log, and
 * never taken to be empty (rule B6.4).
 */

import { crc32c } from '../../proto/records/crc32c.ts';
import { writeInt64 } from '../../proto/records/int64.ts';
import { isWellFormed, readTrustedInt64 } from './core/packed-producers.ts';
import type { ProducerSnapshot } from './core/producer-state.ts';

const version = 1;
const headBytes = 21;

export function encodeProducers(snapshot: ProducerSnapshot): Buffer {
  const { producers } = snapshot;
  const end = headBytes + producers.bytes.length;
  const bytes = Buffer.allocUnsafe(end + 4);
  bytes[0] = version;
  writeInt64(bytes, snapshot.endOffset, 1);
  writeInt64(bytes, snapshot.largestTimestamp, 9);
  bytes.writeUInt32BE(producers.count, 17);
  bytes.set(producers.bytes, headBytes);
  bytes.writeUInt32BE(crc32c(bytes.subarray(0, end)), end);
  return bytes;
}

/** Undefined unless the bytes are whole, and end where their counts say. The snapshot keeps them. */
export function decodeProducers(bytes: Buffer): ProducerSnapshot | undefined {
  const end = bytes.length - 4;
  if (end < headBytes || bytes[0] !== version) return undefined;
  if (crc32c(bytes.subarray(0, end)) !== bytes.readUInt32BE(end)) return undefined;
  const producers = { count: bytes.readUInt32BE(17), bytes: bytes.subarray(headBytes, end) };
  if (!isWellFormed(producers)) return undefined;
  return {
    endOffset: readTrustedInt64(bytes, 1),
    largestTimestamp: readTrustedInt64(bytes, 9),
    producers,
  };
}
