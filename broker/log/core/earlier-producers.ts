/**
 * The producers of a log that have not written since they were packed. They are found in their bytes, and only
 * ever leave: by writing again, or by being forgotten.
 */
import { memoryBeside, ownCopy } from '../../../proto/model/own-copy.ts';
import {
  entryAt,
  entryEnd,
  lastTimestampAt,
  type PackedProducers,
  type ProducerEntry,
  producerIdAt,
} from './packed-producers.ts';

/** Owned by one producer state. */
export class EarlierProducers {
  readonly #bytes: Buffer;
  #count: number;
  /** All before this position are gone, and so are those at the positions in the set. */
  #first = 0;
  readonly #gone = new Set<number>();
  /** Positions plus one by the hash of their ids, at most half full. A `Map` takes several times as long to fill. */
  #slots: Uint32Array | undefined;

  constructor({ count, bytes }: PackedProducers) {
    // A few producers lie in Node's pool, and each of thousands of logs would keep a whole piece of it.
    this.#bytes = memoryBeside([bytes]) > bytes.length ? ownCopy(bytes) : bytes;
    this.#count = count;
  }

  get count(): number {
    return this.#count;
  }

  find(producerId: number): ProducerEntry | undefined {
    const at = this.#positionOf(producerId);
    return at === undefined ? undefined : entryAt(this.#bytes, at);
  }

  forget(producerId: number): void {
    const at = this.#positionOf(producerId);
    if (at === undefined) return;
    this.#gone.add(at);
    this.#count--;
  }

  /** Only while there is one. */
  forgetOldest(): void {
    while (this.#gone.delete(this.#first)) this.#first = entryEnd(this.#bytes, this.#first);
    this.#first = entryEnd(this.#bytes, this.#first);
    this.#count--;
  }

  /** Those that are left and whose last timestamp is at least `sinceMs`, and behind them the later ones. */
  packWith(later: PackedProducers, sinceMs: number): PackedProducers {
    if (this.#count === 0) return later;
    const bytes = this.#bytes;
    const runs: Buffer[] = [];
    let count = later.count;
    let from = this.#first;
    for (let at = from; at < bytes.length; at = entryEnd(bytes, at)) {
      if (this.#gone.has(at) || lastTimestampAt(bytes, at) < sinceMs) {
        if (from < at) runs.push(bytes.subarray(from, at));
        from = entryEnd(bytes, at);
      } else count++;
    }
    return { count, bytes: Buffer.concat([...runs, bytes.subarray(from), later.bytes]) };
  }

  #positionOf(producerId: number): number | undefined {
    if (this.#count === 0) return undefined;
    this.#slots ??= this.#index();
    const at = (this.#slots[this.#slotOf(this.#slots, producerId)] ?? 0) - 1;
    return at < this.#first || this.#gone.has(at) ? undefined : at;
  }

  #index(): Uint32Array {
    const bytes = this.#bytes;
    const slots = new Uint32Array(2 ** Math.ceil(Math.log2(2 * this.#count)));
    for (let at = this.#first; at < bytes.length; at = entryEnd(bytes, at))
      slots[this.#slotOf(slots, producerIdAt(bytes, at))] = at + 1;
    return slots;
  }

  /** The slot that has the producer, or else the free one that would. */
  #slotOf(slots: Uint32Array, producerId: number): number {
    const mask = slots.length - 1;
    const hash = Math.imul(producerId ^ (producerId / 2 ** 32), 0x9e3779b1) >>> Math.clz32(mask);
    for (let slot = hash; ; slot = (slot + 1) & mask) {
      const at = (slots[slot] ?? 0) - 1;
      if (at < 0 || producerIdAt(this.#bytes, at) === producerId) return slot;
    }
  }
}
