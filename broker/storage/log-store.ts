/**
 * The logs' tables in the `meta` key-value store: metadata, active flags, producer snapshots,
 * aborted transactions, cleaner checkpoints, pending removals and a few per-directory values.
 *
 * Commits apply in call order and are durable when they resolve. A failed commit is fatal to the
 * node, so callers must not catch it and continue (rule failed-flush-is-fatal).
 *
 * The *inventory* is the sum of the checksums of all log keys, saved whenever a log is added or
 * removed. If it matches the rows, a log that has no row was never here (rule missing-log-is-lost).
 */

import { HighwaterError } from '../../proto/model/errors.ts';
import type { TopicIdPartition } from '../../proto/model/ids.ts';
import { type Offset, offset } from '../../proto/model/offset.ts';
import { crc32c } from '../../proto/records/crc32c.ts';
import { readInt64, writeInt64 } from '../../proto/records/int64.ts';
import type {
  KeyValueChange,
  KeyValueEntry,
  KeyValueStore,
} from '../../proto/runtime/key-value.ts';
import type { OffsetSpan } from './core/damaged-ranges.ts';
import type { ProducerSnapshot } from './core/producer-state.ts';
import type { AbortedTransaction } from './core/transaction-index.ts';
import type { IoWatchdog } from './flush/io-watchdog.ts';
import { decodeLogKey, encodeLogKey, encodeLogKeyAt, logKeyBytes, logName } from './log-key.ts';
import {
  type CleanerCheckpoint,
  decodeAbortedTransaction,
  decodeCleanerCheckpoint,
  decodeLogMetadata,
  decodeProducers,
  decodeSpans,
  encodeAbortedTransaction,
  encodeCleanerCheckpoint,
  encodeLogMetadata,
  encodeProducers,
  encodeSpans,
  type LogMetadata,
} from './log-metadata.ts';
import type { SegmentFile } from './segment/segment-files.ts';

export const logTables = [
  'log-record',
  'log-active',
  'log-producers',
  'log-node',
  'log-compaction',
  'log-removed',
  'log-aborted',
  'log-segment-sizes',
] as const;

const [
  metadataTable,
  activeTable,
  producerTable,
  nodeTable,
  cleanerTable,
  removalTable,
  abortedTable,
  sizeTable,
] = logTables;
/** Segment sizes are saved twice, because they cannot be rebuilt from files that may be old copies. */
const sizeTables = [cleanerTable, sizeTable];
const empty = Buffer.alloc(0);
type NodeValueName = 'stamp' | 'journal-floor' | 'journal-files' | 'inventory' | 'scrub';
/** These rows are in the table of the node, where version 0.2.0 leaves them alone. */
const damagePrefix = Buffer.from('damage/');

/** Replaces a journal floor that was lost. The next start works it out from the journal's files. */
export const unknownJournalFloor = 0;

/** The scrub has checked this log below `offset`, and the logs that it visits earlier. */
export interface ScrubPosition {
  readonly key: TopicIdPartition;
  readonly offset: Offset;
}

/** Builds a set of changes that `LogStore.commit` applies atomically. */
export class LogChanges {
  readonly list: KeyValueChange[] = [];
  inventoryChange = 0;

  /** Adds a log that has no metadata yet. */
  add(key: TopicIdPartition, metadata: LogMetadata): this {
    this.inventoryChange += crc32c(encodeLogKey(key));
    return this.metadata(key, metadata);
  }

  /** Adds a log of which only the files are left. Its metadata reads as damaged until it is recovered. */
  adopt(key: TopicIdPartition): this {
    this.inventoryChange += crc32c(encodeLogKey(key));
    this.list.push({ table: metadataTable, key: encodeLogKey(key), value: empty });
    return this;
  }

  metadata(key: TopicIdPartition, metadata: LogMetadata): this {
    this.list.push({
      table: metadataTable,
      key: encodeLogKey(key),
      value: encodeLogMetadata(metadata),
    });
    return this;
  }

  /** Sets the active flag: the log may extend past its checkpoint end, so startup recovers it. */
  markActive(key: TopicIdPartition): this {
    this.list.push({ table: activeTable, key: encodeLogKey(key), value: empty });
    return this;
  }

  /** Clears the active flag: the log ends at its checkpoint end. */
  markIdle(key: TopicIdPartition): this {
    this.list.push({ table: activeTable, key: encodeLogKey(key), value: undefined });
    return this;
  }

  /**
   * Saves a producer snapshot and deletes the snapshots that end below `keepFrom`. Also saves the
   * aborts below it, which a replay from the snapshot would not find.
   */
  producers(key: TopicIdPartition, snapshot: ProducerSnapshot, keepFrom: number): this {
    if (keepFrom > 0)
      this.list.push({
        table: producerTable,
        key: encodeLogKeyAt(key, 0),
        removeTo: encodeLogKeyAt(key, keepFrom),
      });
    const value = encodeProducers(snapshot);
    this.list.push({ table: producerTable, key: encodeLogKeyAt(key, snapshot.endOffset), value });
    for (const aborted of snapshot.transactions?.unsavedAborts ?? []) {
      this.list.push({
        table: abortedTable,
        key: encodeLogKeyAt(key, aborted.markerOffset),
        value: encodeAbortedTransaction(aborted),
      });
    }
    return this;
  }

  /** Deletes the producer snapshots and the aborted transactions that extend past `end`. */
  truncateProducers(key: TopicIdPartition, end: number): this {
    const removeTo = encodeLogKeyAt(key, Number.MAX_SAFE_INTEGER);
    this.list.push({ table: producerTable, key: encodeLogKeyAt(key, end + 1), removeTo });
    return this.removeAborts(key, end, Number.MAX_SAFE_INTEGER);
  }

  /** Deletes the aborted transactions whose markers lie in [from, to). */
  removeAborts(key: TopicIdPartition, from: number, to: number): this {
    this.list.push({
      table: abortedTable,
      key: encodeLogKeyAt(key, from),
      removeTo: encodeLogKeyAt(key, to),
    });
    return this;
  }

  /** Saves the cleaner checkpoint. Undefined deletes it, which makes the whole log dirty. */
  cleanerCheckpoint(key: TopicIdPartition, checkpoint: CleanerCheckpoint | undefined): this {
    const value = checkpoint === undefined ? undefined : encodeCleanerCheckpoint(checkpoint);
    this.list.push({ table: cleanerTable, key: encodeLogKey(key), value });
    return this;
  }

  /** Replaces the sizes that are saved for the segments in [from, to). See `LogStore.markOldCopies`. */
  segmentSizes(
    key: TopicIdPartition,
    { from, to = Number.MAX_SAFE_INTEGER }: { readonly from: number; readonly to?: number },
    segments: readonly Pick<SegmentFile, 'baseOffset' | 'bytes'>[] = [],
  ): this {
    for (const table of sizeTables) {
      this.list.push({ table, key: encodeLogKeyAt(key, from), removeTo: encodeLogKeyAt(key, to) });
      for (const { baseOffset, bytes } of segments)
        this.list.push({ table, key: encodeLogKeyAt(key, baseOffset), value: encodeNumber(bytes) });
    }
    return this;
  }

  /** Saves the offsets that are known to be damaged. */
  damagedSpans(key: TopicIdPartition, spans: readonly OffsetSpan[]): this {
    const value = spans.length === 0 ? undefined : encodeSpans(spans);
    this.list.push({ table: nodeTable, key: damageKey(key), value });
    return this;
  }

  /** Deletes everything that is saved about the log. */
  remove(key: TopicIdPartition): this {
    this.inventoryChange -= crc32c(encodeLogKey(key));
    return this.clear(key);
  }

  /** Deletes the rows that a log has left behind when its metadata was lost. */
  clear(key: TopicIdPartition): this {
    this.cleanerCheckpoint(key, undefined).segmentSizes(key, { from: 0 }).damagedSpans(key, []);
    this.list.push({ table: metadataTable, key: encodeLogKey(key), value: undefined });
    this.markIdle(key);
    this.list.push({
      table: producerTable,
      key: encodeLogKeyAt(key, 0),
      removeTo: encodeLogKeyAt(key, Number.MAX_SAFE_INTEGER),
    });
    return this.removeAborts(key, 0, Number.MAX_SAFE_INTEGER);
  }

  /** Records whether the files of a deleted log still have to be removed. */
  pendingRemoval(key: TopicIdPartition, isPending: boolean): this {
    this.list.push({
      table: removalTable,
      key: encodeLogKey(key),
      value: isPending ? empty : undefined,
    });
    return this;
  }

  storageStamp(stamp: Buffer): this {
    return this.#nodeValue('stamp', stamp);
  }

  /** Declares all journal blocks below `sequence` obsolete. */
  journalFloor(sequence: number): this {
    return this.#nodeValue('journal-floor', encodeNumber(sequence));
  }

  /** Records how many journal files exist, so that startup can detect a missing one. */
  journalFileCount(count: number): this {
    return this.#nodeValue('journal-files', encodeNumber(count));
  }

  inventory(sum: number): this {
    return this.#nodeValue('inventory', encodeNumber(sum));
  }

  scrubPosition(position: ScrubPosition | undefined): this {
    return this.#nodeValue('scrub', position && encodeLogKeyAt(position.key, position.offset));
  }

  #nodeValue(name: NodeValueName, value: Buffer | undefined): this {
    this.list.push({ table: nodeTable, key: Buffer.from(name), value });
    return this;
  }
}

export class LogStore {
  readonly #store: KeyValueStore;
  readonly #watchdog: IoWatchdog;
  /** Includes the commits in flight. */
  #inventory = 0;
  #hasEveryLog: boolean;

  constructor(store: KeyValueStore, watchdog: IoWatchdog) {
    this.#store = store;
    this.#watchdog = watchdog;
    for (const { key } of store.range(metadataTable, {})) this.#inventory += crc32c(key);
    this.#hasEveryLog = this.#inventory === (decodeNumber(this.#nodeValue('inventory')) ?? 0);
  }

  /** False if rows may have vanished, or if the store was last changed by version 0.1.0. */
  get hasEveryLog(): boolean {
    return this.#hasEveryLog;
  }

  commit(changes: LogChanges): Promise<void> {
    this.#inventory += changes.inventoryChange;
    // Leave a mismatched inventory as it is, so that after a crash it still shows that logs may be lost.
    if (changes.inventoryChange !== 0 && this.#hasEveryLog) changes.inventory(this.#inventory);
    return this.#watchdog.watch(this.#store.commit(changes.list));
  }

  /** Commits changes that add every log that may have vanished, and trusts the inventory again. */
  commitLostLogs(changes: LogChanges): Promise<void> {
    this.#hasEveryLog = true;
    return this.commit(changes.inventory(this.#inventory + changes.inventoryChange));
  }

  /** Returns `'damaged'` if the metadata exists but is corrupt. */
  metadata(key: TopicIdPartition): LogMetadata | undefined | 'damaged' {
    const value = this.#store.get(metadataTable, encodeLogKey(key));
    return value === undefined ? undefined : (decodeLogMetadata(value) ?? 'damaged');
  }

  /** Undefined if the log was never compacted or the checkpoint is corrupt. */
  cleanerCheckpoint(key: TopicIdPartition): CleanerCheckpoint | undefined {
    const value = this.#store.get(cleanerTable, encodeLogKey(key));
    return value === undefined ? undefined : decodeCleanerCheckpoint(value);
  }

  /**
   * Makes the files that are larger than compaction or a repair left them count as empty. Such a file
   * is an old copy, whose batches are valid but may hold values whose tombstones are gone
   * (rule deleted-keys-stay-deleted).
   */
  markOldCopies(key: TopicIdPartition, files: SegmentFile[]): SegmentFile[] {
    return files.map((file) => {
      const row = encodeLogKeyAt(key, file.baseOffset);
      const bytes = decodeNumber(
        this.#store.get(cleanerTable, row) ?? this.#store.get(sizeTable, row),
      );
      return file.bytes > (bytes ?? Infinity) ? { ...file, bytes: 0, isOldCopy: true } : file;
    });
  }

  /** Discards a checkpoint above the truncation point `end`, since new records there are dirty. */
  truncateCleanerCheckpoint(changes: LogChanges, key: TopicIdPartition, end: number): void {
    const checkpoint = this.cleanerCheckpoint(key);
    if (checkpoint !== undefined && checkpoint.cleanedTo > end)
      changes.cleanerCheckpoint(key, undefined);
  }

  /** Accounts for `bytes` deleted from the start of the log, which is the part cleaned first. */
  subtractCleanBytes(changes: LogChanges, key: TopicIdPartition, bytes: number): void {
    const checkpoint = this.cleanerCheckpoint(key);
    if (checkpoint === undefined || bytes === 0) return;
    const cleanBytes = Math.max(0, checkpoint.cleanBytes - bytes);
    changes.cleanerCheckpoint(key, { ...checkpoint, cleanBytes });
  }

  /** All logs, in key order. */
  *keys(): Iterable<TopicIdPartition> {
    for (const entry of this.#logRows(metadataTable)) yield decodeLogKey(entry.key);
  }

  /** The logs whose active flag is set. */
  activeKeys(): TopicIdPartition[] {
    return this.#logRows(activeTable).map((entry) => decodeLogKey(entry.key));
  }

  /** Deleted logs whose files may still exist. */
  pendingRemovals(): TopicIdPartition[] {
    return this.#logRows(removalTable).map((entry) => decodeLogKey(entry.key));
  }

  /** The logs whose metadata is corrupt. */
  damagedKeys(): TopicIdPartition[] {
    return this.#logRows(metadataTable)
      .filter(({ value }) => decodeLogMetadata(value) === undefined)
      .map(({ key }) => decodeLogKey(key));
  }

  /** The latest intact producer snapshot that ends at or below `end`. */
  producersAt(key: TopicIdPartition, end: number): ProducerSnapshot | undefined {
    // Try a point lookup first. An idle log has a snapshot at its end, thousands of logs may load
    // in one tick, and a range scan costs far more.
    const atEnd = this.#store.get(producerTable, encodeLogKeyAt(key, end));
    const exact = atEnd && decodeProducers(atEnd);
    if (exact !== undefined || end === 0) return exact;
    const range = { from: encodeLogKeyAt(key, 0), to: encodeLogKeyAt(key, end + 1), reverse: true };
    for (const entry of this.#store.range(producerTable, range)) {
      const snapshot = decodeProducers(entry.value);
      if (snapshot !== undefined) return snapshot;
    }
    return undefined;
  }

  /** The saved aborts whose markers lie in [from, to), in order. Throws if one is corrupt. */
  *aborts(key: TopicIdPartition, from: number, to: number): Iterable<AbortedTransaction> {
    if (from >= to) return;
    const range = { from: encodeLogKeyAt(key, from), to: encodeLogKeyAt(key, to) };
    for (const { value } of this.#store.range(abortedTable, range)) {
      const aborted = decodeAbortedTransaction(value);
      if (aborted === undefined)
        throw new HighwaterError(
          'CORRUPT_LOG',
          `the list of aborted transactions of log ${logName(key)} is corrupt; reassign the partition to rebuild this replica`,
        );
      yield aborted;
    }
  }

  /** The end offsets of a log's producer snapshots, ascending. */
  snapshotEnds(key: TopicIdPartition): number[] {
    const to = encodeLogKeyAt(key, Number.MAX_SAFE_INTEGER);
    const range = { from: encodeLogKeyAt(key, 0), to, omitsValues: true };
    return [...this.#store.range(producerTable, range)].map(
      (entry) => readInt64(entry.key, 20) ?? 0,
    );
  }

  /** The highest snapshot end at or below `limit`, or 0 if there is none. */
  latestSnapshotEnd(key: TopicIdPartition, limit: number): number {
    return this.snapshotEnds(key).findLast((end) => end <= limit) ?? 0;
  }

  /**
   * The offset below which segment files may be deleted. They must lie below the log start offset,
   * and a snapshot at or below the high watermark must cover their producers (rule producer-state-follows-log).
   */
  removableTo(key: TopicIdPartition, logStartOffset: Offset, highWatermark: Offset): Offset {
    if (logStartOffset === 0) return logStartOffset;
    return offset(Math.min(logStartOffset, this.latestSnapshotEnd(key, highWatermark)));
  }

  storageStamp(): Buffer | undefined {
    return savedStorageStamp(this.#store);
  }

  journalFloor(): number {
    return savedJournalFloor(this.#store) ?? 1;
  }

  /** The highest journal fence of any log. */
  highestFence(): number {
    const fenceOf = ({ value }: KeyValueEntry) => decodeLogMetadata(value)?.journalFence ?? 0;
    return this.#logRows(metadataTable).reduce((max, row) => Math.max(max, fenceOf(row)), 0);
  }

  journalFileCount(): number {
    return decodeNumber(this.#nodeValue('journal-files')) ?? 0;
  }

  damagedSpans(): { key: TopicIdPartition; spans: OffsetSpan[] }[] {
    const to = Buffer.concat([damagePrefix, Buffer.alloc(logKeyBytes, 0xff)]);
    return [...this.#store.range(nodeTable, { from: damagePrefix, to })]
      .filter(({ key }) => key.length === to.length)
      .map(({ key, value }) => ({
        key: decodeLogKey(key.subarray(damagePrefix.length)),
        spans: decodeSpans(value),
      }));
  }

  scrubPosition(): ScrubPosition | undefined {
    const value = this.#nodeValue('scrub');
    const at = decodeNumber(value?.subarray(logKeyBytes));
    return value && at !== undefined && at >= 0
      ? { key: decodeLogKey(value), offset: offset(at) }
      : undefined;
  }

  /** Skips rows whose key is too damaged to name a log. */
  #logRows(table: string): KeyValueEntry[] {
    return [...this.#store.range(table, {})].filter(({ key }) => key.length === logKeyBytes);
  }

  #nodeValue(name: NodeValueName): Buffer | undefined {
    return this.#store.get(nodeTable, Buffer.from(name));
  }
}

export function savedStorageStamp(store: KeyValueStore): Buffer | undefined {
  return store.get(nodeTable, Buffer.from('stamp'));
}

/** Rises at every start and every clean shutdown. Undefined for a new store. */
export function savedJournalFloor(store: KeyValueStore): number | undefined {
  return decodeNumber(store.get(nodeTable, Buffer.from('journal-floor')));
}

function damageKey(key: TopicIdPartition): Buffer {
  return Buffer.concat([damagePrefix, encodeLogKey(key)]);
}

function encodeNumber(value: number): Buffer {
  const bytes = Buffer.alloc(8);
  writeInt64(bytes, value, 0);
  return bytes;
}

export function decodeNumber(bytes: Buffer | undefined): number | undefined {
  return bytes?.length === 8 ? readInt64(bytes, 0) : undefined;
}
