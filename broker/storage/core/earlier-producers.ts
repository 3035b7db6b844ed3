/**
 * The producers of a log that have not written since they were packed. They are found in their bytes, and only
 * ever leave: by writing again, or by being forgotten.
 */
import { copyUnpooled, retainedOverhead } from '../../../proto/model/buffer-retention.ts';
import {
  entryAt,
  entryEnd,
  lastTimestampAt,
  type PackedProducers,
  type ProducerEntry,
  producerIdAt,
} from './packed-producers.ts';

/**
 * Ids in rising order, and where each lies in the bytes. No table by hashes: senders choose their ids, and with
 * those of one hash it takes minutes to fill.
 */
interface SortedIds {
  readonly ids: Float64Array;
  readonly positions: Uint32Array;
}

/** Owned by one producer state. */
export class PackedProducerTable {
  readonly #bytes: Buffer;
  #count: number;
  /** All before this position are gone, and so are those at the positions in the set. */
  #first = 0;
  readonly #gone = new Set<number>();
  /** Made at the first search, so before any is in the set. */
  #sorted: SortedIds | undefined;

  constructor({ count, bytes }: PackedProducers) {
    // A few producers lie in Node's pool, and each of thousands of logs would keep a whole chunk of it.
    this.#bytes = retainedOverhead([bytes]) > bytes.length ? copyUnpooled(bytes) : bytes;
    this.#count = count;
  }

  get count(): number {
    return this.#count;
  }

  find(producerId: number): ProducerEntry | undefined {
    const at = this.#positionOf(producerId);
    return at === undefined ? undefined : entryAt(this.#bytes, at);
  }

  remove(producerId: number): void {
    const at = this.#positionOf(producerId);
    if (at === undefined) return;
    this.#gone.add(at);
    this.#count--;
  }

  /** Only while there is one. */
  removeOldest(): void {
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
    this.#sorted ??= this.#sort();
    const { ids, positions } = this.#sorted;
    const rank = rankOf(ids, producerId);
    const at = ids[rank] === producerId ? positions[rank] : undefined;
    return at === undefined || at < this.#first || this.#gone.has(at) ? undefined : at;
  }

  #sort(): SortedIds {
    const bytes = this.#bytes;
    const ids = new Float64Array(this.#count);
    for (let at = this.#first, next = 0; at < bytes.length; at = entryEnd(bytes, at))
      ids[next++] = producerIdAt(bytes, at);
    ids.sort();
    const positions = new Uint32Array(ids.length);
    for (let at = this.#first; at < bytes.length; at = entryEnd(bytes, at))
      positions[rankOf(ids, producerIdAt(bytes, at))] = at;
    return { ids, positions };
  }
}

/** How many of the rising ids are below this one. */
function rankOf(ids: Float64Array, producerId: number): number {
  let low = 0;
  let high = ids.length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if ((ids[middle] ?? 0) < producerId) low = middle + 1;
    else high = middle;
  }
  return low;
}
