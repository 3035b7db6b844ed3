/**
 * Record values, drawn from a ring of random buffers. Replicas are verified by record count and the
 * sum of the value checksums, which does not depend on order across partitions.
 */
import { crc32c } from '../../proto/records/crc32c.ts';
import { randomPayloads } from '../harness/payload.ts';

/** Prefix reserved for the scheduled send time. The checksum skips it. */
const timeBytes = 8;
/** A prime, so that the ring does not align with batch sizes or partition counts. */
const ringSize = 9_973;

/** A number of records and the sum of the checksums of their values. */
export interface Tally {
  readonly records: number;
  readonly sum: number;
}

export class ValueRing {
  readonly #values: readonly Buffer[];
  readonly #sums: readonly number[];

  constructor(valueBytes: number) {
    this.#values = randomPayloads(ringSize, valueBytes);
    this.#sums = this.#values.map(checksumOf);
  }

  at(index: number): Buffer {
    const value = this.#values[index % ringSize];
    if (value === undefined) throw new Error('value ring index is out of range');
    return value;
  }

  /** Returns a copy of the value, stamped with its scheduled send time. */
  timed(index: number, intendedMs: number): Buffer {
    const from = this.at(index);
    const value = Buffer.allocUnsafe(from.length);
    value.writeDoubleLE(intendedMs, 0);
    from.copy(value, timeBytes, timeBytes);
    return value;
  }

  /** Returns the expected tally of the first `count` values. */
  tally(count: number): Tally {
    const whole = Math.floor(count / ringSize);
    let sum = 0;
    this.#sums.forEach((checksum, index) => {
      sum += checksum * (whole + (index < count % ringSize ? 1 : 0));
    });
    return { records: count, sum };
  }
}

/** Returns a 24-bit checksum, so that a sum of up to 2^29 of them is exact in a double. */
export function checksumOf(value: Buffer): number {
  return crc32c(value.subarray(timeBytes)) >>> 8;
}
