/**
 * Opens untrusted batches, and compresses their records again, without stalling the event loop.
 *
 * An uncompressed batch costs time in proportion to its size, so it is opened at once. A compressed
 * one can expand a thousandfold. It is opened at once only within a small allowance per batch and per
 * tick, where that is cheaper than a round trip to another thread. The rest go to worker threads,
 * whose time principals share equally.
 *
 * Requests, compaction and the web console have an inspector each, so they never queue behind one another.
 */

import { HighwaterError } from '../../../proto/model/errors.ts';
import { type BatchHeader } from '../../../proto/records/batch-header.ts';
import { isCompressionLoaded } from '../../../proto/records/compression/codecs.ts';
import type { Clock } from '../../../proto/runtime/clock.ts';
import { FairSemaphore } from '../../../proto/runtime/concurrency.ts';
import { type Scheduler, schedulerOf } from '../../../proto/runtime/scheduler.ts';
import {
  type CompressionJob,
  compressRecords,
  type Inspection,
  type InspectionJob,
  inspectBatch,
  loadCodecOf,
} from './inspection.ts';

/** Runs jobs away from the event loop. */
export interface InspectionWorker {
  inspect(job: InspectionJob): Promise<Inspection>;
  compress(job: CompressionJob): Promise<Buffer | undefined>;
  /** Fails the running jobs, one of which could delay a shutdown by many seconds. */
  cancelAll(): void;
}

const KiB = 1024;
const maxInlineCompressedBytes = 128 * KiB;
const maxInlineUncompressedBytes = 512 * KiB;
/** The bytes that use up a tick's inline allowance. Compressing hostile input is by far the slowest. */
const bytesPerTick = { decompress: 2048 * KiB, compress: 256 * KiB };
const parsedBytesPerMicro = 400;
/** Setting up a decompressor costs about as much as decompressing this many bytes. */
const setupBytes = 8 * KiB;

/** For simulations, which have no threads. */
const sameThread: InspectionWorker = {
  inspect: (job) => Promise.resolve(inspectBatch(job)),
  compress: (job) => Promise.resolve(compressRecords(job)),
  cancelAll() {},
};

export class BatchInspector {
  readonly #worker: InspectionWorker;
  readonly #scheduler: Scheduler;
  readonly #workerQueue: FairSemaphore;

  constructor(clock: Clock, worker = sameThread) {
    this.#scheduler = schedulerOf(clock);
    this.#worker = worker;
    this.#workerQueue = new FairSemaphore(clock, { each: 1, total: 2 });
  }

  /** Also spreads uncompressed batches over ticks, because a caller that reads from the cache never yields. */
  async inspect(job: InspectionJob, principal: string): Promise<Inspection> {
    const lane = this.#scheduler.current;
    if (lane.mustYield(job.header.byteLength / parsedBytesPerMicro)) await lane.yield();
    return this.tryInline(job) ?? this.inspectInWorker(job, principal);
  }

  /** Returns the uncompressed records of a stored batch. Throws if they cannot be read. */
  async readRecords(bytes: Buffer, header: BatchHeader, principal: string): Promise<Buffer> {
    const result = await this.inspect({ bytes, header, keepsRecords: true }, principal);
    if (result.kind !== 'error') return result.records;
    const message = `cannot open the batch at offset ${header.baseOffset}: ${result.reason}`;
    throw new HighwaterError(result.code, message);
  }

  /** Returns undefined if the batch needs `inspectInWorker`. */
  tryInline(job: InspectionJob): Inspection | undefined {
    const { compression, byteLength } = job.header;
    if (compression === 0) return inspectBatch(job);
    if (
      this.#scheduler.inlineAllowance <= 0 ||
      byteLength > maxInlineCompressedBytes ||
      !isCompressionLoaded(compression)
    )
      return undefined;
    const result = inspectBatch(job, maxInlineUncompressedBytes);
    const outputBytes =
      result.kind === 'valid' ? result.uncompressedBytes : maxInlineUncompressedBytes;
    this.#scheduler.spendInline((setupBytes + byteLength + outputBytes) / bytesPerTick.decompress);
    return result.kind === 'error' && result.code === 'RECORD_TOO_LARGE' ? undefined : result;
  }

  /** Never rejects. The caller accounts for the memory of the waiting batch. */
  async inspectInWorker(job: InspectionJob, principal: string): Promise<Inspection> {
    if (!isCompressionLoaded(job.header.compression))
      return (await loadCodecOf(job.header)) ?? this.inspect(job, principal);
    try {
      return await this.#workerQueue.run(principal, () => this.#worker.inspect(job));
    } catch (caught) {
      const reason = `the decompression thread failed: ${HighwaterError.from(caught).message}`;
      return { kind: 'error', code: 'OVERLOADED', reason };
    }
  }

  /** Returns undefined if this tick's allowance does not cover the job, or if there is no such codec. */
  tryCompressInline(job: CompressionJob): Buffer | undefined {
    const fraction = Math.max(KiB, job.bytes.length) / bytesPerTick.compress;
    if (fraction > this.#scheduler.inlineAllowance) return undefined;
    this.#scheduler.spendInline(fraction);
    return compressRecords(job);
  }

  /** Rejects if the worker fails. */
  compressInWorker(job: CompressionJob, principal: string): Promise<Buffer | undefined> {
    return this.#workerQueue.run(principal, () => this.#worker.compress(job));
  }
}
