/**
 * Reads whole batches from segment files. Every returned batch is verified first, and corruption
 * fails the read with CORRUPT_LOG (rule verify-every-batch).
 *
 * The reader remembers where recent reads ended, so a sequential consumer needs no index lookup. Its
 * reads run on the event loop while they hit the page cache, and get read-ahead once they do not.
 */
import { type Offset, offset } from '../../../proto/model/offset.ts';
import {
  type BatchHeader,
  crcMatches,
  readBatchHeader,
} from '../../../proto/records/batch-header.ts';
import { batchHeaderBytes } from '../../../proto/records/batch-layout.ts';
import { schedulerOf } from '../../../proto/runtime/scheduler.ts';
import { type DamagedRange, diskBlockBytes, isInFirstBlock } from '../core/damaged-ranges.ts';
import type { EpochHistory } from '../core/epoch-history.ts';
import { indexIntervalBytes } from '../core/sparse-index.ts';
import type { LogContext } from '../log-context.ts';
import type { LogPosition } from '../log-metadata.ts';
import type { HandleLease } from '../segment/handle-pool.ts';
import { corruptionError, type LogBatch, type Segment } from '../segment/segment.ts';
import {
  checkBatch,
  checkEpoch,
  ignoreUnreadable,
  readFully,
  scanSegment,
  unreadableReason,
} from '../segment/segment-scan.ts';
import type { SegmentSet } from '../segment/segment-set.ts';
import type { PooledBuffer, ReadBufferPool } from './read-buffer-pool.ts';

export interface ReadRange {
  readonly from: Offset;
  /** A soft limit: the first batch is returned even if it is larger. */
  readonly maxBytes: number;
  /** Only batches that lie entirely below this offset are returned. */
  readonly upTo: Offset;
  /** Allows a synchronous read from the page cache, whose memory the caller must account for. */
  readonly mayReadInline?: boolean | undefined;
}

export interface LogRead {
  /** Each holds one or more whole batches. The first batch may start below the requested offset. */
  readonly buffers: readonly Buffer[];
  readonly bytes: number;
  /** The offset to read next: after the last batch, or the requested offset if there is none. */
  readonly endOffset: Offset;
  /**
   * Returns the buffers to the pool, after which they must not be used. Optional and idempotent:
   * unreleased buffers are garbage collected.
   */
  release(): void;
}

const maxCachedPositions = 16;
const minReadAheadBytes = 256 * 1024;
/** Apart from its bytes, an inline read costs about as much as reading this many more. */
const inlineOverheadBytes = 16 * 1024;

type ReaderContext = Pick<LogContext, 'handles' | 'buffers' | 'clock' | 'limits'>;

/** A live view of a log's epoch history, and of the truncations that can change it. */
export interface EpochSource {
  readonly epochs: EpochHistory;
  readonly truncation: { readonly isRunning: boolean };
  readonly files: { readonly generation: number };
  readonly integrity: { readonly damagedRanges: readonly DamagedRange[] };
}

export class LogReader {
  readonly #context: ReaderContext;
  readonly segments: SegmentSet;
  readonly #log: EpochSource;
  readonly #readAhead: ReadAhead;
  /** The end positions of recent reads by offset, oldest first. */
  readonly #positions = new Map<number, LogPosition>();
  /** The `SegmentSet.version` for which the positions are valid. */
  #positionsVersion = 0;
  /** Keeps a read that started before an invalidation from caching a stale position. */
  #invalidations = 0;
  /** Whether the last inline read hit the page cache. Read-ahead is then wasted on inline readers. */
  #isCached = false;

  constructor(context: ReaderContext, segments: SegmentSet, log: EpochSource) {
    this.#context = context;
    this.segments = segments;
    this.#log = log;
    this.#readAhead = new ReadAhead(context.buffers);
  }

  /** Drops cached positions and read-ahead after a truncation, unload or segment swap. */
  invalidate(): void {
    this.#positions.clear();
    this.#readAhead.clear();
    this.#invalidations++;
  }

  dropReadAhead(): void {
    this.#readAhead.clear();
  }

  /** Reads from a single segment. The caller continues with another read. */
  read(request: ReadRange): Promise<LogRead> {
    return this.segments.retryIfSwapped(() => this.#read(request));
  }

  /**
   * Continues an earlier read synchronously, if the page cache holds the batches. Returns undefined
   * in every other case, and leaves it to `read` to report any corruption.
   */
  tryReadInline(request: ReadRange): LogRead | undefined {
    const start = this.#positions.get(request.from);
    if (start === undefined || !this.#mayReadInline || this.#readAhead.has(start)) return undefined;
    const segment = this.segments.floor(request.from);
    if (segment?.baseOffset !== start.segmentBase) return undefined;
    const onEnd = (end: LogPosition): void => this.#remember(segment, end);
    const search = { start, request, epochs: this.#log.epochs, onEnd };
    return this.#readInline(segment, search, alignRead(segment, start, request.maxBytes));
  }

  get #mayReadInline(): boolean {
    return (
      this.#context.limits.maxInlineReadBytes > 0 &&
      schedulerOf(this.#context.clock).inlineAllowance > 0 &&
      this.#positionsVersion === this.segments.version &&
      !this.segments.isSwapping &&
      !this.#log.truncation.isRunning
    );
  }

  #readInline(segment: Segment, search: BatchSearch, length: number): LogRead | undefined {
    const { handles, buffers, clock, limits } = this.#context;
    const { position } = search.start;
    const handle = handles.peek(segment.path);
    if (handle === undefined || length <= 0 || position + length > segment.bytes) return undefined;
    const chunk = buffers.acquire(length);
    this.#isCached = handle.tryReadInline?.(chunk.bytes, position) === length;
    if (this.#isCached)
      schedulerOf(clock).spendInline((length + inlineOverheadBytes) / limits.maxInlineReadBytes);
    const selection = this.#isCached ? selectBatches(chunk.bytes, length, search) : undefined;
    if (selection?.kind === 'batches' && !this.#mayBeOtherLog(selection.end))
      return borrowedRead(selection, chunk);
    chunk.release();
    // The first batch is larger than the requested size.
    if (selection?.kind === 'more') return this.#readInline(segment, search, selection.needed);
    return undefined;
  }

  async #read(request: ReadRange): Promise<LogRead> {
    if (this.#positionsVersion !== this.segments.version) {
      this.invalidate();
      this.#positionsVersion = this.segments.version;
    }
    const { from, upTo } = request;
    const segment = this.segments.floor(from);
    const endOffset = segment?.endOffset ?? upTo;
    const found =
      segment === undefined ? emptyRead(from) : await this.#readSegment(segment, request);
    if (found.bytes > 0 || from >= endOffset || endOffset > upTo) return found;
    // Offsets have no gaps, so this is data loss. It must be neither skipped nor waited for.
    throw corruptionError(segment ?? this.segments.active, 0, `offset ${from} is missing`);
  }

  async #readSegment(segment: Segment, request: ReadRange): Promise<LogRead> {
    const invalidations = this.#invalidations;
    const { generation } = this.#log.files;
    const isSequential = this.#positions.has(request.from);
    const start = await this.#findStart(segment, request.from);
    // The batches between the index entry and the requested offset are read and skipped.
    const slack = start.offset === request.from ? 0 : indexIntervalBytes;
    let wanted = Math.min(request.maxBytes + slack, segment.bytes - start.position);
    let needed = Math.min(wanted, slack + batchHeaderBytes);
    if (wanted <= 0) return emptyRead(request.from);
    let length = slack === 0 ? alignRead(segment, start, wanted) : wanted;
    const onEnd = (end: LogPosition): void => {
      if (invalidations !== this.#invalidations) return;
      this.#remember(segment, end);
      const readsInline = request.mayReadInline === true && this.#isCached;
      if (isSequential && !readsInline) this.#prefetch(lease, segment, { end, wanted });
    };
    const reading = this.#readAhead.take(start);
    let prefetched = reading === undefined ? undefined : await reading;
    const { handles } = this.#context;
    const lease = await handles.lease(segment.path, 'write');
    try {
      for (;;) {
        const { chunk, count } =
          prefetched ??
          (await this.#readChunk(lease, start.position, { wanted: length, needed }).catch(
            (error: unknown) => {
              ignoreUnreadable(error);
              throw corruptionError(segment, start.position, unreadableReason);
            },
          ));
        prefetched = undefined;
        const search = { start, request, epochs: this.#epochsSince(generation), onEnd };
        const selection = selectBatches(chunk.bytes, count, search);
        if (selection.kind === 'batches') {
          if (this.#mayBeOtherLog(selection.end))
            await verifyRestOfBlock(lease, segment, selection.end).catch((error: unknown) => {
              if (!this.#wasTruncatedSince(generation)) throw error;
            });
          return borrowedRead(selection, chunk);
        }
        chunk.release();
        if (selection.kind === 'corrupt')
          throw corruptionError(segment, selection.position, selection.reason);
        if (selection.kind === 'none') return emptyRead(request.from);
        // Not even the first requested batch fit, so retry with a larger chunk.
        const left = segment.bytes - start.position;
        if (chunk.bytes.length >= left)
          throw corruptionError(segment, selection.needed, 'incomplete batch');
        needed = selection.needed;
        wanted = Math.min(left, Math.max(needed, wanted * 2));
        length = wanted;
      }
    } finally {
      lease.release();
    }
  }

  /**
   * A first block that ends in damage is served only once the other replicas have been asked
   * (rule repair-from-any-replica).
   */
  #mayBeOtherLog({ segmentBase, position }: LogPosition): boolean {
    if (!isInFirstBlock(segmentBase, position)) return false;
    return this.#log.integrity.damagedRanges[0]?.trustsFirstBlock !== true;
  }

  /** Returns no history if a truncation overlapped the read, whose bytes may predate it. */
  #epochsSince(generation: number): EpochHistory {
    return this.#wasTruncatedSince(generation) ? [] : this.#log.epochs;
  }

  #wasTruncatedSince(generation: number): boolean {
    return this.#log.truncation.isRunning || this.#log.files.generation !== generation;
  }

  /** On an unreadable sector, halves the read down to `needed`, which may lie before the sector. */
  async #readChunk(
    { handle }: HandleLease,
    position: number,
    { wanted, needed }: { readonly wanted: number; readonly needed: number },
  ): Promise<ReadChunk> {
    for (let length = wanted; ; length = Math.max(needed, length >>> 1)) {
      const chunk = this.#context.buffers.acquire(length);
      try {
        return { chunk, count: await readFully(handle, chunk.bytes, position) };
      } catch (error) {
        chunk.release();
        if (length <= needed) throw error;
        ignoreUnreadable(error);
      }
    }
  }

  /**
   * Prefetches the next chunk unless it is small. The read is issued synchronously, so that it
   * overlaps the checksum verification of the current chunk.
   */
  #prefetch(
    lease: HandleLease,
    segment: Segment,
    { end, wanted }: { readonly end: LogPosition; readonly wanted: number },
  ): void {
    const available = Math.min(wanted, segment.bytes - end.position);
    if (available < minReadAheadBytes) return;
    const next = alignRead(segment, end, available);
    this.#readAhead.begin(end, next, () => {
      const sharedLease = lease.share();
      const chunk = { wanted: next, needed: next };
      return this.#readChunk(sharedLease, end.position, chunk).finally(() => sharedLease.release());
    });
  }

  async #findStart(segment: Segment, from: Offset): Promise<LogPosition> {
    const known = this.#positions.get(from);
    if (known !== undefined && known.segmentBase === segment.baseOffset) return known;
    const entry = await this.segments.entryFor(segment, from);
    // A scan from the index entry could not get past damaged headers.
    const damaged = this.#log.integrity.damagedRanges.findLast(
      ({ to }) => entry.offset <= to && to <= from,
    );
    if (damaged?.endPosition !== undefined && damaged.segment.baseOffset === segment.baseOffset)
      return { offset: damaged.to, segmentBase: segment.baseOffset, position: damaged.endPosition };
    return {
      offset: offset(entry.offset),
      segmentBase: segment.baseOffset,
      position: entry.position,
    };
  }

  #remember(segment: Segment, end: LogPosition): void {
    if (end.position >= segment.bytes && segment.kind === 'sealed') return;
    this.#positions.delete(end.offset);
    this.#positions.set(end.offset, end);
    if (this.#positions.size <= maxCachedPositions) return;
    for (const oldest of this.#positions.keys()) {
      this.#positions.delete(oldest);
      return;
    }
  }
}

/** Throws unless valid batches lead from `start` out of the file's first block, or to the segment's end. */
async function verifyRestOfBlock(
  { handle }: HandleLease,
  segment: Segment,
  start: LogPosition,
): Promise<void> {
  const { bytes, endOffset } = segment;
  const checks = { nextOffset: start.offset, epoch: -1, checkCrc: true, stopAtUnreadable: true };
  const end = await scanSegment(
    handle,
    { from: start.position, to: bytes, ...checks },
    ({ header, position }) =>
      position + header.byteLength <= diskBlockBytes ? 'continue' : 'stop',
  );
  if (end.reason !== undefined) throw corruptionError(segment, end.position, end.reason);
  if ((end.nextOffset ?? 0) > endOffset)
    throw corruptionError(segment, 0, `the batches go beyond offset ${endOffset}, where it ends`);
}

/** Uses the index only if it is in memory, because loading it can cost more than it saves. */
function alignRead(segment: Segment, { position }: LogPosition, length: number): number {
  return Math.min(segment.index?.alignRead(position, length) ?? length, segment.bytes - position);
}

export function emptyRead(from: Offset): LogRead {
  return { buffers: [], bytes: 0, endOffset: from, release: releaseNothing };
}

/** Wraps batches from the tail cache without copying them. */
export function readFromMemory(batches: readonly LogBatch[], from: Offset): LogRead {
  let bytes = 0;
  for (const batch of batches) bytes += batch.bytes.length;
  return {
    buffers: batches.map((batch) => batch.bytes),
    bytes,
    endOffset: offset(batches.at(-1)?.endOffset ?? from),
    release: releaseNothing,
  };
}

function borrowedRead({ batches, end }: SelectedBatches, { release }: PooledBuffer): LogRead {
  return { buffers: [batches], bytes: batches.length, endOffset: end.offset, release };
}

function releaseNothing(): void {
  // These buffers do not come from the pool.
}

interface BatchSearch {
  /** The position of the chunk's first batch. */
  readonly start: LogPosition;
  readonly request: ReadRange;
  /** Used to verify each batch's leader epoch, which its checksum does not cover. */
  readonly epochs: EpochHistory;
  /** Called with the end of the selected batches, before their checksums are verified. */
  readonly onEnd: (end: LogPosition) => void;
}

interface SelectedBatches {
  readonly kind: 'batches';
  readonly batches: Buffer;
  readonly end: LogPosition;
}

interface Corruption {
  readonly kind: 'corrupt';
  readonly position: number;
  readonly reason: string;
}

/** `more`: the chunk must be `needed` bytes long to hold the next batch. */
type Selection =
  | SelectedBatches
  | Corruption
  | { readonly kind: 'none' }
  | { readonly kind: 'more'; readonly needed: number };

/** Selects and verifies the requested batches within the first `end` bytes of a chunk. */
function selectBatches(chunk: Buffer, end: number, search: BatchSearch): Selection {
  const { start, request } = search;
  let nextOffset = start.offset;
  let epoch = -1;
  let at = 0;
  let from: number | undefined;
  const selected: BatchHeader[] = [];
  /** A bad checksum in an earlier batch is reported first. */
  const corrupt = (reason: string): Corruption =>
    findCorruption(chunk, selected, search) ?? {
      kind: 'corrupt',
      position: start.position + at,
      reason,
    };
  while (at < end && (from === undefined || nextOffset < request.upTo)) {
    const header = readBatchHeader(chunk, at, end);
    if (header.kind === 'torn') {
      if (from === undefined) return { kind: 'more', needed: at + header.bytesNeeded };
      break;
    }
    if (header.kind === 'error') return corrupt(header.reason);
    const isRequested = header.lastOffset >= request.from;
    // An offset that does not continue the log is corruption, even if it lies beyond `upTo`.
    const isNext = from !== undefined || header.baseOffset === nextOffset;
    if (isRequested && isNext && header.lastOffset >= request.upTo) break;
    if (from !== undefined && at + header.byteLength - from > request.maxBytes) break;
    // Checksums are verified later, and only for the batches that are returned.
    const reason = checkBatch(chunk, header, { nextOffset, epoch, checkCrc: false });
    if (reason !== undefined) return corrupt(reason);
    if (isRequested) {
      from ??= at;
      selected.push(header);
    }
    at += header.byteLength;
    nextOffset = offset(header.lastOffset + 1);
    epoch = header.leaderEpoch;
  }
  if (from === undefined) return { kind: 'none' };
  const { segmentBase } = start;
  const next = { offset: nextOffset, segmentBase, position: start.position + at };
  search.onEnd(next);
  const batches = chunk.subarray(from, at);
  return findCorruption(chunk, selected, search) ?? { kind: 'batches', batches, end: next };
}

/** Verifies checksums and epochs, and returns the first failure. */
function findCorruption(
  chunk: Buffer,
  selected: readonly BatchHeader[],
  { start, epochs }: BatchSearch,
): Corruption | undefined {
  for (const header of selected) {
    const reason = crcMatches(chunk, header) ? checkEpoch(header, epochs) : 'checksum mismatch';
    if (reason !== undefined)
      return { kind: 'corrupt', position: start.position + header.at, reason };
  }
  return undefined;
}

/** A buffer whose first `count` bytes were read from a segment. */
interface ReadChunk {
  readonly chunk: PooledBuffer;
  readonly count: number;
}

interface Prefetch {
  readonly bytes: number;
  /** Resolves to undefined on failure. The reader then repeats the read and gets the error. */
  readonly read: Promise<ReadChunk | undefined>;
}

/** Each sequential reader of a log needs one. */
const maxPrefetchesPerLog = 4;

/**
 * Holds the chunks prefetched for one log's sequential readers, within the pool's shared read-ahead
 * budget. Chunks are verified when they are consumed.
 */
class ReadAhead {
  readonly #buffers: ReadBufferPool;
  /** Keyed by start position, oldest first. */
  readonly #chunks = new Map<string, Prefetch>();

  constructor(buffers: ReadBufferPool) {
    this.#buffers = buffers;
  }

  /** Starts prefetching, unless the chunk is already there or the budget is used up. */
  begin(start: LogPosition, bytes: number, read: () => Promise<ReadChunk>): void {
    const key = positionKey(start);
    if (this.#chunks.has(key) || !this.#buffers.reserveReadAhead(bytes)) return;
    this.#chunks.set(key, { bytes, read: read().catch(() => undefined) });
    const [oldest] = this.#chunks.keys();
    if (this.#chunks.size > maxPrefetchesPerLog && oldest !== undefined) this.#drop(oldest);
  }

  has(start: LogPosition): boolean {
    return this.#chunks.size > 0 && this.#chunks.has(positionKey(start));
  }

  /** Transfers the chunk that begins at `start` to the caller, if there is one. */
  take(start: LogPosition): Promise<ReadChunk | undefined> | undefined {
    const prefetch = this.#chunks.get(positionKey(start));
    if (prefetch === undefined) return undefined;
    this.#chunks.delete(positionKey(start));
    this.#buffers.releaseReadAhead(prefetch.bytes);
    return prefetch.read;
  }

  clear(): void {
    for (const key of this.#chunks.keys()) this.#drop(key);
  }

  #drop(key: string): void {
    const prefetch = this.#chunks.get(key);
    this.#chunks.delete(key);
    void prefetch?.read.then((found) => {
      found?.chunk.release();
      this.#buffers.releaseReadAhead(prefetch.bytes);
    });
  }
}

function positionKey({ segmentBase, position }: LogPosition): string {
  return `${segmentBase}/${position}`;
}
