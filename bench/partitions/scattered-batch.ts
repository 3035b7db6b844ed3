/** A batch of the bare scatter: its partition, its length and the CRC-32C of what follows, four bytes each. */
import { crc32c } from '../../proto/records/crc32c.ts';

export const headBytes = 12;

/** Writes the head before the records. */
export function sealScattered(batch: Buffer, partition: number): void {
  batch.writeUInt32BE(partition, 0);
  batch.writeUInt32BE(batch.length, 4);
  batch.writeUInt32BE(crc32c(batch.subarray(headBytes)), 8);
}

/** The batches of a frame or a file. Throws at one that is not as it was sealed. */
export function* eachScattered(bytes: Buffer): Generator<{ partition: number; batch: Buffer }> {
  for (let at = 0; at < bytes.length; ) {
    const batch = bytes.subarray(at, at + bytes.readUInt32BE(at + 4));
    if (crc32c(batch.subarray(headBytes)) !== batch.readUInt32BE(8))
      throw new Error(`the batch at byte ${at} is damaged`);
    yield { partition: batch.readUInt32BE(0), batch };
    at += batch.length;
  }
}
