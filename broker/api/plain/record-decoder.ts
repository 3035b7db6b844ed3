/**
 * Decodes fetched batches for clients that have no batch parser.
 *
 * Producers control the batches, and a small one can expand to `maxDecompressedBytes`. The broker
 * therefore decodes one response per principal at a time, in slices, and limits the work spent on each.
 */

import { type ErrorCode, HighwaterError } from '../../../proto/model/errors.ts';
import { createFailure, type Failure } from '../../../proto/model/failure.ts';
import { limits } from '../../../proto/model/limits/limits.ts';
import { leaderEpoch, type Offset, offset } from '../../../proto/model/offset.ts';
import { type BatchHeader, nextBatch } from '../../../proto/records/batch-header.ts';
import { decompressionLimit } from '../../../proto/records/compression/codecs.ts';
import { RecordCursor } from '../../../proto/records/record-cursor.ts';
import type { PlainRecord } from '../../../proto/records/record-writer.ts';
import type { Clock } from '../../../proto/runtime/clock.ts';
import { FairSemaphore } from '../../../proto/runtime/concurrency.ts';
import { MemoryBudget } from '../../../proto/runtime/memory-budget.ts';
import type { BatchInspector } from '../../storage/compression/batch-inspector.ts';
import { reserveShare } from '../admission.ts';
import { totalBatchBytes } from '../fetch/fetch-api.ts';
import type { PartitionData, PartitionRead } from '../fetch/partition-reader.ts';
import { nextTurn, type RequestContext } from '../request.ts';

export interface FetchedRecord extends PlainRecord {
  readonly offset: Offset;
  readonly timestamp: number;
}

export interface PartitionRecords extends Omit<PartitionData, 'batches' | 'batchBytes'> {
  readonly records: readonly FetchedRecord[];
}

export interface FetchedPartition {
  readonly read: PartitionRead;
  readonly data: PartitionData;
}

/** Upper bounds on the encoded size of a record and of a header, apart from their contents. */
const recordOverheadBytes = 48;
const headerOverheadBytes = 32;
/** A batch can hold millions of records before the requested offset. */
const recordsPerStep = 1_000;

export class RecordDecoder {
  readonly #inspector: BatchInspector;
  readonly #semaphore: FairSemaphore;
  readonly #queued = new MemoryBudget(limits.maxUndecodedBytes);

  constructor(clock: Clock, inspector: BatchInspector) {
    this.#semaphore = new FairSemaphore(clock, { each: 1, total: 2 });
    this.#inspector = inspector;
  }

  /** Returns up to `maxBytes` of records, or one larger record. Throws OVERLOADED if the queue is full. */
  async decode(
    context: RequestContext,
    fetched: readonly FetchedPartition[],
    maxBytes: number,
  ): Promise<PartitionRecords[]> {
    const bytes = totalBatchBytes(fetched.map(({ data }) => data));
    if (bytes === 0) return fetched.map(({ data }) => withRecords(data, []));
    const account = reserveShare(this.#queued, context, bytes, 'waiting to be decoded');
    try {
      return await this.#semaphore.run(
        context.principal.name,
        async () => {
          await nextTurn(context);
          const builder = new ResponseBuilder(this.#inspector, context, maxBytes);
          const results: PartitionRecords[] = [];
          for (const partition of fetched) results.push(await builder.add(partition));
          return results;
        },
        context.signal,
      );
    } finally {
      account.close();
    }
  }
}

/** Fills one response in request order. */
class ResponseBuilder {
  readonly #inspector: BatchInspector;
  readonly #context: RequestContext;
  #freeBytes: number;
  #recordCount = 0;
  #decompressedBytes = 0;

  constructor(inspector: BatchInspector, context: RequestContext, maxBytes: number) {
    this.#inspector = inspector;
    this.#context = context;
    this.#freeBytes = maxBytes;
  }

  async add({ read, data }: FetchedPartition): Promise<PartitionRecords> {
    const records: FetchedRecord[] = [];
    if (data.batchBytes === 0) return withRecords(data, records);
    const bytes = Buffer.concat(data.batches);
    const { failure: _afterLastBatch, ...result } = withRecords(data, records);
    const partial = {
      ...result,
      nextOffset: read.offset,
      nextEpoch: read.offsetEpoch,
      caughtUp: false,
    };
    for (let at = 0; at < bytes.length;) {
      if (this.#freeBytes <= 0 || this.#decompressedBytes >= limits.maxDecompressedBytes)
        return partial;
      if (this.#context.lane.mustYield()) await nextTurn(this.#context);
      const header = nextBatch(bytes, at);
      if (header.kind !== 'batch') return { ...partial, failure: createFailure('CORRUPT_LOG') };
      const { next, failure } = await this.#addBatch(bytes, header, read, records);
      if (next > Math.max(partial.nextOffset, header.baseOffset)) {
        partial.nextOffset = offset(next);
        partial.nextEpoch = leaderEpoch(header.leaderEpoch);
      }
      if (failure !== undefined) return { ...partial, failure };
      if (next === read.endOffset) return { ...partial, caughtUp: true };
      if (next <= header.baseOffset + header.lastOffsetDelta) return partial;
      at += header.byteLength;
    }
    return withRecords(data, records);
  }

  /** Appends the requested records that fit, and returns the offset at which it stopped. */
  async #addBatch(
    bytes: Buffer,
    header: BatchHeader,
    read: PartitionRead,
    records: FetchedRecord[],
  ): Promise<{ readonly next: number; readonly failure?: Failure }> {
    const batchEnd = header.baseOffset + header.lastOffsetDelta + 1;
    const end = Math.min(batchEnd, read.endOffset ?? batchEnd);
    const cursor = await this.#open(bytes, header);
    if (!(cursor instanceof RecordCursor)) return undecodable(cursor, header.baseOffset, batchEnd);
    for (let count = 1; cursor.next() && cursor.offset < end; count++) {
      if (count % recordsPerStep === 0 && this.#context.lane.mustYield(recordsPerStep / 4))
        await nextTurn(this.#context);
      if (cursor.offset < read.offset) continue;
      const size = recordBytes(cursor);
      if (size > limits.maxBatchBytes) {
        const reason = `a plain record is limited to ${limits.maxBatchBytes} bytes and ${limits.maxRepeatedElements} headers`;
        return undecodable({ code: 'RECORD_TOO_LARGE', reason }, cursor.offset, cursor.offset + 1);
      }
      this.#freeBytes -= size;
      if (this.#freeBytes < 0 && this.#recordCount > 0) return { next: cursor.offset };
      records.push(copyRecord(cursor));
      if (++this.#recordCount === limits.maxPlainFetchRecords) this.#freeBytes = 0;
    }
    return { next: end };
  }

  async #open(bytes: Buffer, header: BatchHeader): Promise<RecordCursor | DecodeProblem> {
    const result = await this.#inspector.inspect(
      { bytes, header, keepsRecords: true },
      this.#context.principal.name,
    );
    if (result.kind === 'error') {
      if (result.code === 'OVERLOADED') throw new HighwaterError(result.code, result.reason);
      // A rejected batch may have been decompressed up to its limit.
      this.#decompressedBytes += decompressionLimit(header.byteLength);
      return result;
    }
    this.#decompressedBytes += result.uncompressedBytes;
    return new RecordCursor(header, { bytes: result.records, from: 0, to: result.records.length });
  }
}

interface DecodeProblem {
  readonly code: ErrorCode;
  readonly reason: string;
}

function undecodable({ code, reason }: DecodeProblem, next: number, skipTo: number) {
  const message = `cannot decode offset ${next}: ${reason}. To skip it, continue at offset ${skipTo}`;
  return { next, failure: createFailure(code, { message, details: { offset: next, skipTo } }) };
}

function withRecords(
  { batches: _batches, batchBytes: _bytes, ...result }: PartitionData,
  records: readonly FetchedRecord[],
): PartitionRecords {
  return { records, ...result };
}

/** Counts the headers before allocating them, because one record can hold millions. */
function recordBytes(cursor: RecordCursor): number {
  if (cursor.headerCount() > limits.maxRepeatedElements) return Number.POSITIVE_INFINITY;
  let bytes = recordOverheadBytes + (cursor.key()?.length ?? 0) + (cursor.value()?.length ?? 0);
  for (const { key, value } of cursor.headers())
    bytes += headerOverheadBytes + Buffer.byteLength(key) + (value?.length ?? 0);
  return bytes;
}

/** A view would retain the whole decompressed batch. */
function copyRecord(cursor: RecordCursor): FetchedRecord {
  const copy = (bytes: Buffer | null) => (bytes === null ? undefined : Buffer.from(bytes));
  return {
    offset: cursor.offset,
    timestamp: cursor.timestamp,
    key: copy(cursor.key()),
    value: copy(cursor.value()),
    headers: cursor.headers().map(({ key, value }) => ({ key, value: copy(value) })),
  };
}
