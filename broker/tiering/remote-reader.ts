/**
 * Reads a partition's uploaded records through the broker's caches. A method that may return a
 * `Promise<void>` follows the protocol of `DownloadCache.get`.
 */
import type {
  Block,
  Extent,
  Manifest,
  ObjectIndex,
} from '../../proto/generated/highwater/tiering/v1/bucket.ts';
import type { TopicIdPartition } from '../../proto/model/ids.ts';
import { invariant } from '../../proto/model/invariant.ts';
import type { Offset } from '../../proto/model/offset.ts';
import { type BatchHeader, batchHeaders } from '../../proto/records/batch-header.ts';
import type { ReadRange } from '../replication/remote-tier.ts';
import { AbortedRanges } from '../storage/core/transaction-index.ts';
import type { CommittedRead } from '../storage/log/log-transactions.ts';
import { type BlockBatches, selectBatches } from './bucket-format.ts';
import { extentAt } from './core/manifest.ts';
import { type Download, whenDownloaded } from './download-cache.ts';
import type { PartitionBucket } from './partition-bucket.ts';
import type { TieringContext } from './tiering-context.ts';

interface LocatedBlock {
  readonly object: Extent;
  readonly index: ObjectIndex;
  readonly block: Block;
}

const readAheadBlocks = 6;

export class RemoteReader {
  readonly #context: TieringContext;
  readonly #key: TopicIdPartition;
  readonly #bucket: PartitionBucket;

  constructor(context: TieringContext, key: TopicIdPartition) {
    this.#context = context;
    this.#key = key;
    this.#bucket = context.bucket(key);
  }

  /** Reads from one block. `from` must lie within the manifest. */
  read(manifest: Manifest, from: Offset, range: ReadRange): CommittedRead | Promise<void> {
    const located = this.#locate(manifest, from);
    if (located instanceof Promise) return located;
    const { blocks } = this.#context;
    const download = this.#blockDownload(located);
    const block = blocks.get(download);
    const blockEnd = located.block.endOffset;
    const isLookup = range.maxBytes <= 1;
    if (!isLookup) this.#readAhead(manifest, blockEnd, range.below);
    if (block instanceof Promise) return block;

    const { batches, endOffset } = selectBatches(block, from, range);
    if (isLookup || endOffset >= Math.min(blockEnd, range.below)) blocks.release(download.key);
    // A response to a slow consumer would otherwise retain the whole block beyond the cache's limit.
    const buffers = batches.length === 0 ? [] : [Buffer.from(batches)];
    const read = { buffers, bytes: batches.length, endOffset, release: () => undefined };
    const aborted = new AbortedRanges(
      range.isCommitted ? located.index.aborts : [],
      from,
      endOffset,
    );
    return aborted.isEmpty ? read : { ...read, aborted };
  }

  /** Finds the first batch that ends above `from` and has a record at or after `timestamp`. */
  async findTimestamp(
    manifest: Manifest,
    timestamp: number,
    from: number,
  ): Promise<BatchHeader | undefined> {
    const mayMatch = (part: Extent | Block): boolean =>
      part.endOffset > from && part.maxTimestamp >= timestamp;
    for await (const object of this.#objectsWhere(manifest, mayMatch)) {
      const index = await whenDownloaded(() => this.#index(object));
      for (const block of index.blocks.filter(mayMatch)) {
        const download = this.#blockDownload({ object, index, block });
        const { bytes } = await whenDownloaded(() => this.#context.blocks.getAndRelease(download));
        for (const header of batchHeaders(bytes))
          if (header.lastOffset >= from && header.maxTimestamp >= timestamp) return header;
      }
    }
    return undefined;
  }

  async *#objectsWhere(
    manifest: Manifest,
    matches: (extent: Extent) => boolean,
  ): AsyncGenerator<Extent> {
    for (const page of manifest.pages.filter(matches))
      yield* (await whenDownloaded(() => this.#page(page))).filter(matches);
    yield* manifest.objects.filter(matches);
  }

  #readAhead(manifest: Manifest, from: Offset, below: Offset): void {
    const end = Math.min(below, manifest.endOffset);
    try {
      for (let at = from, count = 0; at < end && count < readAheadBlocks; count++) {
        const located = this.#locate(manifest, at);
        if (located instanceof Promise) return;
        this.#context.blocks.prefetch(this.#blockDownload(located));
        at = located.block.endOffset;
      }
    } catch {
      // The failure has been logged, and must not keep the reader from the records before it.
    }
  }

  #locate(manifest: Manifest, at: Offset): LocatedBlock | Promise<void> {
    const page = extentAt(manifest.pages, at);
    const objects = page === undefined ? manifest.objects : this.#page(page);
    if (objects instanceof Promise) return objects;
    const object = extentAt(objects, at);
    invariant(object !== undefined, 'a manifest must list an object for each of its offsets');
    const index = this.#index(object);
    if (index instanceof Promise) return index;
    const block = index.blocks.find(({ endOffset }) => endOffset > at);
    invariant(block !== undefined, 'an index must list a block for each offset of its object');
    return { object, index, block };
  }

  #page(page: Extent): readonly Extent[] | Promise<void> {
    const key = this.#bucket.keyOf(page, 'page');
    return this.#context.pages.getAndRelease(
      this.#download(key, page.indexBytes, () => this.#bucket.readPage(page)),
    );
  }

  #index(object: Extent): ObjectIndex | Promise<void> {
    const key = this.#bucket.keyOf(object, 'log');
    return this.#context.indexes.getAndRelease(
      this.#download(key, object.indexBytes, () => this.#bucket.readIndex(object)),
    );
  }

  #blockDownload({ object, block }: LocatedBlock): Download<BlockBatches> {
    const key = `${this.#bucket.keyOf(object, 'log')}@${block.position}`;
    return this.#download(key, block.bytes, () => this.#bucket.readBlock(object, block));
  }

  #download<Value>(key: string, bytes: number, read: () => Promise<Value>): Download<Value> {
    const load = async (): Promise<Value> => {
      try {
        const value = await read();
        this.#context.counts.downloadedBytes += bytes;
        return value;
      } catch (error) {
        throw this.#context.report('read', error, this.#key);
      }
    };
    return { key, bytes, load };
  }
}
