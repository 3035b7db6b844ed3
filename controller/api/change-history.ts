/**
 * A byte-limited buffer of the most recent committed changes, used to resume metadata streams. A
 * subscriber whose position has been evicted needs a snapshot instead.
 */

import { limits } from '../../proto/model/limits/limits.ts';
import type { Revision } from '../../proto/model/offset.ts';
import { binarySearch } from '../../proto/model/primitives/binary-search.ts';
import { Queue } from '../../proto/model/primitives/queue.ts';

interface EncodedChange {
  readonly revision: Revision;
  /** The output of `encodeRecords`. */
  readonly bytes: Uint8Array;
}

/** The estimated memory overhead of one buffered change. */
const overheadBytes = 320;

export class ChangeHistory {
  readonly #maxBytes: number;
  readonly #changes = new Queue<EncodedChange>();
  #bytes = 0;
  /** Everything after this revision is kept. */
  #floor: Revision;

  constructor(floor: Revision, maxBytes: number = limits.maxMetadataHistoryBytes) {
    this.#floor = floor;
    this.#maxBytes = maxBytes;
  }

  /** Appends the latest change and evicts the oldest ones if over the limit. */
  add(change: EncodedChange): void {
    this.#changes.push(change);
    this.#bytes += change.bytes.length + overheadBytes;
    while (this.#bytes > this.#maxBytes) {
      const oldest = this.#changes.shift();
      if (oldest === undefined) break;
      this.#bytes -= oldest.bytes.length + overheadBytes;
      this.#floor = oldest.revision;
    }
  }

  /** Returns the changes after `revision` in order, or undefined if some were evicted. */
  since(revision: Revision): readonly EncodedChange[] | undefined {
    if (revision < this.#floor) return undefined;
    const changes = this.#changes;
    const first = binarySearch(changes.length, (at) => (changes.at(at)?.revision ?? 0) <= revision);
    return changes.slice(first);
  }
}
