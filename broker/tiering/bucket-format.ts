/**
 * The encodings of what the bucket holds. A *log object* has record batches exactly as the log has
 * them, then their index, then a producer snapshot. *Pages* and the *manifest* list log objects.
 *
 * Whatever refers to a part also holds its checksum, from the manifest down to each block. A wrong
 * object under the right name is therefore detected like any other corruption.
 */

import {
  type Block,
  type Extent,
  Manifest,
  ObjectIndex,
  Page,
} from '../../proto/generated/highwater/tiering/v1/bucket.ts';
import { invariant } from '../../proto/model/invariant.ts';
import { limits } from '../../proto/model/limits/limits.ts';
import { leaderEpoch, type Offset, offset } from '../../proto/model/offset.ts';
import { decodeIfValid, encodeStored } from '../../proto/model/primitives/stored.ts';
import { batchHeaders, readBatchHeader } from '../../proto/records/batch-header.ts';
import { crc32c } from '../../proto/records/crc32c.ts';
import { beginEpoch, type EpochHistory, latestEpoch } from '../storage/core/epoch-history.ts';
import { type ProducerSnapshot, ProducerState } from '../storage/core/producer-state.ts';
import type { AbortedTransaction } from '../storage/core/transaction-index.ts';
import { encodeProducers } from '../storage/log-metadata.ts';
import { extentBytes, type UploadedObject } from './core/manifest.ts';

/** Large enough to hide the cost of a request, and small enough to cache for many readers. */
export const maxBlockBytes = 2 * 1024 * 1024;
const targetIndexAborts = 20_000;
/** Every object repeats the snapshot, so it keeps only the producers that may still retry. */
const snapshotSettings = { expiryMs: 86_400_000, maxProducers: 1_000 };

export interface BuiltObject extends UploadedObject {
  readonly parts: readonly Buffer[];
  /** The state after the last batch, from which the next object continues. */
  readonly producers: ProducerSnapshot;
}

/** Builds the log object that continues a manifest. */
export class ObjectBuilder {
  readonly #manifest: Manifest;
  readonly #nowMs: number;
  readonly #producers: ProducerState;
  readonly #parts: Buffer[] = [];
  readonly #blocks: Block[] = [];
  /** By marker offset. */
  readonly #aborts = new Map<number, AbortedTransaction>();
  #epochs: EpochHistory = [];
  #bytes = 0;

  constructor(manifest: Manifest, producers: ProducerSnapshot | undefined, nowMs: number) {
    this.#manifest = manifest;
    this.#nowMs = Math.floor(nowMs);
    this.#producers = new ProducerState(snapshotSettings, producers);
  }

  get bytes(): number {
    return this.#bytes;
  }

  /** Whether the object must end here, because its index is decoded as one message. */
  get isIndexFull(): boolean {
    return this.#aborts.size >= targetIndexAborts;
  }

  get endOffset(): Offset {
    return this.#blocks.at(-1)?.endOffset ?? this.#manifest.endOffset;
  }

  /** Adds the next validated batches, without copying them, and the aborts that overlap them. */
  add(batches: Buffer, aborts: readonly AbortedTransaction[]): void {
    const fits = (this.#blocks.at(-1)?.bytes ?? Infinity) + batches.length <= maxBlockBytes;
    let { endOffset } = this;
    const open = fits ? this.#blocks.pop() : undefined;
    let maxTimestamp = open?.maxTimestamp ?? -1;
    for (const header of batchHeaders(batches)) {
      if (header.leaderEpoch !== latestEpoch(this.#epochs))
        this.#epochs = beginEpoch(this.#epochs, leaderEpoch(header.leaderEpoch), endOffset);
      this.#producers.applyBatch(batches, header, this.#nowMs);
      maxTimestamp = Math.max(maxTimestamp, header.maxTimestamp);
      endOffset = offset(header.lastOffset + 1);
    }
    const position = open?.position ?? this.#bytes;
    this.#bytes += batches.length;
    this.#blocks.push({
      endOffset,
      position,
      bytes: this.#bytes - position,
      checksum: crc32c(batches, open?.checksum),
      maxTimestamp,
    });
    this.#parts.push(batches);
    for (const aborted of aborts) this.#aborts.set(aborted.markerOffset, aborted);
  }

  /**
   * `nextProducerId` comes from the cluster's metadata. The batches' own IDs are chosen by clients, and
   * an invented one must not decide which IDs are left for a restored cluster.
   */
  finish(nextProducerId: number): BuiltObject {
    invariant(this.#bytes > 0, 'an object must hold at least one batch');
    const aborts = [...this.#aborts.values()].sort((a, b) => a.markerOffset - b.markerOffset);
    const index = encodeStored(ObjectIndex, { blocks: this.#blocks, aborts });
    // Every uploaded transaction is decided, even if its marker lies in a later object.
    const producers = { ...this.#producers.snapshot(this.endOffset), transactions: undefined };
    const snapshot = encodeProducers(producers);
    const extent: Extent = {
      baseOffset: this.#manifest.endOffset,
      endOffset: this.endOffset,
      sequence: this.#manifest.sequence + 1,
      bytes: this.#bytes,
      maxTimestamp: newestTimestamp(this.#blocks),
      uploadedAtMs: this.#nowMs,
      indexBytes: index.length,
      indexChecksum: crc32c(index),
      producerBytes: snapshot.length,
      producerChecksum: crc32c(snapshot),
    };
    return {
      extent,
      parts: [...this.#parts, index, snapshot],
      producers,
      epochs: this.#epochs,
      nextProducerId,
    };
  }
}

/** Lists all of the manifest's own objects but the last, whose producer snapshot stays within reach. */
export function buildPage(manifest: Manifest): { readonly extent: Extent; readonly bytes: Buffer } {
  const objects = manifest.objects.slice(0, -1);
  const [first, last] = [objects[0], objects.at(-1)];
  invariant(first !== undefined && last !== undefined, 'a page must list at least one object');
  const bytes = encodeStored(Page, { objects });
  const extent: Extent = {
    baseOffset: first.baseOffset,
    endOffset: last.endOffset,
    sequence: manifest.sequence + 1,
    bytes: extentBytes(objects),
    maxTimestamp: newestTimestamp(objects),
    uploadedAtMs: last.uploadedAtMs,
    indexBytes: bytes.length,
    indexChecksum: crc32c(bytes),
    producerBytes: 0,
    producerChecksum: 0,
  };
  return { extent, bytes };
}

function newestTimestamp(parts: readonly (Block | Extent)[]): number {
  return Math.max(-1, ...parts.map(({ maxTimestamp }) => maxTimestamp));
}

/** Returns undefined unless the page's objects cover exactly its extent. */
export function decodePage(bytes: Buffer, { baseOffset, endOffset }: Extent): Page | undefined {
  const page = decodeIfValid(Page, bytes);
  return page !== undefined && coversRange(page.objects, baseOffset, endOffset) ? page : undefined;
}

/** Returns undefined unless the blocks cover exactly the object's offsets and bytes. */
export function decodeObjectIndex(bytes: Buffer, extent: Extent): ObjectIndex | undefined {
  const index = decodeIfValid(ObjectIndex, bytes);
  let position = 0;
  let end = extent.baseOffset;
  for (const block of index?.blocks ?? []) {
    const hasValidSize = block.bytes > 0 && block.bytes <= limits.maxBatchBytes;
    if (block.position !== position || block.endOffset <= end || !hasValidSize) return undefined;
    position += block.bytes;
    end = block.endOffset;
  }
  return position === extent.bytes && end === extent.endOffset ? index : undefined;
}

/** A downloaded block, with the end offset and the end position of each batch. */
export interface BlockBatches {
  readonly bytes: Buffer;
  readonly endOffsets: readonly Offset[];
  readonly endPositions: readonly number[];
}

/** Returns undefined unless the bytes are consecutive batches up to the block's end offset. */
export function decodeBlockBatches(
  bytes: Buffer,
  block: Pick<Block, 'endOffset'>,
): BlockBatches | undefined {
  const endOffsets: Offset[] = [];
  const endPositions: number[] = [];
  for (let at = 0; at < bytes.length;) {
    const header = readBatchHeader(bytes, at);
    if (header.kind !== 'batch' || (at > 0 && header.baseOffset !== endOffsets.at(-1)))
      return undefined;
    at += header.byteLength;
    endOffsets.push(offset(header.lastOffset + 1));
    endPositions.push(at);
  }
  return endOffsets.at(-1) === block.endOffset ? { bytes, endOffsets, endPositions } : undefined;
}

/** Selects whole batches below `upTo`, from the one that contains `from`. Only the first may exceed `maxBytes`. */
export function selectBatches(
  { bytes, endOffsets, endPositions }: BlockBatches,
  from: Offset,
  { maxBytes, upTo }: { readonly maxBytes: number; readonly upTo: number },
): { readonly batches: Buffer; readonly endOffset: Offset } {
  const first = endOffsets.findIndex((end) => end > from);
  const start = endPositions[first - 1] ?? 0;
  const fits = (index: number): boolean =>
    (endOffsets[index] ?? Infinity) <= upTo &&
    (index === first || (endPositions[index] ?? Infinity) - start <= maxBytes);
  let next = first;
  while (fits(next)) next++;
  return {
    batches: bytes.subarray(start, endPositions[next - 1] ?? 0),
    endOffset: offset(Math.max(from, endOffsets[next - 1] ?? 0)),
  };
}

/** Whether the extents are non-empty and follow each other from `from` to exactly `to`. */
function coversRange(extents: readonly Extent[], from: number, to: number): boolean {
  let next = from;
  for (const { baseOffset, endOffset } of extents) {
    if (baseOffset !== next || endOffset <= baseOffset) return false;
    next = endOffset;
  }
  return next === to;
}

/** The format of everything in a bucket. It is the fourth character of each manifest and backup copy. */
export const bucketFormat = 3;
const magic = Buffer.from(`HWM${bucketFormat}`);

/** The magic bytes, the protobuf message, and a CRC-32C of both. */
export function encodeManifest(manifest: Manifest): Buffer {
  invariant(isContiguous(manifest), 'a manifest must list all offsets from its start to its end');
  const bytes = Buffer.concat([magic, encodeStored(Manifest, manifest), Buffer.alloc(4)]);
  bytes.writeUInt32BE(crc32c(bytes.subarray(0, -4)), bytes.length - 4);
  return bytes;
}

/** Returns undefined if the bytes are corrupt, inconsistent or of another format version. */
export function decodeManifest(bytes: Buffer): Manifest | undefined {
  if (bytes.length < magic.length + 4 || !magic.equals(bytes.subarray(0, magic.length)))
    return undefined;
  if (crc32c(bytes.subarray(0, -4)) !== bytes.readUInt32BE(bytes.length - 4)) return undefined;
  const manifest = decodeIfValid(Manifest, bytes.subarray(magic.length, -4));
  return manifest !== undefined && isContiguous(manifest) ? manifest : undefined;
}

function isContiguous(manifest: Manifest): boolean {
  const { retainedOffset, startOffset, endOffset } = manifest;
  const extents = [...manifest.pages, ...manifest.objects];
  const base = extents[0]?.baseOffset ?? retainedOffset;
  const isOrdered =
    base <= retainedOffset && retainedOffset <= startOffset && startOffset <= endOffset;
  return isOrdered && coversRange(extents, base, endOffset);
}
