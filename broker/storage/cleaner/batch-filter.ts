/**
 * One pass over the batches of a log, in order: which go on as they are, which are rewritten, which
 * become empty. Neighbouring empty batches become one, unless idempotence rests on them.
 *
 * Invariants: (1) what is emitted spans exactly the offsets that were taken, in order, without a gap;
 * (2) a batch that producer state remembers keeps its own head, so a replay of the log ends in the
 * same state (rule B6.4); (3) an empty span never crosses leader epochs; (4) a batch that cannot be
 * read or written anew goes on as it is, and no mark of a deleted key above it goes in this pass, since
 * it may hold an older record of that key.
 */
import type { BatchHeader } from '../../../proto/records/batch-header.ts';
import { attributeBits } from '../../../proto/records/batch-layout.ts';
import { type EmptySpan, emptyBatch } from '../../../proto/records/empty-batch.ts';
import { validateRecords } from '../../../proto/records/open-batch.ts';
import type { RecordSpan } from '../../../proto/records/record-check.ts';
import { mayPauseAt, type Pausable } from '../segment-walk.ts';
import { readDeleteHorizon, rewriteBatch, stripRecords } from './batch-rewrite.ts';
import type { OffsetMap } from './core/offset-map.ts';
import { shouldRetainRecord } from './core/record-verdict.ts';
import { hashKey } from './key-hash.ts';
import { RawRecords } from './raw-records.ts';

/** What holds for all batches of a pass. */
export interface CompactionPass {
  readonly map: OffsetMap;
  /** The map knows the keys below this offset. */
  readonly mapEnd: number;
  readonly nowMs: number;
  /** Marks of deleted keys may go below this offset: what they deleted went in an earlier pass. */
  readonly dropTombstonesBelow: number;
  readonly deleteRetentionMs: number;
  /** Base offsets of the batches that producer state remembers. */
  readonly remembered: ReadonlySet<number>;
  /** The last offset of the last batch so far that could not be read or written anew; -1: none. */
  stuckAt: number;
}

/** A batch for the file: its bytes may be a view of what was taken. */
export interface EmittedBatch {
  readonly bytes: Buffer;
  readonly baseOffset: number;
  readonly maxTimestamp: number;
}

/** What the filter is given. */
export interface TakenBatch {
  readonly header: BatchHeader;
  readonly chunk: Buffer;
}

/** Offsets that one batch can span. */
const spanMax = 2 ** 31 - 1;

/** Never, for all purposes. A horizon is a timestamp, and a batch with one beyond 2^53 - 1 is damaged. */
const horizonMsMax = 2 ** 52;

export class BatchFilter {
  readonly #pass: CompactionPass;
  readonly #emit: (batch: EmittedBatch) => void;
  /** Empty batches at the end of what was taken, and the first of them as it was. */
  #run:
    | {
        readonly span: { -readonly [Field in keyof EmptySpan]: EmptySpan[Field] };
        readonly first: Buffer | undefined;
        batches: number;
      }
    | undefined;
  /** True once anything is not emitted as it was taken. */
  hasChanged = false;
  /** When the next of the marks that stay may go; -1: there is none. */
  nextHorizonMs = -1;
  /** Records that went. */
  dropped = 0;

  constructor(pass: CompactionPass, emit: (batch: EmittedBatch) => void) {
    this.#pass = pass;
    this.#emit = emit;
  }

  *take(batch: TakenBatch): Pausable<void> {
    const { header, chunk } = batch;
    if (header.recordCount === 0) {
      this.#takeEmpty(batch, bytesOf(batch));
      return;
    }
    const isControl = (header.attributes & attributeBits.control) !== 0;
    const span = isControl ? undefined : validateRecords(chunk, header);
    if (span === undefined || 'kind' in span) {
      if (!isControl) this.#pass.stuckAt = header.lastOffset;
      this.#send(bytesOf(batch), header);
      return;
    }
    yield* this.#takeRecords(batch, span);
  }

  /** Emits what was held back; nothing is taken behind it. */
  finish(): void {
    this.#endRun();
  }

  *#takeRecords(batch: TakenBatch, span: RecordSpan): Pausable<void> {
    const { header, chunk } = batch;
    const { pass, horizonMs } = this.#factsOf(header);
    const verdict = yield* judge(new RawRecords(span, header.recordCount), header, {
      map: this.#pass.map,
      facts: pass,
    });
    this.dropped += header.recordCount - verdict.count;
    if (verdict.count === 0) {
      this.hasChanged = true;
      this.#takeEmpty(batch, undefined);
      return;
    }
    const mayBegin = header.lastOffset < this.#pass.mapEnd && this.#pass.stuckAt < 0;
    const begins = verdict.hasTombstones && horizonMs === undefined && mayBegin;
    const rewrite = (horizon: number | undefined): Pausable<Buffer | undefined> => {
      const records = new RawRecords(span, header.recordCount);
      return rewriteBatch(chunk, header, { records, retained: verdict.stays, horizonMs: horizon });
    };
    const begun = begins ? yield* rewrite(this.#newHorizon()) : undefined;
    const horizon = begun === undefined ? horizonMs : this.#newHorizon();
    if (verdict.hasTombstones && horizon !== undefined) this.#noteHorizon(horizon);
    // A horizon makes records longer. Without room for it those that were replaced go all the same.
    const isThinned = verdict.count < header.recordCount;
    const bytes = begun ?? (isThinned ? yield* rewrite(undefined) : undefined);
    if (isThinned && bytes === undefined) this.#pass.stuckAt = header.lastOffset;
    this.hasChanged ||= bytes !== undefined;
    this.#send(bytes ?? bytesOf(batch), header);
  }

  #factsOf(header: BatchHeader): {
    readonly pass: Parameters<typeof shouldRetainRecord>[1];
    readonly horizonMs: number | undefined;
  } {
    const { mapEnd, nowMs } = this.#pass;
    const horizonMs = readDeleteHorizon(header);
    const mayDropTombstones =
      header.lastOffset < this.#pass.dropTombstonesBelow && this.#pass.stuckAt < 0;
    return { pass: { mapEnd, nowMs, mayDropTombstones, horizonMs }, horizonMs };
  }

  #newHorizon(): number {
    return Math.min(this.#pass.nowMs + this.#pass.deleteRetentionMs, horizonMsMax);
  }

  #noteHorizon(horizonMs: number): void {
    const { nextHorizonMs } = this;
    this.nextHorizonMs = nextHorizonMs < 0 ? horizonMs : Math.min(nextHorizonMs, horizonMs);
  }

  /** `asItWas` for a batch that was empty before. */
  #takeEmpty(batch: TakenBatch, asItWas: Buffer | undefined): void {
    const { header, chunk } = batch;
    if (header.producerId >= 0 && this.#pass.remembered.has(header.baseOffset)) {
      this.#send(asItWas ?? stripRecords(chunk, header), header);
      return;
    }
    const run = this.#run;
    const fits =
      run !== undefined &&
      run.span.leaderEpoch === header.leaderEpoch &&
      header.lastOffset - run.span.baseOffset <= spanMax;
    if (fits) {
      run.batches++;
      run.span.lastOffset = header.lastOffset;
      run.span.maxTimestamp = Math.max(run.span.maxTimestamp, header.maxTimestamp);
      return;
    }
    this.#endRun();
    const { baseOffset, lastOffset, leaderEpoch, maxTimestamp } = header;
    // A head that names a producer nobody remembers is made anew without it.
    const first = header.producerId < 0 && asItWas !== undefined ? Buffer.from(asItWas) : undefined;
    const span = { baseOffset, lastOffset, leaderEpoch, maxTimestamp };
    this.#run = { span, first, batches: 1 };
  }

  #endRun(): void {
    const run = this.#run;
    if (run === undefined) return;
    this.#run = undefined;
    const isAsItWas = run.batches === 1 && run.first !== undefined;
    this.hasChanged ||= !isAsItWas;
    const bytes = isAsItWas ? run.first : emptyBatch(run.span);
    const { baseOffset, maxTimestamp } = run.span;
    this.#emit({ bytes, baseOffset, maxTimestamp });
  }

  #send(bytes: Buffer, header: BatchHeader): void {
    this.#endRun();
    this.#emit({ bytes, baseOffset: header.baseOffset, maxTimestamp: header.maxTimestamp });
  }
}

interface BatchVerdict {
  readonly stays: readonly boolean[];
  readonly count: number;
  /** Marks of deleted keys are among those that stay. */
  readonly hasTombstones: boolean;
}

function* judge(
  records: RawRecords,
  header: BatchHeader,
  rests: {
    readonly map: OffsetMap;
    readonly facts: Parameters<typeof shouldRetainRecord>[1];
  },
): Pausable<BatchVerdict> {
  const stays: boolean[] = [];
  let count = 0;
  let hasTombstones = false;
  while (records.next()) {
    if (mayPauseAt(stays.length)) yield;
    const key = records.key();
    const newest = key === undefined ? undefined : rests.map.get(hashKey(key));
    const offset = header.baseOffset + records.offsetDelta;
    const isKept = shouldRetainRecord(
      { offset, newest, isTombstone: records.isTombstone },
      rests.facts,
    );
    stays.push(isKept);
    if (!isKept) continue;
    count++;
    hasTombstones ||= records.isTombstone;
  }
  return { stays, count, hasTombstones };
}

function bytesOf({ header, chunk }: TakenBatch): Buffer {
  return chunk.subarray(header.at, header.at + header.byteLength);
}
