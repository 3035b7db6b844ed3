/**
 * Maps each key to its latest offset, for one compaction pass.
 *
 * This is an open-addressing table of fixed size with linear probing. One word of a key's hash picks
 * the first slot to try, and the other three identify the key. The fourth word of a slot is the offset,
 * relative to the first one that was added, or 0 if the slot is free.
 */
import { type ByteRange, sipHash } from './sip-hash.ts';

const slotWords = 4;
const slotBytes = 4 * slotWords;
const minSlots = 64;
const maxLoad = 0.8;
const maxRelativeOffset = 2 ** 31 - 1;

export interface OffsetMapSize {
  readonly maxBytes: number;
  /** An upper bound on the number of keys. A small one saves memory. */
  readonly maxKeys: number;
}

export class OffsetMap {
  readonly #slots: Int32Array;
  readonly #capacity: number;
  readonly #secret: Int32Array;
  /** The hash of the key that was last looked up. */
  readonly #hash = new Int32Array(4);
  #baseOffset = 0;
  #size = 0;

  /** `secret` is four random words. Whoever knows it can make one key supersede another. */
  constructor({ maxBytes, maxKeys }: OffsetMapSize, secret: Int32Array) {
    const slots = Math.max(minSlots, Math.min(2 * maxKeys, Math.floor(maxBytes / slotBytes)));
    this.#slots = new Int32Array(slots * slotWords);
    this.#capacity = Math.floor(slots * maxLoad);
    this.#secret = secret;
  }

  get size(): number {
    return this.#size;
  }

  /** Adds a record. Offsets must ascend. Returns false, and changes nothing, if it does not fit. */
  put(key: ByteRange, offset: number): boolean {
    if (this.#size === 0) this.#baseOffset = offset - 1;
    if (offset - this.#baseOffset > maxRelativeOffset) return false;
    const slots = this.#slots;
    const at = this.#find(key);
    if (slots[at + 3] === 0) {
      if (this.#size === this.#capacity) return false;
      this.#size++;
      for (let word = 0; word < 3; word++) slots[at + word] = this.#hash[word] ?? 0;
    }
    slots[at + 3] = offset - this.#baseOffset;
    return true;
  }

  get(key: ByteRange): number | undefined {
    const relative = this.#slots[this.#find(key) + 3] ?? 0;
    return relative === 0 ? undefined : this.#baseOffset + relative;
  }

  /** The position of the key's slot, or of the free one where it would go. */
  #find(key: ByteRange): number {
    const slots = this.#slots;
    const hash = this.#hash;
    sipHash(this.#secret, key, hash);
    let at = (((hash[3] ?? 0) >>> 1) % (slots.length / slotWords)) * slotWords;
    while (slots[at + 3] !== 0) {
      if (slots[at] === hash[0] && slots[at + 1] === hash[1] && slots[at + 2] === hash[2]) break;
      at = at + slotWords < slots.length ? at + slotWords : 0;
    }
    return at;
  }
}
