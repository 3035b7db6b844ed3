/**
 * What one log remembers of one producer in one of its epochs: its last batches, by which a retry is told
 * from the next one (rule B6.2). Changed in place, and of plain numbers: with many partitions whatever was
 * made for a batch would live until the next one, long enough to be copied twice and to grow old.
 */
import { limits } from '../../../proto/model/limits.ts';

/** A batch that the log holds. */
export interface RememberedBatch {
  readonly firstSequence: number;
  readonly lastSequence: number;
  readonly baseOffset: number;
  readonly lastOffset: number;
}

const width = 4;
const kept = limits.producerBatchesRemembered;
const noBatches: readonly number[] = Array.from({ length: kept * width }, () => 0);

export class KnownProducer {
  readonly producerId: number;
  readonly epoch: number;
  /** The time in the log behind its last batch; when that was taken, if the records are older. */
  lastTimestamp = -1;
  /** Batches so far. */
  #count = 0;
  /** A ring of the last ones, each as its four numbers. */
  readonly #numbers = noBatches.slice();

  constructor(producerId: number, epoch: number) {
    this.producerId = producerId;
    this.epoch = epoch;
  }

  /** Takes the place of the oldest, once there are as many as are remembered. */
  remember(batch: RememberedBatch): void {
    const at = (this.#count++ % kept) * width;
    this.#numbers[at] = batch.firstSequence;
    this.#numbers[at + 1] = batch.lastSequence;
    this.#numbers[at + 2] = batch.baseOffset;
    this.#numbers[at + 3] = batch.lastOffset;
  }

  /** Oldest first. */
  batches(): RememberedBatch[] {
    const batches: RememberedBatch[] = [];
    for (let number = Math.max(0, this.#count - kept); number < this.#count; number++) {
      const at = (number % kept) * width;
      batches.push({
        firstSequence: this.#numbers[at] ?? 0,
        lastSequence: this.#numbers[at + 1] ?? 0,
        baseOffset: this.#numbers[at + 2] ?? 0,
        lastOffset: this.#numbers[at + 3] ?? 0,
      });
    }
    return batches;
  }
}
