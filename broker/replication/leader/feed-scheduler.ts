/**
 * Chooses which partition on a follower's stream sends next.
 *
 * A returning follower may be behind in thousands of partitions, and data read for it stays in
 * memory until it is sent. Only a few slots therefore read from disk at a time, and slots served
 * from memory do not wait for them.
 *
 * Frames leave in order, so little catch-up data is handed to the link in advance. Otherwise a
 * reassignment over a slow link would delay the other partitions by seconds and push the follower
 * out of their ISRs.
 *
 * Invariants:
 * - A slot is in at most one queue, once.
 * - A disk read counts against the limit until its slot is served, so a stalled link stops reading.
 */
import { limits } from '../../../proto/model/limits/limits.ts';
import { Queue } from '../../../proto/model/primitives/queue.ts';
import type { FeedSlot } from './feed-slot.ts';

const maxConcurrentReads = 16;
/** The frame that the socket is sending, plus the next one. */
const maxUnsentBytes = 2 * limits.maxCoalescedBytes;

export class FeedScheduler {
  /** Slots with batches or a high watermark to send, in arrival order. */
  readonly #ready = new Queue<FeedSlot>();
  readonly #awaitingDisk = new Queue<FeedSlot>();
  readonly #awaitingLink = new Queue<FeedSlot>();
  #reads = 0;
  /** Slots whose disk read has finished and that have not been served since. */
  readonly #fetched = new Set<FeedSlot>();
  /** Bytes read from disk that are in frames the link has not sent yet. */
  #unsentBytes = 0;

  /** Whether `next` has no slot to consider. */
  get isEmpty(): boolean {
    return this.#ready.length + this.#awaitingDisk.length === 0;
  }

  add(slot: FeedSlot): void {
    if (slot.markQueued()) this.#ready.push(slot);
  }

  /** Returns the next started slot that can make progress. */
  next(): FeedSlot | undefined {
    for (;;) {
      const mayRead = this.#reads + this.#fetched.size < maxConcurrentReads;
      const slot = (mayRead ? this.#awaitingDisk.shift() : undefined) ?? this.#ready.shift();
      if (slot === undefined) return undefined;
      if (slot.hasFetched && this.#unsentBytes >= maxUnsentBytes) {
        this.#awaitingLink.push(slot);
        continue;
      }
      this.#fetched.delete(slot);
      if (!mayRead && slot.needsDisk) {
        this.#awaitingDisk.push(slot);
        continue;
      }
      slot.markDequeued();
      if (slot.isStarted) return slot;
    }
  }

  onReadStarted(): void {
    this.#reads++;
  }

  /** Call this whether the read succeeded or failed. */
  onReadFinished(slot: FeedSlot): void {
    this.#reads--;
    this.#fetched.add(slot);
    this.add(slot);
  }

  /** Records that bytes read from disk were added to a frame. */
  onFramed(bytes: number): void {
    this.#unsentBytes += bytes;
  }

  /** Records that such bytes were sent. Returns true if that unblocked a slot. */
  onSent(bytes: number): boolean {
    this.#unsentBytes -= bytes;
    if (bytes === 0 || this.#awaitingLink.length === 0) return false;
    for (
      let slot = this.#awaitingLink.shift();
      slot !== undefined;
      slot = this.#awaitingLink.shift()
    )
      this.#ready.push(slot);
    return true;
  }
}
