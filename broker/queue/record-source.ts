/**
 * Reads a share partition's records. Recent reads are cached, so a batch is normally decompressed
 * once, when it is scanned, however many workers share it.
 *
 * Local records never wait long for the bucket. Once a read from it has failed or been slow,
 * `readableFrom` excludes its records until `probe` succeeds.
 */

import {
  deliverAtHeader,
  parseDueMs,
  redriveHeaders,
} from '../../proto/model/coordination/delivery.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import type { PartitionRef } from '../../proto/model/ids.ts';
import { limits } from '../../proto/model/limits/limits.ts';
import { type Offset, offset } from '../../proto/model/offset.ts';
import { retainedBytes } from '../../proto/model/primitives/buffer-retention.ts';
import { batchHeaders } from '../../proto/records/batch-header.ts';
import { batchHeaderBytes } from '../../proto/records/batch-layout.ts';
import { crc32c } from '../../proto/records/crc32c.ts';
import type { RecordCursor } from '../../proto/records/record-cursor.ts';
import { whenAborted } from '../../proto/runtime/abort.ts';
import type { Clock } from '../../proto/runtime/clock.ts';
import { Semaphore } from '../../proto/runtime/concurrency.ts';
import type { ScanRules } from './core/scan-rules.ts';
import type { ScannedRecord } from './core/share-partition.ts';
import { IndexedBatch } from './indexed-batch.ts';
import type { LogAccess, LogRange } from './queue-logs.ts';

interface RecordSourceOptions {
  readonly clock: Clock;
  readonly log: LogAccess;
  /** Aborts when the share partition closes. Nothing is cached after that. */
  readonly signal: AbortSignal;
  readonly cache: ChunkCache;
  /** The offset below which records are only in the bucket. 0 if the topic is not tiered. */
  remoteEnd(): number;
  /** Whether a record that the queue has already scanned must be read regardless of its transaction. */
  readsUncommitted(at: Offset): boolean;
}

/** The result of one read: every record from `from` up to, but not including, `end`. */
interface Chunk {
  readonly from: Offset;
  readonly end: Offset;
  readonly readUncommitted: boolean;
  readonly batches: readonly IndexedBatch[];
  readonly memoryBytes: number;
}

/** Some records of one batch. */
interface SelectedRecords {
  readonly batch: IndexedBatch;
  readonly indexes: number[];
}

interface RecordSelection {
  readonly selected: SelectedRecords[];
  readonly found: Offset[];
  /** Offsets whose records were removed by compaction. */
  readonly missing: Offset[];
  /** Offsets whose records the bucket did not supply in time. */
  readonly unavailable: Offset[];
}

const KiB = 1024;
const maxReadBytes = 256 * KiB;
/** Retries and delayed records are scattered, so most of a large read would be wasted. */
const minReadBytes = 4 * KiB;
/** A read opens no further batch once it has decompressed this much. */
const maxExtraBytes = 1024 * KiB;
const maxCacheBytes = 64 * 1024 * KiB;
/** Keeps the linear search short. */
const maxChunksPerSource = 64;
const maxScannedRecords = 16_384;
/** How long a read from the bucket may hold up a response. */
const maxBucketWaitMs = 1_000;
/** Only this many of a record's headers are examined. */
export const maxExaminedHeaders = 1_000;

/** The chunks of all share partitions on this broker. The oldest go first. */
export class ChunkCache {
  readonly #owners = new Map<Chunk, Set<Chunk>>();
  #bytes = 0;

  add(chunk: Chunk, owner: Set<Chunk>): void {
    const [ownOldest] = owner;
    if (ownOldest !== undefined && owner.size >= maxChunksPerSource) this.remove(ownOldest);
    for (const oldest of this.#owners.keys()) {
      if (this.#bytes + chunk.memoryBytes <= maxCacheBytes) break;
      this.remove(oldest);
    }
    owner.add(chunk);
    this.#owners.set(chunk, owner);
    this.#bytes += chunk.memoryBytes;
  }

  remove(chunk: Chunk): void {
    this.#owners.get(chunk)?.delete(chunk);
    if (this.#owners.delete(chunk)) this.#bytes -= chunk.memoryBytes;
  }
}

export class RecordSource {
  readonly #partition: PartitionRef;
  readonly #options: RecordSourceOptions;
  readonly #chunks = new Set<Chunk>();
  /** Workers that miss the same batch wait for one read of it. */
  readonly #reads = new Semaphore(1);
  readonly #remoteReads = new Semaphore(1);
  #isBucketFailing = false;
  #recordBytes = KiB;

  constructor(partition: PartitionRef, options: RecordSourceOptions) {
    this.#partition = partition;
    this.#options = options;
  }

  /** The mean size of the records in the last scan. */
  get recordBytes(): number {
    return this.#recordBytes;
  }

  /** Records below this offset cannot be read at present. */
  get readableFrom(): number {
    return this.#isBucketFailing ? this.#options.remoteEnd() : 0;
  }

  /** Reads a record below `readableFrom` into the cache. If that succeeds, all count as readable again. */
  async probe(at: Offset): Promise<void> {
    await this.#chunkAt(this.#rangeAt(at, maxReadBytes));
    this.#isBucketFailing = false;
  }

  /** Examines some records from an offset that the queue may read, and returns the queue's jobs. */
  async scan(
    from: Offset,
    {
      name,
      settings: { delays, order, readUncommitted },
    }: { readonly name: string; readonly settings: ScanRules },
    until = Number.POSITIVE_INFINITY,
  ): Promise<{ readonly records: ScannedRecord[]; readonly end: Offset }> {
    const { batches, end } = await this.#chunkAt({
      offset: from,
      maxBytes: maxReadBytes,
      readUncommitted,
    });
    const records: ScannedRecord[] = [];
    let bytes = 0;
    let examined = 0;
    for (const batch of batches) {
      const first = batch.indexFrom(from);
      const { mayBeRedriven } = batch;
      const cursor = delays || mayBeRedriven || order === 'key' ? batch.cursorAt(first) : undefined;
      for (let index = first; index < batch.header.recordCount; index++, cursor?.next()) {
        if (examined++ === maxScannedRecords || batch.offsetAt(index) >= until)
          return { records, end: batch.offsetAt(index) };
        if (cursor && mayBeRedriven && isRedrivenForOther(cursor, name, this.#partition)) continue;
        records.push({
          offset: batch.offsetAt(index),
          dueMs: cursor && delays ? readDueMs(cursor) : 0,
          keyHash: cursor && order === 'key' ? hashKey(cursor.key()) : 0,
          continuesBatch: index > 0,
        });
        bytes += batch.bytesAt(index);
        this.#recordBytes = bytes / records.length;
      }
    }
    return { records, end };
  }

  /** Scans the jobs at ascending offsets again, for both their key hashes and their due times. */
  async rescan(offsets: readonly Offset[], queue: string): Promise<Map<Offset, ScannedRecord>> {
    const settings = { order: 'key', delays: true, readUncommitted: true } as const;
    const until = (offsets.at(-1) ?? 0) + 1;
    const found = new Map<Offset, ScannedRecord>();
    let next = 0;
    for (const at of offsets) {
      if (at < next) continue;
      const { records, end } = await this.scan(at, { name: queue, settings }, until);
      for (const record of records) found.set(record.offset, record);
      next = end;
    }
    return found;
  }

  /**
   * Finds the records at ascending offsets. Stops before it exceeds `maxBytes`, unless with the first.
   */
  async select(offsets: readonly Offset[], maxBytes: number): Promise<RecordSelection> {
    const { selected, found, missing }: Omit<RecordSelection, 'unavailable'> = {
      selected: [],
      found: [],
      missing: [],
    };
    let chunk: Chunk | undefined;
    let batch: IndexedBatch | undefined;
    let bytes = 0;
    let heldBytes = 0;
    let skipBelow = 0;
    const unavailable: Offset[] = [];
    for (const [position, at] of offsets.entries()) {
      if (at < skipBelow) continue;
      if (chunk === undefined || at >= chunk.end) {
        // Each scattered record retains a whole chunk until the response is built.
        if (heldBytes > limits.maxBatchBytes) break;
        chunk = await this.#promptChunkAt(at, this.#readBytes(offsets, position));
        if (chunk === undefined) {
          skipBelow = this.readableFrom;
          unavailable.push(...offsets.slice(position).filter((each) => each < this.readableFrom));
          continue;
        }
        heldBytes += chunk.memoryBytes;
      }
      if (batch === undefined || at > batch.header.lastOffset)
        batch = chunk.batches.find(({ header }) => at <= header.lastOffset);
      const index = batch?.indexFrom(at) ?? 0;
      if (batch?.offsetAt(index) !== at) {
        missing.push(at);
        continue;
      }
      const last = selected.at(-1);
      bytes += batch.bytesAt(index) + (last?.batch === batch ? 0 : batchHeaderBytes);
      if (bytes > maxBytes && found.length > 0) break;
      if (last?.batch === batch) last.indexes.push(index);
      else selected.push({ batch, indexes: [index] });
      found.push(at);
    }
    return { selected, found, missing, unavailable };
  }

  /** Encodes selected records for a worker. */
  toBatches(selected: readonly SelectedRecords[]): Buffer[] {
    return selected.map(({ batch, indexes }) =>
      batch.slice(indexes, this.#options.log.tryCompress),
    );
  }

  /** The timestamp of the first record in a short read from an offset. */
  async timestampFrom(at: Offset): Promise<number | undefined> {
    const chunk = await this.#promptChunkAt(at, minReadBytes);
    if (chunk === undefined)
      throw new HighwaterError(
        'REMOTE_STORAGE_UNAVAILABLE',
        `the bucket did not supply offset ${at} within ${maxBucketWaitMs} ms`,
      );
    const batch = chunk.batches.find((each) => each.indexFrom(at) < each.header.recordCount);
    return batch?.cursorAt(batch.indexFrom(at)).timestamp;
  }

  /** Drops the cached records below an offset. */
  forgetBelow(end: number): void {
    for (const chunk of this.#chunks) if (chunk.end <= end) this.#options.cache.remove(chunk);
  }

  /** Estimates the bytes that cover the offsets from `position` on, as far as one read reaches. */
  #readBytes(offsets: readonly Offset[], position: number): number {
    const from = offsets[position] ?? 0;
    const bytesUpTo = (at: number): number =>
      Math.ceil((at - from) * (this.#recordBytes + batchHeaderBytes));
    return minReadBytes + bytesUpTo(offsets.findLast((at) => bytesUpTo(at) < maxReadBytes) ?? from);
  }

  #rangeAt(at: Offset, maxBytes: number): LogRange {
    return { offset: at, maxBytes, readUncommitted: this.#options.readsUncommitted(at) };
  }

  /** Like `#chunkAt`, but resolves to undefined if the bucket fails or is slow. `probe` reports why. */
  async #promptChunkAt(at: Offset, maxBytes: number): Promise<Chunk | undefined> {
    const range = this.#rangeAt(at, maxBytes);
    if (at >= this.#options.remoteEnd()) return this.#chunkAt(range);
    const timeout = new AbortController();
    const timer = this.#options.clock.after(maxBucketWaitMs, () => timeout.abort());
    const chunk = await Promise.race([
      this.#chunkAt(range, timeout.signal).catch(() => undefined),
      whenAborted(timeout.signal),
    ]);
    timer.cancel();
    if (chunk === undefined) this.#isBucketFailing = true;
    return chunk;
  }

  async #chunkAt(range: LogRange, signal?: AbortSignal): Promise<Chunk> {
    const { offset: at, readUncommitted } = range;
    const cached = () =>
      [...this.#chunks].find(
        (chunk) => chunk.from <= at && at < chunk.end && chunk.readUncommitted === readUncommitted,
      );
    const reads = at < this.#options.remoteEnd() ? this.#remoteReads : this.#reads;
    return cached() ?? reads.run(async () => cached() ?? this.#read(range), signal);
  }

  async #read(range: LogRange): Promise<Chunk> {
    const { offset: at, readUncommitted } = range;
    const { log, clock, signal, cache } = this.#options;
    const buffers = await log.read(this.#partition, range);
    const batches: IndexedBatch[] = [];
    let [from, end, extraBytes] = [at, at, 0];
    for (const buffer of buffers)
      for (const header of batchHeaders(buffer)) {
        if (extraBytes >= maxExtraBytes) break;
        if (header.baseOffset < from) from = header.baseOffset;
        end = offset(header.lastOffset + 1);
        if (header.recordCount === 0) continue;
        const records = await log.decompress(buffer, header);
        const batch = await IndexedBatch.open(buffer, header, records, clock);
        batches.push(batch);
        extraBytes += batch.extraBytes;
      }
    signal.throwIfAborted();
    if (end <= at)
      throw new HighwaterError('OFFSET_NOT_AVAILABLE', `offset ${at} cannot be read yet`);
    const chunk = {
      from,
      end,
      readUncommitted,
      batches,
      memoryBytes: retainedBytes(buffers) + extraBytes,
    };
    cache.add(chunk, this.#chunks);
    return chunk;
  }
}

/**
 * Whether a record is the copy of another group's dead letter. The origin must be this partition: a
 * handler may pass its job's headers on to a record in another topic, which is a job for every queue.
 */
function isRedrivenForOther(
  cursor: RecordCursor,
  queue: string,
  { topic, partition }: PartitionRef,
): boolean {
  const headers = cursor.headers(maxExaminedHeaders);
  const text = (name: string) => headers.find(({ key }) => key === name)?.value?.toString();
  const isCopy = text(redriveHeaders.origin)?.startsWith(`${topic}/${partition}@`) === true;
  return isCopy && (text(redriveHeaders.group) ?? queue) !== queue;
}

function readDueMs(cursor: RecordCursor): number {
  const header = cursor.headers(maxExaminedHeaders).findLast(({ key }) => key === deliverAtHeader);
  return parseDueMs(header?.value);
}

/**
 * A positive 52-bit hash, or 0 without a key. Keys that collide merely wait for each other. Hashes are
 * stored, so this function can never change.
 */
function hashKey(key: Buffer | null): number {
  if (key === null) return 0;
  let fnv = 0x811c9dc5;
  for (const byte of key) fnv = Math.imul(fnv ^ byte, 0x01000193);
  return 1 + (fnv >>> 12) * 2 ** 32 + crc32c(key);
}
