/**
 * Whose turn it is on a follower's stream. A follower that comes back may be behind in thousands of
 * partitions, and what is read for it stays in memory until it is sent: so only some slots read the disk at a
 * time. Those that are fed from memory do not wait for them: frames leave in order, so little of what was
 * read is given to the link ahead. With all that the credit allows, a move over a thin link would keep the
 * acks of every other partition waiting for seconds, and put their follower out of sync.
 *
 * Invariants: (1) a slot waits in one line, once; (2) a read counts until it has had its turn, so nothing more
 * is read while nothing leaves.
 */
import { limits } from '../../proto/model/limits.ts';
import { Queue } from '../../proto/model/queue.ts';
import type { FeedSlot } from './feed-slot.ts';

const readsMax = 16;
/** One frame that the machine is taking, and the next. */
const unsentBytesMax = 2 * limits.maxCoalescedBytes;

export class FeedTurns {
  /** Slots with batches or a watermark to send, in the order in which they became so. */
  readonly #due = new Queue<FeedSlot>();
  readonly #forDisk = new Queue<FeedSlot>();
  readonly #forLink = new Queue<FeedSlot>();
  #reads = 0;
  /** Their read has ended, and they have not had their turn since. */
  readonly #haveRead = new Set<FeedSlot>();
  /** Read from the disk, and in frames that have not left. */
  #unsentBytes = 0;

  add(slot: FeedSlot): void {
    if (!slot.isDue) this.#due.push(slot);
    slot.isDue = true;
  }

  /** The next started slot that can go on. */
  next(): FeedSlot | undefined {
    for (;;) {
      const mayRead = this.#reads + this.#haveRead.size < readsMax;
      const slot = (mayRead ? this.#forDisk.shift() : undefined) ?? this.#due.shift();
      if (slot === undefined) return undefined;
      if (slot.hasFetched && this.#unsentBytes >= unsentBytesMax) {
        this.#forLink.push(slot);
        continue;
      }
      this.#haveRead.delete(slot);
      slot.isDue = !mayRead && slot.needsDisk;
      if (slot.isDue) this.#forDisk.push(slot);
      else if (slot.isStarted) return slot;
    }
  }

  readBegan(): void {
    this.#reads++;
  }

  /** Well or badly. */
  readEnded(slot: FeedSlot): void {
    this.#reads--;
    this.#haveRead.add(slot);
    this.add(slot);
  }

  /** What a read brought is in a frame. */
  readFramed(bytes: number): void {
    this.#unsentBytes += bytes;
  }

  /** A frame with so much of that has left. True if a slot has waited for it. */
  readLeft(bytes: number): boolean {
    this.#unsentBytes -= bytes;
    if (bytes === 0 || this.#forLink.length === 0) return false;
    for (let slot = this.#forLink.shift(); slot !== undefined; slot = this.#forLink.shift())
      this.#due.push(slot);
    return true;
  }
}
