/**
 * Filters a log's batches for compaction. Each is passed through, rewritten with fewer records, or
 * emptied, and adjacent empty batches are merged.
 *
 * Invariants:
 * - The output spans exactly the input's offsets, in order and without gaps.
 * - A batch that producer state remembers keeps its header, so replay is unaffected
 *   (rule producer-state-follows-log).
 * - A merged empty batch never spans more than one leader epoch.
 * - A batch that lost a tombstone says so, and ends at an offset that every replica had reached.
 * - A batch that cannot be decoded or rewritten is "stuck" and passes through unchanged. No later
 *   tombstone is dropped in this pass, since that batch may hold an older record of its key.
 * - No output batch is transactional data: aborted batches are emptied, and committed ones become
 *   ordinary batches. A marker is dropped only once an earlier pass has durably done so below it.
 */

import { invariant } from '../../../proto/model/invariant.ts';
import {
  type BatchHeader,
  batchHeaders,
  setAttributes,
} from '../../../proto/records/batch-header.ts';
import { attributeBits } from '../../../proto/records/batch-layout.ts';
import { isControl, isTransactional } from '../../../proto/records/control-batch.ts';
import {
  type EmptySpan,
  emptyBatch,
  hasDroppedTombstones,
  replacesMarkers,
} from '../../../proto/records/empty-batch.ts';
import type { RecordSpan } from '../../../proto/records/record-cursor.ts';
import { type RetainCriteria, shouldRetainRecord } from '../core/compaction-policy.ts';
import type { OffsetMap } from '../core/offset-map.ts';
import type { AbortedRanges } from '../core/transaction-index.ts';
import type { ScannedBatch } from '../segment/segment-scan.ts';
import { type BatchCodec, digestKey, isLongKey } from './batch-codec.ts';
import { RawRecords, readDeleteHorizon, rewriteBatch, stripRecords } from './batch-rewrite.ts';
import { mayPauseAt, type Pausable } from './throttled-scan.ts';

/** The state shared by all filters of one pass. */
export interface CompactionPass {
  readonly codec: BatchCodec;
  readonly map: OffsetMap;
  /** The map covers the dirty records below this offset. */
  readonly mapEnd: number;
  readonly nowMs: number;
  /**
   * Below this offset, an earlier pass has already removed the records that tombstones delete, and
   * resolved the batches that markers decide.
   */
  readonly dropTombstonesBelow: number;
  readonly deleteRetentionMs: number;
  /** Base offsets of the batches that producer state remembers. */
  readonly remembered: ReadonlySet<number>;
  /** The aborted transactions in the segments of the pass. */
  readonly aborted: AbortedRanges;
  /** The last offset of the latest stuck batch, or -1. Updated by the filters. */
  stuckAt: number;
}

/** An output batch. `bytes` may be a view of the input chunk. */
export interface EmittedBatch {
  readonly bytes: Buffer;
  readonly baseOffset: number;
  readonly maxTimestamp: number;
}

type InputBatch = Pick<ScannedBatch, 'header' | 'chunk'>;

/** The largest offset delta that a batch can have. */
const maxOffsetDelta = 2 ** 31 - 1;

/**
 * Effectively "never". A horizon is a timestamp, and one above 2^53 - 1 would corrupt the batch.
 */
const maxHorizonMs = 2 ** 52;

export class BatchFilter {
  readonly #pass: CompactionPass;
  readonly #emit: (batch: EmittedBatch) => void;
  /** The trailing empty batches being merged, and the first one's bytes if they can be reused. */
  #emptyRun:
    | {
        readonly span: { -readonly [Field in keyof EmptySpan]: EmptySpan[Field] };
        readonly first: Buffer | undefined;
        batches: number;
      }
    | undefined;
  #hasChanged = false;
  #nextHorizonMs = -1;
  #dropped = 0;

  constructor(pass: CompactionPass, emit: (batch: EmittedBatch) => void) {
    this.#pass = pass;
    this.#emit = emit;
  }

  /** Whether the output differs from the input so far. */
  get hasChanged(): boolean {
    return this.#hasChanged;
  }

  /** The earliest delete horizon of the retained tombstones, or -1. */
  get nextHorizonMs(): number {
    return this.#nextHorizonMs;
  }

  /** The number of records removed. */
  get dropped(): number {
    return this.#dropped;
  }

  *take(input: InputBatch): Pausable<void> {
    if (isControl(input.header)) return this.#takeMarker(input);
    const batch = isTransactional(input.header) ? this.#resolve(input) : input;
    const { header, chunk } = batch;
    if (header.recordCount === 0) return this.#takeEmpty(batch, batchBytes(batch));
    const span = yield* this.#pass.codec.open(chunk, header);
    if (span === undefined) {
      this.#pass.stuckAt = header.lastOffset;
      this.#emitBatch(batchBytes(batch), header);
      return;
    }
    yield* this.#takeRecords(batch, span);
  }

  /** Emits any buffered empty batch. Call after the last `take`. */
  finish(): void {
    this.#flushEmptyRun();
  }

  #takeMarker(batch: InputBatch): void {
    const { header } = batch;
    if (header.lastOffset >= this.#pass.dropTombstonesBelow)
      return this.#emitBatch(batchBytes(batch), header);
    this.#hasChanged = true;
    this.#takeEmpty(batch, undefined);
  }

  /** Applies a finished transaction's outcome to one of its batches, without decoding records. */
  #resolve(batch: InputBatch): InputBatch {
    const { attributes, recordCount } = batch.header;
    const isAborted = this.#pass.aborted.find(batch.header) !== undefined;
    this.#hasChanged = true;
    if (isAborted) this.#dropped += recordCount;
    const chunk = isAborted
      ? stripRecords(batch.chunk, batch.header)
      : setAttributes(Buffer.from(batchBytes(batch)), attributes & ~attributeBits.transactional);
    const [header] = batchHeaders(chunk);
    invariant(header !== undefined, 'a resolved batch must have a header');
    return { header, chunk };
  }

  *#takeRecords(batch: InputBatch, span: RecordSpan): Pausable<void> {
    const { chunk } = batch;
    let { header } = batch;
    const { map, mapEnd, nowMs, dropTombstonesBelow, stuckAt } = this.#pass;
    const horizonMs = readDeleteHorizon(header);
    const mayDropTombstones = header.lastOffset < dropTombstonesBelow && stuckAt < 0;
    const criteria = { mapEnd, nowMs, mayDropTombstones, horizonMs };
    const selection = yield* selectRecords(
      new RawRecords(span, header.recordCount),
      header,
      map,
      criteria,
    );
    this.#dropped += header.recordCount - selection.count;
    if (selection.dropsTombstones && mayDropTombstones)
      header = { ...header, attributes: header.attributes | attributeBits.hadTombstones };
    if (selection.count === 0) {
      this.#hasChanged = true;
      this.#takeEmpty({ header, chunk }, undefined);
      return;
    }
    const maySetHorizon = header.lastOffset < mapEnd && stuckAt < 0;
    const needsHorizon = selection.hasTombstones && horizonMs === undefined && maySetHorizon;
    const rewrite = (horizon: number | undefined): Pausable<Buffer | undefined> => {
      const records = new RawRecords(span, header.recordCount);
      return rewriteBatch(
        chunk,
        header,
        {
          records,
          retained: selection.retained,
          horizonMs: horizon,
        },
        this.#pass.codec,
      );
    };
    const withHorizon = needsHorizon ? yield* rewrite(this.#newHorizon()) : undefined;
    const horizon = withHorizon === undefined ? horizonMs : this.#newHorizon();
    if (selection.hasTombstones && horizon !== undefined)
      this.#nextHorizonMs = earlierHorizon(this.#nextHorizonMs, horizon);
    // A horizon lengthens the timestamp deltas. If it does not fit, still drop superseded records.
    const hasDropped = selection.count < header.recordCount;
    const bytes = withHorizon ?? (hasDropped ? yield* rewrite(undefined) : undefined);
    if (hasDropped && bytes === undefined) this.#pass.stuckAt = header.lastOffset;
    this.#hasChanged ||= bytes !== undefined;
    this.#emitBatch(bytes ?? batchBytes(batch), header);
  }

  #newHorizon(): number {
    return Math.min(this.#pass.nowMs + this.#pass.deleteRetentionMs, maxHorizonMs);
  }

  /** `original` is set if the batch was already empty. */
  #takeEmpty(batch: InputBatch, original: Buffer | undefined): void {
    const { header, chunk } = batch;
    if (header.producerId >= 0 && this.#pass.remembered.has(header.baseOffset)) {
      this.#emitBatch(original ?? stripRecords(chunk, header), header);
      return;
    }
    const hadMarkers = isControl(header) || replacesMarkers(header);
    const hadTombstones = hasDroppedTombstones(header);
    const run = this.#emptyRun;
    const fits =
      run !== undefined &&
      (hadTombstones || run.span.hadTombstones !== true) &&
      run.span.leaderEpoch === header.leaderEpoch &&
      header.lastOffset - run.span.baseOffset <= maxOffsetDelta;
    if (fits) {
      run.batches++;
      run.span.lastOffset = header.lastOffset;
      run.span.hadMarkers ||= hadMarkers;
      run.span.hadTombstones = hadTombstones;
      run.span.maxTimestamp = Math.max(run.span.maxTimestamp, header.maxTimestamp);
      return;
    }
    this.#flushEmptyRun();
    const { baseOffset, lastOffset, leaderEpoch, maxTimestamp } = header;
    // If the header names a producer that no longer needs it, rebuild it without the producer.
    const first =
      header.producerId < 0 && original !== undefined ? Buffer.from(original) : undefined;
    const span = { baseOffset, lastOffset, leaderEpoch, maxTimestamp, hadMarkers, hadTombstones };
    this.#emptyRun = { span, first, batches: 1 };
  }

  #flushEmptyRun(): void {
    const run = this.#emptyRun;
    if (run === undefined) return;
    this.#emptyRun = undefined;
    const isUnchanged = run.batches === 1 && run.first !== undefined;
    this.#hasChanged ||= !isUnchanged;
    const bytes = isUnchanged ? run.first : emptyBatch(run.span);
    const { baseOffset, maxTimestamp } = run.span;
    this.#emit({ bytes, baseOffset, maxTimestamp });
  }

  #emitBatch(bytes: Buffer, header: BatchHeader): void {
    this.#flushEmptyRun();
    this.#emit({ bytes, baseOffset: header.baseOffset, maxTimestamp: header.maxTimestamp });
  }
}

/** Returns the earlier of two delete horizons, where -1 means none. */
export function earlierHorizon(a: number, b: number): number {
  return a < 0 || b < 0 ? Math.max(a, b) : Math.min(a, b);
}

interface RecordSelection {
  /** For each record, 1 if it is kept. */
  readonly retained: Uint8Array;
  readonly count: number;
  /** Whether any retained record is a tombstone. */
  readonly hasTombstones: boolean;
  readonly dropsTombstones: boolean;
}

function* selectRecords(
  records: RawRecords,
  header: BatchHeader,
  map: OffsetMap,
  criteria: RetainCriteria,
): Pausable<RecordSelection> {
  const retained = new Uint8Array(header.recordCount);
  let count = 0;
  let hasTombstones = false;
  let dropsTombstones = false;
  for (let index = 0; records.next(); index++) {
    if (mayPauseAt(index)) yield;
    const key = records.key();
    const newest = key && map.get(isLongKey(key) ? yield* digestKey(key) : key);
    const offset = header.baseOffset + records.offsetDelta;
    const isKept = shouldRetainRecord(
      { offset, newest, isTombstone: records.isTombstone },
      criteria,
    );
    dropsTombstones ||= !isKept && records.isTombstone;
    if (!isKept) continue;
    retained[index] = 1;
    count++;
    hasTombstones ||= records.isTombstone;
  }
  return { retained, count, hasTombstones, dropsTombstones };
}

function batchBytes({ header, chunk }: InputBatch): Buffer {
  return chunk.subarray(header.at, header.at + header.byteLength);
}
