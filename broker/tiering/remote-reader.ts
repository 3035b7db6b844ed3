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
import { invariant } from '../../proto/model/invariant.ts';
import type { Offset } from '../../proto/model/offset.ts';
import { type BatchHeader, batchHeaders } from '../../proto/records/batch-header.ts';
import type { ReplicaRange } from '../replication/remote-tier.ts';
import { AbortedRanges } from '../storage/core/transaction-index.ts';
import type { CommittedRead } from '../storage/log/log-transactions.ts';
import { maxBlockBytes, selectBatches } from './bucket-format.ts';
import { extentAt, extentsFrom } from './core/manifest.ts';
import { type Download, whenDownloaded } from './download-cache.ts';
import type { ArchiveKey, PartitionBucket } from './partition-bucket.ts';
import type { DownloadedBlock, TieringContext } from './tiering-context.ts';

interface LocatedBlock
  extends Download<DownloadedBlock>,
    Pick<Block, 'endOffset' | 'maxTimestamp'> {}

/**
 * A quiet partition has many small objects, so read-ahead is limited by their number as well as by
 * size. The blocks are downloaded at the same time, so this is 150 MB/s from a bucket that responds
 * in 80 ms.
 */
const readAheadBytes = 6 * maxBlockBytes;
const readAheadBlocks = 64;

export class RemoteReader {
  readonly #context: TieringContext;
  readonly #key: ArchiveKey;
  readonly #bucket: PartitionBucket;

  constructor(context: TieringContext, key: ArchiveKey) {
    this.#context = context;
    this.#key = key;
    this.#bucket = context.bucket(key);
  }

  /** Reads from one block. `from` must lie within the manifest. */
  read(manifest: Manifest, range: ReplicaRange): CommittedRead | Promise<void> {
    const { from } = range;
    const located = this.#locate(manifest, from);
    if (located instanceof Promise) return located;
    const { blocks } = this.#context;
    const block = blocks.get(located);
    const blockEnd = located.endOffset;
    const isLookup = range.maxBytes <= 1;
    if (!isLookup) this.#readAhead(manifest, blockEnd, range.upTo);
    if (block instanceof Promise) return block;

    const { batches, endOffset } = selectBatches(block, from, range);
    if (isLookup || endOffset >= Math.min(blockEnd, range.upTo)) blocks.release(located.key);
    // A response to a slow consumer would otherwise retain the whole block beyond the cache's limit.
    const buffers = batches.length === 0 ? [] : [Buffer.from(batches)];
    const read = { buffers, bytes: batches.length, endOffset, release: () => undefined };
    const aborted = new AbortedRanges(range.isCommitted ? block.aborts : [], from, endOffset);
    return aborted.isEmpty ? read : { ...read, aborted };
  }

  /** Finds the first batch that ends above `from` and has a record at or after `timestamp`. */
  async findTimestamp(
    manifest: Manifest,
    timestamp: number,
    from: number,
  ): Promise<BatchHeader | undefined> {
    const mayMatch = (part: Extent | LocatedBlock): boolean =>
      part.endOffset > from && part.maxTimestamp >= timestamp;
    for await (const object of this.#objectsWhere(manifest, mayMatch)) {
      const blocks = await whenDownloaded(() => this.#blocksOf(object));
      for (const block of blocks.filter(mayMatch)) {
        const { bytes } = await whenDownloaded(() => this.#context.blocks.getAndRelease(block));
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

  #readAhead(manifest: Manifest, from: Offset, upTo: Offset): void {
    let [count, bytes] = [0, 0];
    try {
      for (const block of this.#blocksFrom(manifest, from, upTo)) {
        bytes += block.bytes;
        if (++count > readAheadBlocks || bytes > readAheadBytes) return;
        this.#context.blocks.prefetch(block);
      }
    } catch {
      // The failure has been logged, and must not keep the reader from the records before it.
    }
  }

  /** Yields consecutive blocks, up to the first page or index that has yet to be downloaded. */
  *#blocksFrom(manifest: Manifest, from: Offset, upTo: Offset): Generator<LocatedBlock> {
    for (const page of [...extentsFrom(manifest.pages, from), undefined]) {
      const objects = page === undefined ? manifest.objects : this.#page(page);
      if (objects instanceof Promise) return;
      for (const object of extentsFrom(objects, from)) {
        const blocks = object.baseOffset < upTo ? this.#blocksOf(object) : undefined;
        if (blocks === undefined || blocks instanceof Promise) return;
        yield* blocks.filter(({ endOffset }) => endOffset > from);
      }
    }
  }

  #locate(manifest: Manifest, at: Offset): LocatedBlock | Promise<void> {
    const page = extentAt(manifest.pages, at);
    const objects = page === undefined ? manifest.objects : this.#page(page);
    if (objects instanceof Promise) return objects;
    const object = extentAt(objects, at);
    invariant(object !== undefined, 'a manifest must list an object for each of its offsets');
    const blocks = this.#blocksOf(object);
    if (blocks instanceof Promise) return blocks;
    const block = blocks.find(({ endOffset }) => endOffset > at);
    invariant(block !== undefined, 'an index must list a block for each offset of its object');
    return block;
  }

  /** An object of one block is downloaded together with its index, which saves a round trip. */
  #blocksOf(object: Extent): LocatedBlock[] | Promise<void> {
    const key = this.#bucket.keyOf(object, 'log');
    const { endOffset, maxTimestamp } = object;
    if (object.bytes <= maxBlockBytes) {
      const bytes = object.bytes + object.indexBytes + object.producerBytes;
      const download = this.#download(key, bytes, () => this.#readOnlyBlock(object));
      return [{ ...download, endOffset, maxTimestamp }];
    }
    const index = this.#index(object);
    if (index instanceof Promise) return index;
    return index.blocks.map((block) => {
      const read = async () => ({
        ...(await this.#bucket.readBlock(object, block)),
        aborts: index.aborts,
      });
      return { ...block, ...this.#download(`${key}@${block.position}`, block.bytes, read) };
    });
  }

  async #readOnlyBlock(object: Extent): Promise<DownloadedBlock> {
    const { index, blocks } = await this.#bucket.readWhole(object);
    const [block, other] = blocks;
    invariant(block !== undefined && other === undefined, 'a small object must have one block');
    return { ...block, aborts: index.aborts };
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
