/**
 * Indexes of sealed segments, and of the last one of a log at rest, in the `index` store. It is not synced
 * and may be wiped at any time: an index that is missing or does not fit its segment is rebuilt from that.
 *
 * Invariant: an index is removed before other batches take the place of those that it knows.
 *
 * A busy log never rests, and its indexes take 400 MB for each TB. So of those that can be loaded again only the
 * last few of all logs stay with their segments.
 *
 * Key: log key (20 bytes), base offset (8). Value:
 *
 * | bytes | field |
 * |---|---|
 * | 8 | bytes of the segment that the index covers |
 * | 8 | timestamp of the first batch |
 * | 8 | largest timestamp |
 * | 24 × n | offset, position, largest timestamp before it |
 * | 4 | CRC-32C of all before |
 */
import { HighwaterError } from '../../proto/model/errors.ts';
import { crc32c } from '../../proto/records/crc32c.ts';
import { readInt64, writeInt64 } from '../../proto/records/int64.ts';
import type { Clock } from '../../proto/runtime/clock.ts';
import type {
  KeyValueChange,
  KeyValueOpener,
  KeyValueStore,
} from '../../proto/runtime/key-value.ts';
import { yieldToEventLoop } from '../../proto/runtime/time-slicing.ts';
import { type IndexSnapshot, SparseIndex } from './core/sparse-index.ts';
import { encodeLogKeyAt, type LogKey } from './log-key.ts';
import type { SealedSegment, Segment } from './segment.ts';

/** Tables of the `index` store. */
export const indexTables = ['segment-index'] as const;

const table = indexTables[0];
const headBytes = 24;
const entryBytes = 24;
/** The store answers at once, and who looks at all segments of a large node must not cost it its lease. */
const headsPerTurn = 256;
/** 3 MB with segments of the default size. Who reads on from where he was needs none. */
const heldMax = 64;

/** What can be made anew keeps nobody from starting: a damaged store is replaced by an empty one. */
export async function openIndexStore(
  keyValue: KeyValueOpener,
  path: string,
): Promise<KeyValueStore> {
  const open = () => keyValue.open(path, { durability: 'unsynced', tables: indexTables });
  try {
    return await open();
  } catch (error) {
    if (HighwaterError.from(error).code !== 'DAMAGED_LOG') throw error;
    await keyValue.wipe(path);
    return open();
  }
}

/** What of a segment its index has to fit. */
export type IndexedSegment = Pick<Segment, 'baseOffset' | 'bytes'>;

/** One per data directory; without a store every index is rebuilt when it is needed. */
export class IndexStore {
  readonly #store: KeyValueStore;
  readonly #clock: Clock;
  readonly #onFatal: (error: unknown) => void;
  /** Those whose index is in memory and in the store; oldest first. */
  readonly #held = new Set<SealedSegment>();
  #headsRead = 0;

  constructor(store: KeyValueStore, clock: Clock, onFatal: (error: unknown) => void) {
    this.#store = store;
    this.#clock = clock;
    this.#onFatal = onFatal;
  }

  /** Keeps the index of a segment as it is now. */
  save(log: LogKey, segment: Segment): void {
    if (segment.index === undefined) return;
    const key = encodeLogKeyAt(log, segment.baseOffset);
    const value = encodeIndex(segment.index.snapshot());
    // Until then the store may answer with nothing, or with the index of what was there before.
    void this.#commit({ table, key, value }).then(() => this.markEvictable(segment));
  }

  /** The segment's index is the stored one: it is let go when enough others have come behind it. */
  markEvictable(segment: Segment): void {
    // A part may be being extended, and one that bad bytes have ended would not be loaded again.
    const isWhole = segment.index?.indexedFrom === 0 && segment.index.indexedTo === segment.bytes;
    if (segment.kind === 'active' || !isWhole) return;
    this.#held.add(segment);
    if (this.#held.size <= heldMax) return;
    const [oldest = segment] = this.#held;
    this.#held.delete(oldest);
    oldest.index = undefined;
  }

  /** The stored index, if it ends where the segment does. */
  load(log: LogKey, segment: IndexedSegment): SparseIndex | undefined {
    const value = this.#fitting(log, segment);
    return value === undefined ? undefined : new SparseIndex(decodeIndex(value));
  }

  /** By a stored index of all of the segment. Its entries stay where they are: they take 50 KB, and a millisecond. */
  largestTimestamp(log: LogKey, segment: IndexedSegment): number | undefined {
    const value = this.#fitting(log, segment);
    if (value === undefined) return undefined;
    const head = new SparseIndex(decodeIndex(value, 1));
    return head.indexedFrom === 0 ? head.largestTimestamp : undefined;
  }

  /** The same for whoever goes through all segments. */
  async largestTimestampYielding(
    log: LogKey,
    segment: IndexedSegment,
  ): Promise<number | undefined> {
    if (++this.#headsRead % headsPerTurn === 0) await yieldToEventLoop(this.#clock);
    return this.largestTimestamp(log, segment);
  }

  /** Forgets the indexes of a log from a base offset on, or up to one. */
  remove(log: LogKey, from = 0, to = Number.MAX_SAFE_INTEGER): Promise<void> {
    return this.#commit({
      table,
      key: encodeLogKeyAt(log, from),
      removeTo: encodeLogKeyAt(log, to),
    });
  }

  #fitting(log: LogKey, { baseOffset, bytes }: IndexedSegment): Buffer | undefined {
    const value = this.#store.get(table, encodeLogKeyAt(log, baseOffset));
    return value !== undefined && isGood(value) && readInt64(value, 0) === bytes
      ? value
      : undefined;
  }

  #commit(change: KeyValueChange): Promise<void> {
    return this.#store.commit([change]).catch(this.#onFatal);
  }
}

function encodeIndex(snapshot: IndexSnapshot): Buffer {
  const bytes = Buffer.allocUnsafe(headBytes + 8 * snapshot.entries.length + 4);
  writeInt64(bytes, snapshot.indexedTo, 0);
  writeInt64(bytes, snapshot.firstTimestamp, 8);
  writeInt64(bytes, snapshot.largestTimestamp, 16);
  let at = headBytes;
  for (const number of snapshot.entries) {
    writeInt64(bytes, number, at);
    at += 8;
  }
  bytes.writeUInt32BE(crc32c(bytes.subarray(0, at)), at);
  return bytes;
}

function isGood(bytes: Buffer): boolean {
  const end = bytes.length - 4;
  if (end < headBytes || (end - headBytes) % entryBytes !== 0) return false;
  return crc32c(bytes.subarray(0, end)) === bytes.readUInt32BE(end);
}

function decodeIndex(bytes: Buffer, entriesMax = Infinity): IndexSnapshot {
  const end = Math.min(bytes.length - 4, headBytes + entriesMax * entryBytes);
  const entries: number[] = [];
  for (let at = headBytes; at < end; at += 8) entries.push(readInt64(bytes, at) ?? 0);
  return {
    indexedTo: readInt64(bytes, 0) ?? 0,
    firstTimestamp: readInt64(bytes, 8) ?? -1,
    largestTimestamp: readInt64(bytes, 16) ?? -1,
    entries,
  };
}
