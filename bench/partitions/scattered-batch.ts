/**
 * The scatter baseline's batch format: partition, length and payload CRC-32C (4 bytes each), then
 * the payload.
 */
import { crc32c } from '../../proto/records/crc32c.ts';

export const headerBytes = 12;

/** Fills in the batch header. */
export function sealScattered(batch: Buffer, partition: number): void {
  batch.writeUInt32BE(partition, 0);
  batch.writeUInt32BE(batch.length, 4);
  batch.writeUInt32BE(crc32c(batch.subarray(headerBytes)), 8);
}

/** Iterates over the batches of a frame or file. Throws on a CRC mismatch. */
export function* eachScattered(bytes: Buffer): Generator<{ partition: number; batch: Buffer }> {
  for (let at = 0; at < bytes.length; ) {
    const batch = bytes.subarray(at, at + bytes.readUInt32BE(at + 4));
    if (crc32c(batch.subarray(headerBytes)) !== batch.readUInt32BE(8))
      throw new Error(`CRC mismatch in the batch at byte ${at}`);
    yield { partition: batch.readUInt32BE(0), batch };
    at += batch.length;
  }
}
