/**
 * Persists the sparse indexes of sealed segments and of unloaded logs' active segments. The store
 * is unsynced and may be wiped at any time: a missing or mismatched index is rebuilt from its
 * segment. An index must be removed before the batches it describes are replaced.
 *
 * Indexes take 400 MB per TB of log, and a busy log is never unloaded, so only the most recent
 * persisted indexes also stay in memory.
 *
 * The key is the log key (20 bytes) and the segment's base offset (8 bytes). The value is:
 *
 * | bytes | field |
 * |---|---|
 * | 8 | segment length that the index covers |
 * | 8 | timestamp of the first batch |
 * | 8 | largest timestamp |
 * | 24 × n | offset, position, largest timestamp before that position |
 * | 4 | CRC-32C of the preceding bytes |
 */
import { HighwaterError } from '../../../proto/model/errors.ts';
import type { TopicIdPartition } from '../../../proto/model/ids.ts';
import { crc32c } from '../../../proto/records/crc32c.ts';
import { readInt64, writeInt64 } from '../../../proto/records/int64.ts';
import type { Clock } from '../../../proto/runtime/clock.ts';
import type {
  KeyValueChange,
  KeyValueOpener,
  KeyValueStore,
} from '../../../proto/runtime/key-value.ts';
import { schedulerOf } from '../../../proto/runtime/scheduler.ts';
import { type IndexSnapshot, SparseIndex } from '../core/sparse-index.ts';
import { encodeLogKeyAt } from '../log-key.ts';
import type { SealedSegment, Segment } from './segment.ts';

/** Tables of the `index` store. */
export const indexTables = ['segment-index'] as const;

const table = indexTables[0];
const headerBytes = 24;
const entryBytes = 24;
/** Lookups are synchronous. Scanning a large node's segments in one tick could cost its lease. */
const lookupMicros = 40;
/** About 3 MB at the default segment size. Sequential readers need no index. */
const maxCachedIndexes = 64;

/** Opens the store, replacing it with an empty one if it is corrupt. */
export async function openIndexStore(
  keyValue: KeyValueOpener,
  path: string,
): Promise<KeyValueStore> {
  const open = () => keyValue.open(path, { durability: 'unsynced', tables: indexTables });
  try {
    return await open();
  } catch (error) {
    if (HighwaterError.from(error).code !== 'CORRUPT_LOG') throw error;
    await keyValue.wipe(path);
    return open();
  }
}

export type IndexedSegment = Pick<Segment, 'baseOffset' | 'bytes'>;

export class IndexStore {
  readonly #store: KeyValueStore;
  readonly #clock: Clock;
  readonly #onFatal: (error: unknown) => void;
  /** Segments whose index is both in memory and persisted, oldest first. */
  readonly #cached = new Set<SealedSegment>();

  constructor(store: KeyValueStore, clock: Clock, onFatal: (error: unknown) => void) {
    this.#store = store;
    this.#clock = clock;
    this.#onFatal = onFatal;
  }

  /** Persists the segment's current index in the background. */
  save(log: TopicIdPartition, segment: Segment): void {
    if (segment.index === undefined) return;
    const key = encodeLogKeyAt(log, segment.baseOffset);
    const value = encodeIndex(segment.index.snapshot());
    // Until the commit completes, a reload could find no index or a stale one.
    void this.#commit({ table, key, value }).then(() => this.markEvictable(segment));
  }

  /** Allows a segment's index, which matches the persisted one, to be dropped from memory. */
  markEvictable(segment: Segment): void {
    // Keep partial indexes: they may be being extended, or end at corruption and not be reloadable.
    const isComplete =
      segment.index?.indexedFrom === 0 && segment.index.indexedTo === segment.bytes;
    if (segment.kind === 'active' || !isComplete) return;
    this.#cached.add(segment);
    if (this.#cached.size <= maxCachedIndexes) return;
    const [oldest = segment] = this.#cached;
    this.#cached.delete(oldest);
    oldest.index = undefined;
  }

  /** Returns the persisted index if it matches the segment's length. */
  load(log: TopicIdPartition, segment: IndexedSegment): SparseIndex | undefined {
    const value = this.#getMatching(log, segment);
    return value === undefined ? undefined : new SparseIndex(decodeIndex(value));
  }

  /** Reads the timestamp from a complete index without decoding its entries (50 KB, about 1 ms). */
  largestTimestamp(log: TopicIdPartition, segment: IndexedSegment): number | undefined {
    const value = this.#getMatching(log, segment);
    if (value === undefined) return undefined;
    const summary = new SparseIndex(decodeIndex(value, 1));
    return summary.indexedFrom === 0 ? summary.largestTimestamp : undefined;
  }

  /** Like `largestTimestamp`, but periodically yields to the event loop. For use in loops. */
  async largestTimestampYielding(
    log: TopicIdPartition,
    segment: IndexedSegment,
  ): Promise<number | undefined> {
    const lane = schedulerOf(this.#clock).current;
    if (lane.mustYield(lookupMicros)) await lane.yield();
    return this.largestTimestamp(log, segment);
  }

  /** Deletes the indexes of the segments with base offsets in [from, to). */
  remove(log: TopicIdPartition, from = 0, to = Number.MAX_SAFE_INTEGER): Promise<void> {
    return this.#commit({
      table,
      key: encodeLogKeyAt(log, from),
      removeTo: encodeLogKeyAt(log, to),
    });
  }

  #getMatching(log: TopicIdPartition, { baseOffset, bytes }: IndexedSegment): Buffer | undefined {
    const value = this.#store.get(table, encodeLogKeyAt(log, baseOffset));
    return value !== undefined && isIntact(value) && readInt64(value, 0) === bytes
      ? value
      : undefined;
  }

  #commit(change: KeyValueChange): Promise<void> {
    return this.#store.commit([change]).catch(this.#onFatal);
  }
}

export function encodeIndex(snapshot: IndexSnapshot): Buffer {
  const bytes = Buffer.allocUnsafe(headerBytes + 8 * snapshot.entries.length + 4);
  writeInt64(bytes, snapshot.indexedTo, 0);
  writeInt64(bytes, snapshot.firstTimestamp, 8);
  writeInt64(bytes, snapshot.largestTimestamp, 16);
  let at = headerBytes;
  for (const number of snapshot.entries) {
    writeInt64(bytes, number, at);
    at += 8;
  }
  bytes.writeUInt32BE(crc32c(bytes.subarray(0, at)), at);
  return bytes;
}

function isIntact(bytes: Buffer): boolean {
  const end = bytes.length - 4;
  if (end < headerBytes || (end - headerBytes) % entryBytes !== 0) return false;
  return crc32c(bytes.subarray(0, end)) === bytes.readUInt32BE(end);
}

export function decodeIndex(bytes: Buffer, maxEntries = Infinity): IndexSnapshot {
  const end = Math.min(bytes.length - 4, headerBytes + maxEntries * entryBytes);
  const entries: number[] = [];
  for (let at = headerBytes; at < end; at += 8) entries.push(readInt64(bytes, at) ?? 0);
  return {
    indexedTo: readInt64(bytes, 0) ?? 0,
    firstTimestamp: readInt64(bytes, 8) ?? -1,
    largestTimestamp: readInt64(bytes, 16) ?? -1,
    entries,
  };
}
