/**
 * The checkpoint of one log in the `meta` store: everything that is known without opening a file.
 *
 * | bytes | field |
 * |---|---|
 * | 1 | version, 1 |
 * | 1 | flags: 1 flush=os, 2 truncation under way, 4 damaged, 8 left in the page cache, 16 has a verified end |
 * | 8 × 9 | log start, watermark, recovery point, its segment's base, its byte position in it, bytes of all segments, largest timestamp of the oldest segment, journal sequence from which entries count, verified epoch |
 * | 8 × 2 | if damaged: offset of the first bad batch, log end before the cut |
 * | 8 | if flagged: the verified end |
 * | 4 | number of epochs, then per epoch 4 epoch and 8 start offset |
 * | 4 | CRC-32C of all before |
 *
 * Numbers are big-endian; 8-byte ones are signed, and -1 means none.
 */

import type { FlushMode } from '../../proto/model/acks.ts';
import { leaderEpoch, type Offset, offset } from '../../proto/model/offset.ts';
import { crc32c } from '../../proto/records/crc32c.ts';
import { readInt64 } from '../../proto/records/int64.ts';
import type { EpochHistory, EpochStart } from './core/epoch-history.ts';

/** A place in a log, by offset and by byte. */
export interface LogPosition {
  readonly offset: Offset;
  readonly segmentBase: Offset;
  readonly position: number;
}

/** Bytes that were bad below what had been stored; kept until replication says that it is healed. */
export interface LogDamage {
  readonly at: Offset;
  readonly logEndBefore: Offset;
}

/** What survives every crash about one log. */
export interface LogMetadata {
  readonly flushMode: FlushMode;
  readonly logStartOffset: Offset;
  /** A lower bound: the watermark moves on without being stored each time. */
  readonly highWatermark: Offset;
  /** Everything below is flushed. For a log that is not marked active it is also the log end. */
  readonly recoveryPoint: LogPosition;
  /** Set while a truncation to the recovery point has been decided and its files are being cut. */
  readonly isTruncating: boolean;
  readonly bytes: number;
  /** -1 if the oldest segment holds no record, or was not looked at yet. */
  readonly oldestTimestamp: number;
  /** Journal entries with a smaller sequence belong to a past that was cut or deleted. */
  readonly journalFence: number;
  /** -1 if no epoch has been verified. */
  readonly verifiedEpoch: number;
  /**
   * The stored end when the epoch was verified, if that is above the recovery point. A log that
   * recovers to less is damaged: its verified epoch would win elections over complete logs.
   */
  readonly verifiedEnd?: Offset | undefined;
  readonly epochs: EpochHistory;
  readonly damage: LogDamage | undefined;
  /** A process ended while the page cache alone had some of what counted as stored; not used since. */
  readonly reliedOnPageCache: boolean;
}

const flags = { os: 1, truncating: 2, damaged: 4, cached: 8, verifiedEnd: 16 } as const;
const version = 1;

/** The record of a log that has just been created, with its first offset. */
export function newLogMetadata(
  start: Offset,
  flushMode: FlushMode,
  journalFence: number,
): LogMetadata {
  return {
    flushMode,
    logStartOffset: start,
    highWatermark: start,
    recoveryPoint: { offset: start, segmentBase: start, position: 0 },
    isTruncating: false,
    bytes: 0,
    oldestTimestamp: -1,
    journalFence,
    verifiedEpoch: -1,
    epochs: [],
    damage: undefined,
    reliedOnPageCache: false,
  };
}

/** Whether a log lacks what it once had, or may: its bytes are bad, or went with the page cache. */
export function mayLackRecords(
  record: LogMetadata | 'damaged' | undefined,
  hasLostPageCache: boolean,
): boolean {
  if (record === undefined || record === 'damaged') return record === 'damaged';
  return record.damage !== undefined || (hasLostPageCache && record.reliedOnPageCache);
}

export function encodeLogMetadata(record: LogMetadata): Buffer {
  const numbers = [
    record.logStartOffset,
    record.highWatermark,
    record.recoveryPoint.offset,
    record.recoveryPoint.segmentBase,
    record.recoveryPoint.position,
    record.bytes,
    record.oldestTimestamp,
    record.journalFence,
    record.verifiedEpoch,
  ];
  if (record.damage !== undefined) numbers.push(record.damage.at, record.damage.logEndBefore);
  if (record.verifiedEnd !== undefined) numbers.push(record.verifiedEnd);

  const bytes = Buffer.allocUnsafe(2 + 8 * numbers.length + 4 + 12 * record.epochs.length + 4);
  bytes[0] = version;
  bytes[1] =
    (record.flushMode === 'os' ? flags.os : 0) |
    (record.isTruncating ? flags.truncating : 0) |
    (record.damage === undefined ? 0 : flags.damaged) |
    (record.verifiedEnd === undefined ? 0 : flags.verifiedEnd) |
    (record.reliedOnPageCache ? flags.cached : 0);
  let at = 2;
  for (const number of numbers) at = bytes.writeBigInt64BE(BigInt(number), at);
  at = bytes.writeUInt32BE(record.epochs.length, at);
  for (const entry of record.epochs) {
    at = bytes.writeUInt32BE(entry.epoch, at);
    at = bytes.writeBigInt64BE(BigInt(entry.startOffset), at);
  }
  bytes.writeUInt32BE(crc32c(bytes.subarray(0, at)), at);
  return bytes;
}

/**
 * Undefined if the bytes are damaged, or have a good checksum and say what no log can be; a newer
 * version is refused by the directory's own version.
 */
export function decodeLogMetadata(bytes: Buffer): LogMetadata | undefined {
  if (bytes.length < 6 || bytes[0] !== version) return undefined;
  const end = bytes.length - 4;
  if (crc32c(bytes.subarray(0, end)) !== bytes.readUInt32BE(end)) return undefined;
  if (!isWellFormed(bytes, end)) return undefined;

  const set = bytes[1] ?? 0;
  let at = 2;
  const number = (): number => {
    const value = Number(bytes.readBigInt64BE(at));
    at += 8;
    return value;
  };
  const logStartOffset = offset(number());
  const highWatermark = offset(number());
  const recoveryPoint = {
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
    (set & flags.damaged) === 0
      ? undefined
      : { at: offset(number()), logEndBefore: offset(number()) };
  return {
    flushMode: (set & flags.os) === 0 ? 'ack' : 'os',
    logStartOffset,
    highWatermark,
    recoveryPoint,
    isTruncating: (set & flags.truncating) !== 0,
    bytes: size,
    oldestTimestamp,
    journalFence,
    verifiedEpoch,
    verifiedEnd: (set & flags.verifiedEnd) === 0 ? undefined : offset(number()),
    epochs: decodeEpochs(bytes.subarray(at, end)),
    damage,
    reliedOnPageCache: (set & flags.cached) !== 0,
  };
}

/** Which of the numbers are offsets, by their place; of the others -1 means none. */
const offsetNumbers: readonly number[] = [0, 1, 2, 3, 9, 10, 11];

/** True if the length is what the fields say, and every number is what it may be. */
function isWellFormed(bytes: Buffer, end: number): boolean {
  const set = bytes[1] ?? 0;
  const count = 9 + (set & flags.damaged ? 2 : 0) + (set & flags.verifiedEnd ? 1 : 0);
  const epochsAt = 2 + 8 * count;
  if (end < epochsAt + 4 || end !== epochsAt + 4 + 12 * bytes.readUInt32BE(epochsAt)) return false;
  for (let index = 0; index < count; index++) {
    const number = readInt64(bytes, 2 + 8 * index);
    if (number === undefined || number < (offsetNumbers.includes(index) ? 0 : -1)) return false;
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
