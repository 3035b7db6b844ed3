/**
 * The block format of the flush journal. Each flush round is one page-aligned block, so writing it
 * never touches a page that an earlier round made durable.
 *
 * | bytes | field |
 * |---|---|
 * | 4 | `HWJ1` |
 * | 4 | CRC-32C from the next field to the end of the last payload |
 * | 8 | sequence, one more than the previous block's |
 * | 4 | block length without padding |
 * | 4 | number of entries; then for each: |
 * | 20, 8, 8, 4 | log key, segment base offset, byte position in the segment, payload length |
 * | … | the payloads, in entry order |
 * | … | zeros up to the next multiple of 4,096 |
 */
import type { TopicIdPartition } from '../../../proto/model/ids.ts';
import { type Offset, offset } from '../../../proto/model/offset.ts';
import { crc32c } from '../../../proto/records/crc32c.ts';
import { readInt64, writeInt64 } from '../../../proto/records/int64.ts';
import type { Random } from '../../../proto/runtime/random.ts';
import { defaultLogLimits } from '../log-config.ts';
import { decodeLogKey, encodeLogKey, logKeyBytes } from '../log-key.ts';

/** A range of bytes and its destination in a segment. */
export interface JournalEntry {
  readonly key: TopicIdPartition;
  readonly segmentBase: Offset;
  /** Byte position in the segment. */
  readonly position: number;
  readonly buffers: readonly Buffer[];
  readonly bytes: number;
}

export interface BlockHeader {
  readonly sequence: number;
  /** Without padding. */
  readonly bytes: number;
}

/** The kernel's page size. */
export const blockAlignment = 4096;

export const blockHeaderBytes = 24;
const entryBytes = logKeyBytes + 20;
const magic = 0x48574a31;

export function paddedBytes(bytes: number): number {
  return Math.ceil(bytes / blockAlignment) * blockAlignment;
}

/** The length of a block without padding. */
export function blockBytes(entries: readonly JournalEntry[]): number {
  let bytes = blockHeaderBytes + entryBytes * entries.length;
  for (const entry of entries) bytes += entry.bytes;
  return bytes;
}

/** Below this average payload size, copying into one buffer is cheaper than a vectored write. */
const minVectoredBytes = 16 * 1024;

/**
 * Encodes a block for a vectored write. Small payloads are copied into `scratch` if they fit, so
 * the caller must not reuse it until the write completes.
 */
export function encodeBlock(
  entries: readonly JournalEntry[],
  sequence: number,
  scratch: Buffer,
): Buffer[] {
  const bytes = blockBytes(entries);
  const padded = paddedBytes(bytes);
  const headerBytes = blockHeaderBytes + entryBytes * entries.length;
  const isCopied = padded <= scratch.length && bytes < minVectoredBytes * entries.length;
  const header = isCopied ? scratch.subarray(0, padded) : Buffer.allocUnsafe(headerBytes);
  header.writeUInt32BE(magic, 0);
  writeInt64(header, sequence, 8);
  header.writeUInt32BE(bytes, 16);
  header.writeUInt32BE(entries.length, 20);
  let at = blockHeaderBytes;
  for (const entry of entries) {
    encodeKeyCached(entry.key).copy(header, at);
    writeInt64(header, entry.segmentBase, at + 20);
    writeInt64(header, entry.position, at + 28);
    header.writeUInt32BE(entry.bytes, at + 36);
    at += entryBytes;
  }
  if (!isCopied) return encodeVectored(header, entries, padded - bytes);
  for (const entry of entries) {
    for (const payload of entry.buffers) at += payload.copy(header, at);
  }
  header.fill(0, bytes);
  header.writeUInt32BE(crc32c(header.subarray(8, bytes)), 4);
  return [header];
}

function encodeVectored(
  header: Buffer,
  entries: readonly JournalEntry[],
  padding: number,
): Buffer[] {
  let crc = crc32c(header.subarray(8));
  const buffers: Buffer[] = [header];
  for (const entry of entries) {
    for (const payload of entry.buffers) {
      crc = crc32c(payload, crc);
      buffers.push(payload);
    }
  }
  header.writeUInt32BE(crc, 4);
  if (padding > 0) buffers.push(Buffer.alloc(padding));
  return buffers;
}

/** A busy log appears in every round, so its encoded key is cached. */
const encodedKeys = new WeakMap<TopicIdPartition, Buffer>();

function encodeKeyCached(key: TopicIdPartition): Buffer {
  return encodedKeys.getOrInsertComputed(key, encodeLogKey);
}

/** Returns undefined if the bytes do not start with a plausible block header. */
export function readBlockHeader(bytes: Buffer): BlockHeader | undefined {
  if (bytes.length < blockHeaderBytes || bytes.readUInt32BE(0) !== magic) return undefined;
  const sequence = readInt64(bytes, 8);
  const length = bytes.readUInt32BE(16);
  if (sequence === undefined || sequence < 1) return undefined;
  const count = bytes.readUInt32BE(20);
  if (length < blockHeaderBytes + entryBytes * count) return undefined;
  return { sequence, bytes: length };
}

/** Returns the entries, with payloads as views of `bytes`, or undefined if the block is invalid. */
export function decodeBlock(bytes: Buffer): JournalEntry[] | undefined {
  if (crc32c(bytes.subarray(8)) !== bytes.readUInt32BE(4)) return undefined;
  const count = bytes.readUInt32BE(20);
  const entries: JournalEntry[] = [];
  let payloadAt = blockHeaderBytes + entryBytes * count;
  for (let at = blockHeaderBytes; entries.length < count; at += entryBytes) {
    const length = bytes.readUInt32BE(at + 36);
    const segmentBase = readInt64(bytes, at + 20) ?? -1;
    const position = readInt64(bytes, at + 28) ?? -1;
    const isValid = payloadAt + length <= bytes.length && segmentBase >= 0 && position >= 0;
    if (!isValid) return undefined;
    entries.push({
      key: decodeLogKey(bytes.subarray(at, at + logKeyBytes)),
      segmentBase: offset(segmentBase),
      position,
      buffers: [bytes.subarray(payloadAt, payloadAt + length)],
      bytes: length,
    });
    payloadAt += length;
  }
  return payloadAt === bytes.length ? entries : undefined;
}

/** Lower sequences are not secret. Adding 52 random bits leaves 3 × 2^50 values for counting. */
const minSecretSequence = 2 ** 50;
const halfRange = 2 ** 26;

/** The capacity of the largest ring, which holds all blocks from the floor on. */
const maxBlocks =
  (defaultLogLimits.maxJournalFiles * defaultLogLimits.journalFileBytes) / blockAlignment;

/**
 * Returns the sequence, at least `next`, at which an empty journal continues.
 *
 * Journal files are reused, so stale record data follows the newest block, and a producer could
 * craft it to look like a valid block. Each directory therefore counts from a secret random
 * sequence, and recovery trusts only blocks near it (rule fake-journal-blocks).
 */
export function secretSequence(next: number, random: Random): number {
  if (next >= minSecretSequence) return next;
  return minSecretSequence + random.below(halfRange) * halfRange + random.below(halfRange);
}

/** Whether `sequence` plausibly belongs to a block written after block `last + 1`. */
export function isLaterSequence(sequence: number, last: number): boolean {
  return sequence > last + 1 && sequence <= last + maxBlocks;
}
