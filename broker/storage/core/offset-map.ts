/**
 * Maps each key's 128-bit hash to its highest offset, for one compaction pass.
 *
 * This is an open-addressing table with linear probing and a load factor of at most 3/4. A slot
 * holds four hash words and an offset, which is -1 if the slot is free. The table uses at most
 * `maxBytes`, plus half of that again while it grows.
 */

export const keyHashBytes = 16;

const slotBytes = keyHashBytes + 8;
const minSlots = 64;

export class OffsetMap {
  readonly #maxSlots: number;
  #hashes: Uint32Array;
  #offsets: Float64Array;
  #size = 0;

  /** The slot count is rounded down to a power of two. */
  constructor(maxBytes: number) {
    const slots = Math.max(minSlots, Math.floor(maxBytes / slotBytes));
    this.#maxSlots = 2 ** Math.floor(Math.log2(slots));
    const initialSlots = Math.min(this.#maxSlots, 1024);
    this.#hashes = new Uint32Array(initialSlots * 4);
    this.#offsets = new Float64Array(initialSlots).fill(-1);
  }

  get size(): number {
    return this.#size;
  }

  /** Returns false, without changing anything, if the key is new and the map is full. */
  put(hash: Buffer, offset: number): boolean {
    let slot = this.#find(hash);
    const before = this.#offsets[slot] ?? -1;
    if (before >= 0) {
      if (offset > before) this.#offsets[slot] = offset;
      return true;
    }
    if ((this.#size + 1) * 4 > this.#offsets.length * 3) {
      if (this.#offsets.length >= this.#maxSlots) return false;
      this.#grow();
      slot = this.#find(hash);
    }
    this.#size++;
    this.#offsets[slot] = offset;
    for (let word = 0; word < 4; word++) {
      this.#hashes[slot * 4 + word] = hash.readUInt32LE(word * 4);
    }
    return true;
  }

  get(hash: Buffer): number | undefined {
    const offset = this.#offsets[this.#find(hash)] ?? -1;
    return offset < 0 ? undefined : offset;
  }

  /** The slot of the key, or the free one where it would go. */
  #find(hash: Buffer): number {
    const [a, b] = [hash.readUInt32LE(0), hash.readUInt32LE(4)];
    const [c, d] = [hash.readUInt32LE(8), hash.readUInt32LE(12)];
    const mask = this.#offsets.length - 1;
    const hashes = this.#hashes;
    for (let slot = a & mask; ; slot = (slot + 1) & mask) {
      if ((this.#offsets[slot] ?? -1) < 0) return slot;
      const at = slot * 4;
      const isSame =
        hashes[at] === a && hashes[at + 1] === b && hashes[at + 2] === c && hashes[at + 3] === d;
      if (isSame) return slot;
    }
  }

  #grow(): void {
    const { length } = this.#offsets;
    const [hashes, offsets] = [this.#hashes, this.#offsets];
    this.#hashes = new Uint32Array(length * 8);
    this.#offsets = new Float64Array(length * 2).fill(-1);
    const mask = length * 2 - 1;
    for (let from = 0; from < length; from++) {
      const offset = offsets[from] ?? -1;
      if (offset < 0) continue;
      let slot = (hashes[from * 4] ?? 0) & mask;
      while ((this.#offsets[slot] ?? -1) >= 0) slot = (slot + 1) & mask;
      this.#offsets[slot] = offset;
      this.#hashes.set(hashes.subarray(from * 4, from * 4 + 4), slot * 4);
    }
  }
}
