/**
 * For a place where views of messages mostly pass quickly, and a few may stay, each with its whole message. To copy
 * all would cost the many, so those that stay are looked at from time to time, which is measured in memory that came.
 *
 * Invariant: who copies when told to keeps no more than twice the bytes of its views, one and a half times
 * `spareBytes` and one message.
 */
import { lengthOf } from './length-of.ts';
import { memoryOf } from './own-copy.ts';

export class ViewWatch {
  readonly #spareBytes: number;
  readonly #seen = new WeakSet<ArrayBufferLike>();
  /** Since the last look. */
  #newBytes = 0;

  constructor(spareBytes: number) {
    this.#spareBytes = spareBytes;
  }

  /** One more view has come; true if it is time for a look. */
  isDueWith({ buffer }: Uint8Array): boolean {
    if (this.#seen.has(buffer)) return false;
    this.#seen.add(buffer);
    this.#newBytes += buffer.byteLength;
    if (this.#newBytes < this.#spareBytes / 2) return false;
    this.#newBytes = 0;
    return true;
  }

  /** True if those that have stayed are to be copied. */
  keepTooMuch(views: readonly Uint8Array[]): boolean {
    return memoryOf(views) > this.#spareBytes + 2 * lengthOf(views);
  }
}
