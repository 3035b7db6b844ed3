/**
 * Reads from the files: whole batches, each checked before it is handed on (rule B5.4). A batch that
 * fails the check is answered with DAMAGED_LOG and never sent to anybody.
 *
 * Sequential readers are remembered by the place where their last read ended, so that the next one
 * begins exactly there.
 */
import { HighwaterError } from '../../proto/model/errors.ts';
import { type Offset, offset } from '../../proto/model/offset.ts';
import { batchHeaderBytes } from '../../proto/records/batch-layout.ts';
import type { EpochHistory } from './core/epoch-history.ts';
import type { LogRules } from './core/rules.ts';
import { indexIntervalBytes } from './core/sparse-index.ts';
import type { HandleLease, HandlePool } from './handle-pool.ts';
import type { LogBatch } from './log-batch.ts';
import type { LogPosition } from './log-record.ts';
import { ReadAhead, type ReadChunk } from './read-ahead.ts';
import type { ReadBufferPool } from './read-buffers.ts';
import type { Segment } from './segment.ts';
import { ignoreUnreadable, readFully, unreadableReason } from './segment-scan.ts';
import type { SegmentSet } from './segment-set.ts';
import { corruptionError, takeBatches } from './take-batches.ts';

/** What a reader wants. */
export interface ReadRequest {
  readonly from: Offset;
  /** At least one batch is returned if there is any, however large. */
  readonly maxBytes: number;
  /** Exclusive: only batches that end at or below it. */
  readonly upTo: Offset;
}

/** Whole batches, in order. */
export interface LogRead {
  /** Each holds one or more whole batches. The first may begin below the offset that was asked for. */
  readonly buffers: readonly Buffer[];
  readonly bytes: number;
  /** Where to read on: the offset after the last batch, or the one asked for if there is none. */
  readonly endOffset: Offset;
  /**
   * Optional: nothing refers to the buffers any more, and their memory may be read into again. The
   * memory of a reader that never says so is collected. Only the first call counts.
   */
  release(): void;
}

const placesRemembered = 16;
/** Shorter pieces are not read before somebody asks for them. */
const aheadBytesMin = 256 * 1024;

/** What readers of all logs share. */
export interface ReaderContext {
  readonly handles: HandlePool;
  readonly buffers: ReadBufferPool;
  readonly rules: LogRules;
}

/** What a reader looks at of its log. */
interface ReadLog {
  readonly state: { readonly epochs: EpochHistory };
  readonly isCutting: boolean;
  readonly cuts: number;
}

/** One per opened log. */
export class LogReader {
  readonly #context: ReaderContext;
  readonly segments: SegmentSet;
  readonly #log: ReadLog;
  readonly #ahead: ReadAhead;
  /** Where earlier reads ended, by offset; oldest first. */
  readonly #places = new Map<number, LogPosition>();
  /** The version of the segments that the places belong to. */
  #placesVersion = 0;
  /** Rises when the places become void: a read that began before leaves none. */
  #generation = 0;

  constructor(context: ReaderContext, segments: SegmentSet, log: ReadLog) {
    this.#context = context;
    this.segments = segments;
    this.#log = log;
    this.#ahead = new ReadAhead(context.buffers);
  }

  /** Places are void once the log was cut or let go, or its files were exchanged. */
  invalidate(): void {
    this.#places.clear();
    this.#ahead.clear();
    this.#generation++;
  }

  dropReadAhead(): void {
    this.#ahead.clear();
  }

  /** From one segment: what comes behind it is for the next read. */
  read(request: ReadRequest): Promise<LogRead> {
    return this.segments.retryIfSwapped(() => this.#readOn(request));
  }

  async #readOn(request: ReadRequest): Promise<LogRead> {
    if (this.#placesVersion !== this.segments.version) {
      this.invalidate();
      this.#placesVersion = this.segments.version;
    }
    const { from, upTo } = request;
    const segment = this.segments.floor(from);
    const endOffset = segment?.endOffset ?? upTo;
    const found =
      segment === undefined ? emptyRead(from) : await this.#readSegment(segment, request);
    if (found.bytes > 0 || from >= endOffset || endOffset > upTo) return found;
    // Offsets have no gaps: what is wanted and not here is lost, and neither passed over nor waited for.
    throw corruptionError(segment ?? this.segments.active, 0, `offset ${from} is missing`);
  }

  async #readSegment(segment: Segment, request: ReadRequest): Promise<LogRead> {
    const generation = this.#generation;
    const { cuts } = this.#log;
    const isSequential = this.#places.has(request.from);
    const start = await this.#startIn(segment, request.from);
    // Batches below the wanted one, back to the index entry, are read and skipped.
    const slack = start.offset === request.from ? 0 : indexIntervalBytes;
    let wanted = Math.min(request.maxBytes + slack, segment.bytes - start.position);
    let needed = Math.min(wanted, slack + batchHeaderBytes);
    if (wanted <= 0) return emptyRead(request.from);
    const onEnd = (place: LogPosition): void => {
      if (generation !== this.#generation) return;
      this.#remember(segment, place);
      if (isSequential) this.#readAhead(lease, segment, { place, wanted });
    };
    const reading = this.#ahead.take(start);
    let ahead = reading === undefined ? undefined : await reading;
    const { handles, rules } = this.#context;
    const lease = await handles.lease(segment.path, 'write');
    try {
      for (;;) {
        const { chunk, count } =
          ahead ??
          (await this.#readPiece(lease, start.position, { wanted, needed }).catch(
            (error: unknown) => {
              ignoreUnreadable(error);
              throw corruptionError(segment, start.position, unreadableReason);
            },
          ));
        ahead = undefined;
        const search = { start, request, segment, rules, epochs: this.#epochsSince(cuts), onEnd };
        const taken = takeBatches(chunk.bytes, count, search);
        if (taken.kind === 'batches') return { ...taken.read, release: () => chunk.release() };
        chunk.release();
        if (taken.kind === 'none') return emptyRead(request.from);
        // Not even one wanted batch fitted: read as much as it needs.
        const left = segment.bytes - start.position;
        if (chunk.bytes.length >= left)
          throw corruptionError(segment, taken.needed, 'a batch is cut short');
        needed = taken.needed;
        wanted = Math.min(left, Math.max(needed, wanted * 2));
      }
    } finally {
      lease.release();
    }
  }

  /** None for a read that a cut has met: its bytes may be those from before, and the history is not. */
  #epochsSince(cuts: number): EpochHistory {
    const log = this.#log;
    return log.isCutting || log.cuts !== cuts ? [] : log.state.epochs;
  }

  /** Before a place that the disk cannot read a shorter chunk, while what is needed may lie before it. */
  async #readPiece(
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
   * Short reads are not worth it: their readers are at the tail, or few bytes are left. The disk is asked
   * before this returns, since checksums keep the thread busy from there on.
   */
  #readAhead(
    lease: HandleLease,
    segment: Segment,
    { place, wanted }: { readonly place: LogPosition; readonly wanted: number },
  ): void {
    const next = Math.min(wanted, segment.bytes - place.position);
    if (next < aheadBytesMin) return;
    this.#ahead.begin(place, next, () => {
      const own = lease.share();
      const chunk = { wanted: next, needed: next };
      return this.#readPiece(own, place.position, chunk).finally(() => own.release());
    });
  }

  async #startIn(segment: Segment, from: Offset): Promise<LogPosition> {
    const known = this.#places.get(from);
    if (known !== undefined && known.segmentBase === segment.baseOffset) return known;
    const entry = await this.segments.entryFor(segment, from);
    return {
      offset: offset(entry.offset),
      segmentBase: segment.baseOffset,
      position: entry.position,
    };
  }

  #remember(segment: Segment, place: LogPosition): void {
    if (place.position >= segment.bytes && segment.kind === 'sealed') return;
    this.#places.delete(place.offset);
    this.#places.set(place.offset, place);
    if (this.#places.size <= placesRemembered) return;
    for (const oldest of this.#places.keys()) {
      this.#places.delete(oldest);
      return;
    }
  }
}

/** A read that found nothing; there is nothing to give back. */
export function emptyRead(from: Offset): LogRead {
  return { buffers: [], bytes: 0, endOffset: from, release: nothingLent };
}

/** Batches from memory, the very buffers that were appended. */
export function readFromMemory(batches: readonly LogBatch[], from: Offset): LogRead {
  let bytes = 0;
  for (const batch of batches) bytes += batch.bytes.length;
  return {
    buffers: batches.map((batch) => batch.bytes),
    bytes,
    endOffset: offset(batches.at(-1)?.endOffset ?? from),
    release: nothingLent,
  };
}

function nothingLent(): void {
  // Batches at the tail belong to whoever appended them, and to the log.
}

/** Records are asked for that the log does not have, or has no more. */
export function outOfRange(
  from: Offset,
  bounds: { readonly logStartOffset: Offset; readonly logEndOffset: Offset },
): HighwaterError {
  const { logStartOffset, logEndOffset } = bounds;
  return new HighwaterError('OFFSET_OUT_OF_RANGE', `Offset ${from} is outside the log.`, {
    facts: { logStartOffset, logEndOffset },
  });
}
