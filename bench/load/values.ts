/**
 * Record values, drawn from a ring of random buffers. Replicas are verified by record count and the
 * sum of the value fingerprints, which does not depend on order across partitions.
 */
import { randomPayloads } from '../harness/payload.ts';

/** A prime, so that the ring does not align with batch sizes or partition counts. */
const ringSize = 9_973;

/** Throws unless the records read are exactly those written. */
export function checkTally(written: Tally, read: Tally): void {
  if (read.records === written.records && read.sum === written.sum) return;
  throw new Error(
    `wrote ${written.records} records with sum ${written.sum}, but read ${read.records} with sum ${read.sum}`,
  );
}

/** A number of records and the sum of the fingerprints of their values. */
export interface Tally {
  readonly records: number;
  readonly sum: number;
}

export class ValueRing {
  readonly #values: readonly Buffer[];
  readonly #sums: readonly number[];

  constructor(valueBytes: number) {
    this.#values = randomPayloads(ringSize, valueBytes);
    this.#sums = this.#values.map(fingerprintOf);
  }

  at(index: number): Buffer {
    const value = this.#values[index % ringSize];
    if (value === undefined) throw new Error('value ring index is out of range');
    return value;
  }

  /** Returns the expected tally of the first `count` values. */
  tally(count: number): Tally {
    const whole = Math.floor(count / ringSize);
    let sum = 0;
    this.#sums.forEach((fingerprint, index) => {
      sum += fingerprint * (whole + (index < count % ringSize ? 1 : 0));
    });
    return { records: count, sum };
  }
}

/**
 * Identifies a value by its ends, which is cheap enough for a timed consumer. The batch's CRC covers
 * the rest. With 24 bits, a sum of up to 2^29 fingerprints is exact in a double.
 */
export function fingerprintOf(value: Buffer): number {
  return value.readUIntBE(0, 3) ^ value.readUIntBE(value.length - 3, 3);
}
