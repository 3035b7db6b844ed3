/**
 * Whose turn it is on a follower's stream. A follower that comes back may be behind in thousands of
 * partitions, and what is read for it stays in memory until it is sent: so only some slots read the disk at a
 * time. Those that are fed from memory do not wait for them.
 *
 * Invariants: (1) a slot waits in one line, once; (2) what was read has its turn before the slot that reads
 * in its place, so nothing more is read while nothing leaves.
 */
import { Queue } from '../../proto/model/queue.ts';
import type { FeedSlot } from './feed-slot.ts';

const readsMax = 16;

export class FeedTurns {
  /** Slots with batches or a watermark to send, in the order in which they became so. */
  readonly #due = new Queue<FeedSlot>();
  readonly #forDisk = new Queue<FeedSlot>();
  #reads = 0;

  add(slot: FeedSlot): void {
    if (!slot.isDue) this.#due.push(slot);
    slot.isDue = true;
  }

  /** The next started slot that can go on. */
  next(): FeedSlot | undefined {
    const mayRead = this.#reads < readsMax;
    for (;;) {
      const slot = this.#due.shift() ?? (mayRead ? this.#forDisk.shift() : undefined);
      if (slot === undefined) return undefined;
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
    this.add(slot);
    const waiting = this.#forDisk.shift();
    if (waiting !== undefined) this.#due.push(waiting);
  }
}
