/**
 * The default partitioning strategies.
 *
 * Keyed records are hashed with murmur2, as in Kafka's Java client, so both choose the same
 * partition. Records without a key stick to one partition until its batch is full or sent, which
 * yields fewer and larger batches. They then move to a partition with a small backlog, so a stalled
 * leader stops receiving new records.
 */
import { shortBytes, writeShortAscii } from '../../../proto/records/record-writer.ts';

const seed = 0x9747b28c;
const mixer = 0x5bd1e995;
const shift = 24;

/** Keys up to this many UTF-16 units are encoded into one scratch buffer. */
const scratchUnits = 256;
const scratch = Buffer.alloc(scratchUnits * 3);

/** Kafka's murmur2 of the bytes, as a signed 32-bit number. */
export function murmur2(bytes: Uint8Array, length: number = bytes.length): number {
  let hash = seed ^ length;
  let at = 0;
  for (; at + 4 <= length; at += 4) {
    let word =
      byteAt(bytes, at) |
      (byteAt(bytes, at + 1) << 8) |
      (byteAt(bytes, at + 2) << 16) |
      (byteAt(bytes, at + 3) << 24);
    word = Math.imul(word, mixer);
    word ^= word >>> shift;
    hash = Math.imul(hash, mixer) ^ Math.imul(word, mixer);
  }
  const left = length - at;
  if (left >= 3) hash ^= byteAt(bytes, at + 2) << 16;
  if (left >= 2) hash ^= byteAt(bytes, at + 1) << 8;
  if (left >= 1) hash = Math.imul(hash ^ byteAt(bytes, at), mixer);
  hash ^= hash >>> 13;
  hash = Math.imul(hash, mixer);
  return hash ^ (hash >>> 15);
}

/** The partition of a key among `count`. */
export function partitionForKey(key: Uint8Array | string, count: number): number {
  return (hashKey(key) & 0x7fff_ffff) % count;
}

function hashKey(key: Uint8Array | string): number {
  if (typeof key !== 'string') return murmur2(key);
  if (key.length < shortBytes && writeShortAscii(scratch, key, 0))
    return murmur2(scratch, key.length);
  if (key.length > scratchUnits) return murmur2(Buffer.from(key));
  return murmur2(scratch, scratch.write(key));
}

function byteAt(bytes: Uint8Array, at: number): number {
  return bytes[at] ?? 0;
}

/** Inputs for choosing the next sticky partition. */
interface StickyChoice {
  /** Partitions of the topic. */
  readonly count: number;
  /** Returns a random non-negative integer. */
  readonly randomInt: () => number;
  /** Unacknowledged bytes of a partition and its leader. Infinity excludes the partition. */
  readonly backlogBytes: (partition: number) => number;
}

/** Enough to avoid one slow leader out of three, yet cheap with thousands of partitions. */
const sampleSize = 4;

/** The partition that currently receives records without a key. */
export class StickyPartition {
  #current = -1;

  /** Returns the current partition, choosing a random one if there is none. */
  pick(count: number, randomInt: () => number): number {
    if (this.#current < 0 || this.#current >= count) this.#current = randomInt() % count;
    return this.#current;
  }

  moveTo(partition: number): number {
    this.#current = partition;
    return partition;
  }

  /** Clears the current partition unless it is still usable. */
  keepIf(isUsable: (partition: number) => boolean): void {
    if (this.#current >= 0 && !isUsable(this.#current)) this.#current = -1;
  }

  is(partition: number): boolean {
    return this.#current === partition;
  }

  /**
   * Switches away from `from` after its batch was closed. Samples a few consecutive partitions from
   * a random start, and takes the one with the smallest backlog.
   */
  switchFrom(from: number, { count, randomInt, backlogBytes }: StickyChoice): void {
    if (from !== this.#current || count < 2) return;
    const others = count - 1;
    const first = randomInt() % others;
    let least = Number.POSITIVE_INFINITY;
    for (let at = 0; at < Math.min(sampleSize, others) && least > 0; at++) {
      const candidate = (from + 1 + ((first + at) % others)) % count;
      const bytes = backlogBytes(candidate);
      if (bytes >= least) continue;
      least = bytes;
      this.#current = candidate;
    }
  }
}
