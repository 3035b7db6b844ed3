/**
 * The values that `LogStore` saves for each log, and their encodings. Numbers are big-endian.
 * 8-byte numbers are signed, with -1 for "none".
 */

import type { FlushMode } from '../../proto/model/acks.ts';
import { invariant } from '../../proto/model/invariant.ts';
import { leaderEpoch, type Offset, offset } from '../../proto/model/offset.ts';
import { crc32c } from '../../proto/records/crc32c.ts';
import { readInt64, writeInt64 } from '../../proto/records/int64.ts';
import type { OffsetSpan } from './core/damaged-ranges.ts';
import type { EpochHistory, EpochStart } from './core/epoch-history.ts';
import { isWellFormed, readTrustedInt64 } from './core/packed-producers.ts';
import type { ProducerSnapshot } from './core/producer-state.ts';
import type { AbortedTransaction, TransactionSnapshot } from './core/transaction-index.ts';

/** A batch boundary, as an offset and as a byte position within a segment. */
export interface LogPosition {
  readonly offset: Offset;
  readonly segmentBase: Offset;
  readonly position: number;
}

/** Stored records from offset `at` on are corrupt or missing. Cleared after re-replication. */
export interface LogDamage {
  readonly at: Offset;
  readonly logEndBefore: Offset;
  /** The log still has its end, and is whole once its batches are repaired. */
  readonly isRepairable?: true;
}

/** Everything that is known about a log without opening its files. */
export interface LogMetadata {
  readonly flushMode: FlushMode;
  readonly logStartOffset: Offset;
  /** A lower bound, since not every advance is saved. */
  readonly highWatermark: Offset;
  /** Everything below is flushed. Also the log end, unless `LogStore` marks the log as active. */
  readonly checkpointEnd: LogPosition;
  /** A truncation to the checkpoint end is committed, but the files may not reflect it yet. */
  readonly isTruncating: boolean;
  readonly bytes: number;
  /** The largest timestamp in the oldest segment, or -1 if it has none or it is unknown. */
  readonly oldestTimestamp: number;
  /** Journal blocks below this sequence predate the log's creation or last truncation. */
  readonly journalFence: number;
  /**
   * The highest leader epoch whose start offset the stored log has reached, or -1 if none.
   * Elections compare it first, like the last log term in Raft.
   */
  readonly verifiedEpoch: number;
  /**
   * The stored end when the epoch was verified, if that is above the checkpoint end. A log that
   * recovers to less is damaged: its verified epoch would win elections over complete logs.
   */
  readonly verifiedEnd?: Offset | undefined;
  readonly epochs: EpochHistory;
  readonly damage: LogDamage | undefined;
  /** A process crashed while stored records were only in the page cache. Cleared on next use. */
  readonly reliedOnPageCache: boolean;
  /** Whether the log has ever held a transaction. If not, its LSO is known without a snapshot. */
  readonly hasTransactions: boolean;
}

const flags = {
  os: 1,
  truncating: 2,
  damaged: 4,
  cached: 8,
  verifiedEnd: 16,
  transactions: 32,
  repairable: 64,
} as const;
const version = 1;

export function newLogMetadata(
  start: Offset,
  flushMode: FlushMode,
  journalFence: number,
): LogMetadata {
  return {
    flushMode,
    logStartOffset: start,
    highWatermark: start,
    checkpointEnd: { offset: start, segmentBase: start, position: 0 },
    isTruncating: false,
    bytes: 0,
    oldestTimestamp: -1,
    journalFence,
    verifiedEpoch: -1,
    epochs: [],
    damage: undefined,
    reliedOnPageCache: false,
    hasTransactions: false,
  };
}

/** Whether the log should have flushed data on disk. */
export function hasBytes({
  checkpointEnd,
  logStartOffset,
}: Pick<LogMetadata, 'checkpointEnd' | 'logStartOffset'>): boolean {
  return checkpointEnd.position > 0 || checkpointEnd.offset > logStartOffset;
}

/** Whether the log may have lost stored records, through corruption or with the page cache. */
export function mayLackRecords(
  metadata: LogMetadata | 'damaged' | undefined,
  hasLostPageCache: boolean,
): boolean {
  if (metadata === undefined || metadata === 'damaged') return metadata === 'damaged';
  // Repairable damage does not count: the replica reports itself as suspect until it is repaired. Counting it
  // would make the controller distrust the replica even afterwards, and could leave none to elect.
  const isDamaged = metadata.damage !== undefined && metadata.damage.isRepairable !== true;
  return isDamaged || (hasLostPageCache && metadata.reliedOnPageCache);
}

/**
 * | bytes | field |
 * |---|---|
 * | 1 | version, 1 |
 * | 1 | flags: 1 flush=os, 2 truncating, 4 damaged, 8 relied on page cache, 16 has verified end, |
 * | | 32 has transactions, 64 the damage is repairable |
 * | 8 × 9 | the `numbers` below |
 * | 8 × 2 | only if damaged: first bad offset, and the log end offset at that time |
 * | 8 | only if flagged: the verified end |
 * | 4 | number of epochs, then for each a 4-byte epoch and an 8-byte start offset |
 * | 4 | CRC-32C of the preceding bytes |
 */
export function encodeLogMetadata(metadata: LogMetadata): Buffer {
  const numbers = [
    metadata.logStartOffset,
    metadata.highWatermark,
    metadata.checkpointEnd.offset,
    metadata.checkpointEnd.segmentBase,
    metadata.checkpointEnd.position,
    metadata.bytes,
    metadata.oldestTimestamp,
    metadata.journalFence,
    metadata.verifiedEpoch,
  ];
  if (metadata.damage !== undefined) numbers.push(metadata.damage.at, metadata.damage.logEndBefore);
  if (metadata.verifiedEnd !== undefined) numbers.push(metadata.verifiedEnd);

  const bytes = Buffer.allocUnsafe(2 + 8 * numbers.length + 4 + 12 * metadata.epochs.length + 4);
  bytes[0] = version;
  bytes[1] =
    (metadata.flushMode === 'os' ? flags.os : 0) |
    (metadata.isTruncating ? flags.truncating : 0) |
    (metadata.damage === undefined ? 0 : flags.damaged) |
    (metadata.damage?.isRepairable ? flags.repairable : 0) |
    (metadata.verifiedEnd === undefined ? 0 : flags.verifiedEnd) |
    (metadata.hasTransactions ? flags.transactions : 0) |
    (metadata.reliedOnPageCache ? flags.cached : 0);
  let at = 2;
  for (const number of numbers) at = bytes.writeBigInt64BE(BigInt(number), at);
  at = bytes.writeUInt32BE(metadata.epochs.length, at);
  for (const entry of metadata.epochs) {
    at = bytes.writeUInt32BE(entry.epoch, at);
    at = bytes.writeBigInt64BE(BigInt(entry.startOffset), at);
  }
  invariant(hasValidFields(bytes, at), 'log metadata must be readable before it is stored');
  bytes.writeUInt32BE(crc32c(bytes.subarray(0, at)), at);
  return bytes;
}

/**
 * Returns undefined if the checksum fails or the values are impossible. Newer versions never get
 * here, because the data directory's format check rejects them.
 */
export function decodeLogMetadata(bytes: Buffer): LogMetadata | undefined {
  if (bytes.length < 6 || bytes[0] !== version) return undefined;
  const end = bytes.length - 4;
  if (crc32c(bytes.subarray(0, end)) !== bytes.readUInt32BE(end)) return undefined;
  if (!hasValidFields(bytes, end)) return undefined;

  const flagBits = bytes[1] ?? 0;
  let at = 2;
  const number = (): number => {
    const value = Number(bytes.readBigInt64BE(at));
    at += 8;
    return value;
  };
  const logStartOffset = offset(number());
  const highWatermark = offset(number());
  const checkpointEnd = {
    offset: offset(number()),
    segmentBase: offset(number()),
    position: number(),
  };
  const [size, oldestTimestamp, journalFence, verifiedEpoch] = [
    number(),
    number(),
    number(),
    number(),
  ];
  const damage =
    (flagBits & flags.damaged) === 0
      ? undefined
      : { at: offset(number()), logEndBefore: offset(number()) };
  return {
    flushMode: (flagBits & flags.os) === 0 ? 'ack' : 'os',
    logStartOffset,
    highWatermark,
    checkpointEnd,
    isTruncating: (flagBits & flags.truncating) !== 0,
    bytes: size,
    oldestTimestamp,
    journalFence,
    verifiedEpoch,
    verifiedEnd: (flagBits & flags.verifiedEnd) === 0 ? undefined : offset(number()),
    epochs: decodeEpochs(bytes.subarray(at, end)),
    damage:
      damage && (flagBits & flags.repairable) !== 0 ? { ...damage, isRepairable: true } : damage,
    reliedOnPageCache: (flagBits & flags.cached) !== 0,
    hasTransactions: (flagBits & flags.transactions) !== 0,
  };
}

/** The indexes of the 8-byte fields that are offsets. Only the others may be -1. */
const offsetFields: readonly number[] = [0, 1, 2, 3, 9, 10, 11];

/** Checks the total length and the range of every number. */
function hasValidFields(bytes: Buffer, end: number): boolean {
  const flagBits = bytes[1] ?? 0;
  const count = 9 + (flagBits & flags.damaged ? 2 : 0) + (flagBits & flags.verifiedEnd ? 1 : 0);
  const epochsAt = 2 + 8 * count;
  if (end < epochsAt + 4 || end !== epochsAt + 4 + 12 * bytes.readUInt32BE(epochsAt)) return false;
  for (let index = 0; index < count; index++) {
    const number = readInt64(bytes, 2 + 8 * index);
    if (number === undefined || number < (offsetFields.includes(index) ? 0 : -1)) return false;
  }
  for (let at = epochsAt + 4; at < end; at += 12) {
    if ((readInt64(bytes, at + 4) ?? -1) < 0) return false;
  }
  return true;
}

function decodeEpochs(bytes: Buffer): EpochHistory {
  const epochs: EpochStart[] = [];
  for (let at = 4; at < bytes.length; at += 12) {
    epochs.push({
      epoch: leaderEpoch(bytes.readUInt32BE(at)),
      startOffset: offset(Number(bytes.readBigInt64BE(at + 4))),
    });
  }
  return epochs;
}

const hasTransactionsFlag = 1;
const snapshotHeaderBytes = 22;

/**
 * | bytes | field |
 * |---|---|
 * | 1 | version, 1 |
 * | 1 | flags: 1 the log has held a transaction |
 * | 8, 8 | end offset covered, largest timestamp in the log |
 * | 4 | number of producers |
 * | … | only with flag 1: the transactions, as in `encodeTransactions` |
 * | … | the producers, as in `core/packed-producers.ts` |
 * | 4 | CRC-32C of the preceding bytes |
 */
export function encodeProducers(snapshot: ProducerSnapshot): Buffer {
  const { producers, transactions } = snapshot;
  const header = Buffer.allocUnsafe(snapshotHeaderBytes);
  header[0] = version;
  header[1] = transactions === undefined ? 0 : hasTransactionsFlag;
  writeInt64(header, snapshot.endOffset, 2);
  writeInt64(header, snapshot.largestTimestamp, 10);
  header.writeUInt32BE(producers.count, 18);
  const section = transactions === undefined ? [] : [encodeTransactions(transactions)];
  return withChecksum([header, ...section, producers.bytes]);
}

/**
 * Returns a snapshot that references `bytes`, or undefined if they are corrupt. The state must then
 * be replayed from the log, never assumed to be empty (rule producer-state-follows-log).
 */
export function decodeProducers(bytes: Buffer): ProducerSnapshot | undefined {
  const end = bytes.length - 4;
  if (end < snapshotHeaderBytes || bytes[0] !== version || !hasValidChecksum(bytes))
    return undefined;
  const body = bytes.subarray(snapshotHeaderBytes, end);
  const section =
    (bytes.readUInt8(1) & hasTransactionsFlag) !== 0
      ? decodeTransactions(body)
      : { transactions: undefined, rest: body };
  if (section === undefined) return undefined;
  const producers = { count: bytes.readUInt32BE(18), bytes: section.rest };
  if (!isWellFormed(producers)) return undefined;
  return {
    endOffset: readTrustedInt64(bytes, 2),
    largestTimestamp: readTrustedInt64(bytes, 10),
    producers,
    transactions: section.transactions,
  };
}

/** The lengths of the two lists, then the fields of their entries, as 8 bytes each. */
function encodeTransactions({ open, unstable }: TransactionSnapshot): Buffer {
  return encodeNumbers([
    open.length,
    unstable.length,
    ...open.flatMap((entry) => [
      entry.producerId,
      entry.producerEpoch,
      entry.firstOffset,
      Math.floor(entry.openedAtMs),
    ]),
    ...unstable.flatMap((entry) => [entry.firstOffset, entry.markerOffset]),
  ]);
}

function decodeTransactions(
  bytes: Buffer,
): { readonly transactions: TransactionSnapshot; readonly rest: Buffer } | undefined {
  if (bytes.length < 16) return undefined;
  const next = numberReader(bytes);
  const [openCount, unstableCount] = [next(), next()];
  const size = 8 * (2 + 4 * openCount + 2 * unstableCount);
  if (openCount < 0 || unstableCount < 0 || size > bytes.length) return undefined;
  const open = Array.from({ length: openCount }, () => ({
    producerId: next(),
    producerEpoch: next(),
    firstOffset: next(),
    openedAtMs: next(),
  }));
  const unstable = Array.from({ length: unstableCount }, () => ({
    firstOffset: next(),
    markerOffset: next(),
  }));
  return { transactions: { open, unstable, unsavedAborts: [] }, rest: bytes.subarray(size) };
}

const abortedTransactionBytes = 37;

/** A version byte (1), the four fields as 8 bytes each, and a CRC-32C. */
export function encodeAbortedTransaction(aborted: AbortedTransaction): Buffer {
  const { producerId, firstOffset, markerOffset, laterStart } = aborted;
  return withChecksum([
    Buffer.of(1),
    encodeNumbers([producerId, firstOffset, markerOffset, laterStart]),
  ]);
}

/** Returns undefined if the bytes are corrupt. */
export function decodeAbortedTransaction(bytes: Buffer): AbortedTransaction | undefined {
  if (bytes.length !== abortedTransactionBytes || bytes[0] !== 1 || !hasValidChecksum(bytes))
    return undefined;
  const next = numberReader(bytes.subarray(1));
  return { producerId: next(), firstOffset: next(), markerOffset: next(), laterStart: next() };
}

/** The first and the end offset of each span, as 8 bytes each. */
export function encodeSpans(spans: readonly OffsetSpan[]): Buffer {
  return encodeNumbers(spans.flatMap(({ from, to }) => [from, to]));
}

export function decodeSpans(bytes: Buffer): OffsetSpan[] {
  const at = (position: number): Offset => offset(Math.max(0, readInt64(bytes, position) ?? 0));
  return Array.from({ length: bytes.length >> 4 }, (_, i) => ({
    from: at(16 * i),
    to: at(16 * i + 8),
  }));
}

function encodeNumbers(numbers: readonly number[]): Buffer {
  const bytes = Buffer.allocUnsafe(8 * numbers.length);
  for (const [index, number] of numbers.entries()) writeInt64(bytes, number, 8 * index);
  return bytes;
}

/** Returns a function that reads the next 8-byte number on each call. */
function numberReader(bytes: Buffer): () => number {
  let index = 0;
  return () => readTrustedInt64(bytes, 8 * index++);
}

function withChecksum(parts: readonly Buffer[]): Buffer {
  const bytes = Buffer.concat([...parts, Buffer.alloc(4)]);
  bytes.writeUInt32BE(crc32c(bytes.subarray(0, -4)), bytes.length - 4);
  return bytes;
}

function hasValidChecksum(bytes: Buffer): boolean {
  return crc32c(bytes.subarray(0, -4)) === bytes.readUInt32BE(bytes.length - 4);
}

/** How far a log has been compacted. Losing it only costs an extra pass over the whole log. */
export interface CleanerCheckpoint {
  /** Each key occurs at most once below this offset. */
  readonly cleanedTo: number;
  /** The size of the segments below `cleanedTo`. */
  readonly cleanBytes: number;
  /** The earliest time at which a tombstone can be dropped, or -1 if there is none. */
  readonly nextHorizonMs: number;
}

const cleanerCheckpointBytes = 29;

/** A version byte (1), the three fields as 8 bytes each, and a CRC-32C. */
export function encodeCleanerCheckpoint(checkpoint: CleanerCheckpoint): Buffer {
  const { cleanedTo, cleanBytes, nextHorizonMs } = checkpoint;
  return withChecksum([Buffer.of(1), encodeNumbers([cleanedTo, cleanBytes, nextHorizonMs])]);
}

/** Returns undefined if the bytes are corrupt. */
export function decodeCleanerCheckpoint(bytes: Buffer): CleanerCheckpoint | undefined {
  if (bytes.length !== cleanerCheckpointBytes || bytes[0] !== 1) return undefined;
  if (!hasValidChecksum(bytes)) return undefined;
  const cleanedTo = readInt64(bytes, 1);
  const cleanBytes = readInt64(bytes, 9);
  const nextHorizonMs = readInt64(bytes, 17);
  if (cleanedTo === undefined || cleanBytes === undefined || nextHorizonMs === undefined) {
    return undefined;
  }
  return { cleanedTo, cleanBytes, nextHorizonMs };
}
