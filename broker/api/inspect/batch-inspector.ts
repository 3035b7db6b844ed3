/**
 * Opens untrusted batches without stalling the event loop, for produce validation, plain fetches and
 * timestamp lookups.
 *
 * An uncompressed batch costs time in proportion to its size, so it is opened at once. A compressed
 * one can expand a thousandfold. It is opened at once only within a small allowance per batch and per
 * tick, where that is cheaper than a round trip to another thread. The rest go to a worker.
 */

import { HighwaterError } from '../../../proto/model/errors.ts';
import { isCompressionLoaded } from '../../../proto/records/compression/codecs.ts';
import type { Clock } from '../../../proto/runtime/clock.ts';
import { Semaphore } from '../../../proto/runtime/concurrency.ts';
import { oncePerTick } from '../../../proto/runtime/time-slicing.ts';
import { type Inspection, type InspectionJob, inspectBatch, loadCodecOf } from './inspection.ts';

/** Runs one job at a time away from the event loop. */
export interface InspectionWorker {
  run(job: InspectionJob): Promise<Inspection>;
}

const KiB = 1024;
const maxInlineCompressedBytes = 128 * KiB;
const maxInlineUncompressedBytes = 512 * KiB;
const inlineBytesPerTick = 2048 * KiB;
/** Setting up a decompressor costs about as much as decompressing this many bytes. */
const setupBytes = 8 * KiB;

/** For simulations, which have no threads. */
const sameThread: InspectionWorker = { run: (job) => Promise.resolve(inspectBatch(job)) };

export class BatchInspector {
  readonly #worker: InspectionWorker;
  /** Callers await one batch before they submit the next, so this queue serves them in rotation. */
  readonly #workerQueue = new Semaphore(1);
  readonly #renewAllowance: () => void;
  #allowance = inlineBytesPerTick;

  constructor(clock: Clock, worker = sameThread) {
    this.#worker = worker;
    this.#renewAllowance = oncePerTick(clock, () => {
      this.#allowance = inlineBytesPerTick;
    });
  }

  async inspect(job: InspectionJob): Promise<Inspection> {
    return this.tryInline(job) ?? this.inspectInWorker(job);
  }

  /** Returns undefined if the batch needs `inspectInWorker`. */
  tryInline(job: InspectionJob): Inspection | undefined {
    const { compression, byteLength } = job.header;
    if (compression === 0) return inspectBatch(job);
    if (
      this.#allowance <= 0 ||
      byteLength > maxInlineCompressedBytes ||
      !isCompressionLoaded(compression)
    )
      return undefined;
    const result = inspectBatch(job, maxInlineUncompressedBytes);
    const outputBytes =
      result.kind === 'valid' ? result.uncompressedBytes : maxInlineUncompressedBytes;
    this.#allowance -= setupBytes + byteLength + outputBytes;
    this.#renewAllowance();
    return result.kind === 'error' && result.code === 'RECORD_TOO_LARGE' ? undefined : result;
  }

  /** Never rejects. The caller accounts for the memory of the waiting batch. */
  async inspectInWorker(job: InspectionJob): Promise<Inspection> {
    if (!isCompressionLoaded(job.header.compression))
      return (await loadCodecOf(job.header)) ?? this.inspect(job);
    try {
      return await this.#workerQueue.run(() => this.#worker.run(job));
    } catch (caught) {
      const reason = `the decompression thread failed: ${HighwaterError.from(caught).message}`;
      return { kind: 'error', code: 'OVERLOADED', reason };
    }
  }
}
