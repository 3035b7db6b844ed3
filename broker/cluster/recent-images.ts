/**
 * A byte-limited buffer of recent images, used to resume client metadata streams with a delta. A
 * watcher whose image has been evicted needs a snapshot instead.
 *
 * Images share their unchanged parts, so each is charged only for the size of its change.
 */

import type { MetadataImage } from '../../proto/metadata/image.ts';
import { limits } from '../../proto/model/limits/limits.ts';
import type { Revision } from '../../proto/model/offset.ts';
import { binarySearch } from '../../proto/model/primitives/binary-search.ts';
import { Queue } from '../../proto/model/primitives/queue.ts';

interface Entry {
  readonly image: MetadataImage;
  readonly bytes: number;
}

/** The map nodes that each change copies. They take about 16 KB with 10,000 topics. */
const overheadBytes = 24 * 1024;
/** Decoded records take 3.5 to 5 times their encoded size. */
const decodedFactor = 4;

export class RecentImages {
  readonly #maxBytes: number;
  readonly #entries = new Queue<Entry>();
  #bytes = 0;

  constructor(maxBytes: number = limits.maxMetadataHistoryBytes) {
    this.#maxBytes = maxBytes;
  }

  /** Adds an image. `changeBytes` is the encoded size of the change that produced it. */
  add(image: MetadataImage, changeBytes: number): void {
    const bytes = decodedFactor * changeBytes + overheadBytes;
    this.#entries.push({ image, bytes });
    this.#bytes += bytes;
    // Always keep the latest image, which is in memory anyway.
    while (this.#bytes > this.#maxBytes && this.#entries.length > 1) {
      this.#bytes -= this.#entries.shift()?.bytes ?? 0;
    }
  }

  /** Starts over from a snapshot, which shares nothing with the buffered images. */
  restart(image: MetadataImage): void {
    this.#entries.clear();
    this.#bytes = 0;
    this.add(image, 0);
  }

  /** Returns the image with exactly this revision, if it is buffered. */
  at(revision: Revision): MetadataImage | undefined {
    const imageAt = (index: number) => this.#entries.at(index)?.image;
    const image = imageAt(
      binarySearch(this.#entries.length, (at) => (imageAt(at)?.revision ?? 0) < revision),
    );
    return image?.revision === revision ? image : undefined;
  }
}
