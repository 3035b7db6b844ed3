/**
 * What reads from the disk cost one reader. A read brings a whole batch however little was wanted, and how long
 * that is shows only afterwards: so reads are bounded in number as well as in bytes.
 */
import { limits } from '../../proto/model/limits.ts';

/** Enough at once to keep a disk busy. */
export const diskBytesMax = 4 * limits.targetRpcMessageBytes;
export const diskReadsMax = 8;

/** What a read counts as until it is known. */
export function bookedFor(bytesWanted: number): number {
  return Math.max(bytesWanted, diskBytesMax / diskReadsMax);
}
