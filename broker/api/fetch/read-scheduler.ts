/**
 * Schedules the partition readers of one fetch, unary or streaming. It tracks what each reader is
 * waiting for, wakes it, and charges its disk reads to the node's budget. The owner decides only
 * how results are packed into responses. A reader is in one of four states:
 *
 * - ready: queued for a step, round-robin.
 * - parked: at the end of its partition, or waiting for remote storage. It delays no other reader.
 * - in flight: waiting for a disk read or a leadership proof.
 * - resumed: holding the result of one. These go first, because others may need their memory.
 */

import { limits } from '../../../proto/model/limits/limits.ts';
import type { BudgetAccount, MemoryBudget } from '../../../proto/runtime/memory-budget.ts';
import type { PartitionReader, ReadStep, StepLimits } from './partition-reader.ts';

/**
 * Per fetch, enough to keep a disk busy. Reads are limited in number as well as in bytes, because a
 * read returns at least one whole batch, whose size is not known in advance.
 */
export const maxDiskReads = 8;
const maxDiskBytes = 4 * limits.targetRpcMessageBytes;

interface Reservation {
  /** The estimate, which counts towards `maxDiskBytes`. */
  readonly reservedBytes: number;
  /** The charge to the node's budget: first the estimate, then the actual size. */
  chargedBytes: number;
}

/**
 * The overflow policy for unsent reads. While the node's budget is full, a fetch may read only if
 * it holds nothing. Each fetch thus still advances, and none waits for a consumer that has stalled.
 */
export function mayRead(budget: MemoryBudget, account: BudgetAccount): boolean {
  return account.used === 0 || !budget.isFull;
}

export class ReadScheduler {
  readonly #budget: MemoryBudget;
  readonly #account: BudgetAccount;
  readonly #onRunnable: () => void;
  readonly #readers = new Set<PartitionReader>();
  readonly #ready = new Set<PartitionReader>();
  readonly #resumed = new Set<PartitionReader>();
  /** Readers that are parked or await a proof, each with the function that cancels its wait. */
  readonly #waits = new Map<PartitionReader, () => void>();
  readonly #reservations = new Map<PartitionReader, Reservation>();
  #reservedBytes = 0;

  /** `onRunnable` is called when a wait ends. It must not step a reader synchronously. */
  constructor(budget: MemoryBudget, account: BudgetAccount, onRunnable: () => void) {
    this.#budget = budget;
    this.#account = account;
    this.#onRunnable = onRunnable;
  }

  get hasMemory(): boolean {
    return mayRead(this.#budget, this.#account);
  }

  isReady(reader: PartitionReader): boolean {
    return this.#ready.has(reader);
  }

  add(reader: PartitionReader): void {
    this.#readers.add(reader);
    this.#ready.add(reader);
  }

  remove(reader: PartitionReader): void {
    this.#readers.delete(reader);
    // A disk read cannot be cancelled, so its memory stays reserved until it completes.
    const isReading = this.#reservations.has(reader) && !this.#resumed.has(reader);
    if (!isReading) this.dequeue(reader);
  }

  close(): void {
    for (const reader of this.#readers) this.remove(reader);
  }

  /**
   * Yields the resumed readers, then ready ones for as long as another disk read would be allowed.
   */
  *runnable(): Generator<PartitionReader> {
    yield* this.#resumed;
    for (const reader of this.#ready) {
      if (this.#reservedBytes >= maxDiskBytes || !this.hasMemory) return;
      yield reader;
    }
  }

  /** Steps a reader that is not in flight, and moves it to its next state. */
  step(reader: PartitionReader, stepLimits: StepLimits): ReadStep {
    this.dequeue(reader);
    const step = reader.step(stepLimits);
    switch (step.kind) {
      case 'batches':
        if (!reader.isDone) this.#ready.add(reader);
        break;
      case 'wait':
        this.#park(reader);
        break;
      case 'downloading':
        this.#parkUntil(reader, step.done);
        break;
      case 'proving':
        this.#waits.set(reader, step.cancel);
        void step.done.then(() => this.#resume(reader, 0));
        break;
      case 'reading':
        this.#reserve(reader, step.requestedBytes);
        void step.done.then((bytes) => this.#resume(reader, bytes));
        break;
      case 'too-large':
        this.#reserve(reader, step.bytes);
        this.#resumed.add(reader);
        break;
      case 'failed':
    }
    return step;
  }

  /** Takes a reader out of every queue, and releases its reservation. */
  dequeue(reader: PartitionReader): void {
    this.#ready.delete(reader);
    this.#resumed.delete(reader);
    this.#waits.get(reader)?.();
    this.#waits.delete(reader);
    const reservation = this.#reservations.get(reader);
    if (reservation === undefined) return;
    this.#reservations.delete(reader);
    this.#reservedBytes -= reservation.reservedBytes;
    this.#account.release(reservation.chargedBytes);
  }

  #park(reader: PartitionReader): void {
    this.#waits.set(
      reader,
      reader.replica.reader.onceChanged(() => this.#unpark(reader)),
    );
  }

  #parkUntil(reader: PartitionReader, done: Promise<void>): void {
    this.#waits.set(
      reader,
      onceResolved(done, () => this.#unpark(reader)),
    );
  }

  #unpark(reader: PartitionReader): void {
    // The reader may have been removed by an earlier listener of the same change.
    if (!this.#waits.delete(reader)) return;
    this.#ready.add(reader);
    this.#onRunnable();
  }

  #reserve(reader: PartitionReader, requestedBytes: number): void {
    const bytes = Math.max(requestedBytes, maxDiskBytes / maxDiskReads);
    this.#reservations.set(reader, { reservedBytes: bytes, chargedBytes: bytes });
    this.#reservedBytes += bytes;
    this.#account.charge(bytes);
  }

  #resume(reader: PartitionReader, actualBytes: number): void {
    this.#waits.delete(reader);
    const reservation = this.#reservations.get(reader);
    if (reservation !== undefined) {
      this.#account.charge(actualBytes - reservation.chargedBytes);
      reservation.chargedBytes = actualBytes;
    }
    if (this.#readers.has(reader)) this.#resumed.add(reader);
    else this.dequeue(reader);
    this.#onRunnable();
  }
}

/** Returns a function that drops the listener, so that a slow download retains no finished fetch. */
function onceResolved(done: Promise<void>, listener: () => void): () => void {
  let pending: (() => void) | undefined = listener;
  void done.then(() => pending?.());
  return () => {
    pending = undefined;
  };
}
