/**
 * One partition's objects in the bucket. This is the only module that knows their keys, and it
 * verifies everything that it returns. A corrupt or missing object fails with CORRUPT_LOG.
 */
import { asBuffer } from '../../proto/codegen/runtime.ts';
import type {
  Block,
  Extent,
  Manifest,
  ObjectIndex,
} from '../../proto/generated/highwater/tiering/v1/bucket.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import { isUuid, type TopicId, type TopicIdPartition, topicId } from '../../proto/model/ids.ts';
import type { Offset } from '../../proto/model/offset.ts';
import { crc32c } from '../../proto/records/crc32c.ts';
import { forEachConcurrent } from '../../proto/runtime/concurrency.ts';
import type { ObjectStore } from '../../proto/runtime/object-store.ts';
import type { ProducerSnapshot } from '../storage/core/producer-state.ts';
import { parseLogName } from '../storage/log-key.ts';
import { decodeProducers } from '../storage/log-metadata.ts';
import {
  type BlockBatches,
  type BuiltObject,
  buildPage,
  decodeBlockBatches,
  decodeManifest,
  decodeObjectIndex,
  decodePage,
  encodeManifest,
} from './bucket-format.ts';
import { appendObject, appendPage, extentAt, extentsFrom } from './core/manifest.ts';
import { isAbandoned } from './core/tiering-policy.ts';

export interface StoredManifest {
  readonly manifest: Manifest;
  /** The store's tag, which a write must name to replace this manifest. */
  readonly version: string;
}

type ObjectKind = 'log' | 'page';
type Section = Pick<Block, 'position' | 'bytes' | 'checksum'>;

const manifestFolder = 'manifests/';
const objectName = /\/\d{20}-(\d+)\.(log|page)$/;
const concurrentRemovals = 8;

/** Yields the partitions that have a manifest, optionally only those of some topics. */
export async function* listManifests(
  store: ObjectStore,
  includes: (topic: TopicId) => boolean = () => true,
): AsyncGenerator<TopicIdPartition> {
  for (const name of await store.folders(manifestFolder)) {
    if (!isUuid(name) || !includes(topicId(name))) continue;
    const folder = `${manifestFolder}${name}/`;
    for await (const { key } of store.list(folder)) {
      const parsed = parseLogName(`${name}-${key.slice(folder.length)}`);
      if (parsed !== undefined) yield parsed;
    }
  }
}

export class PartitionBucket {
  readonly manifestKey: string;
  readonly #store: ObjectStore;
  readonly #folder: string;

  constructor(store: ObjectStore, key: TopicIdPartition) {
    this.#store = store;
    this.manifestKey = `${manifestFolder}${key.topicId}/${key.partition}`;
    this.#folder = `data/${key.topicId}/${key.partition}/`;
  }

  keyOf({ baseOffset, sequence }: Extent, kind: ObjectKind): string {
    return `${this.#folder}${String(baseOffset).padStart(20, '0')}-${sequence}.${kind}`;
  }

  /** Resolves to undefined if the bucket holds nothing of the partition. */
  async readManifest(): Promise<StoredManifest | undefined> {
    const key = this.manifestKey;
    let stored = await this.#store.get(key);
    if (stored === undefined && (await this.#listObjects()).size === 0) return undefined;
    // The manifest is written before any object. Replacing a lost one would orphan them all.
    stored ??= await this.#store.get(key);
    if (stored === undefined) throw damagedObject(key, 'is missing, although its objects exist');
    const manifest = decodeManifest(asBuffer(stored.bytes));
    if (manifest === undefined) throw damagedObject(key, 'is corrupt');
    return { manifest, version: stored.version };
  }

  /** Replaces the given version, or creates the manifest. Resolves to undefined if another write came first. */
  async writeManifest(
    manifest: Manifest,
    replaces: string | undefined,
  ): Promise<StoredManifest | undefined> {
    const version = await this.#store.put(this.manifestKey, [encodeManifest(manifest)], {
      ifVersion: replaces ?? null,
    });
    return version === undefined ? undefined : { manifest, version };
  }

  /** Stores an object, and returns the manifest that would list it. */
  async writeObject(
    manifest: Manifest,
    object: BuiltObject,
    signal?: AbortSignal,
  ): Promise<Manifest> {
    await this.#store.put(this.keyOf(object.extent, 'log'), object.parts, { signal });
    return appendObject(manifest, object);
  }

  /** Stores a page of the manifest's older objects, and returns the manifest that would list it. */
  async writePage(manifest: Manifest): Promise<Manifest> {
    const { extent, bytes } = buildPage(manifest);
    await this.#store.put(this.keyOf(extent, 'page'), [bytes]);
    return appendPage(manifest, extent);
  }

  /** All log objects of the manifest, oldest first. */
  async objects(manifest: Manifest): Promise<Extent[]> {
    const paged: Extent[] = [];
    for (const page of manifest.pages) paged.push(...(await this.readPage(page)));
    return extentsFrom([...paged, ...manifest.objects], manifest.startOffset);
  }

  /** The log objects from offset `at` to the end of their page, or of the manifest. */
  async objectsAt(manifest: Manifest, at: Offset): Promise<Extent[]> {
    const page = extentAt(manifest.pages, at);
    return extentsFrom(page === undefined ? manifest.objects : await this.readPage(page), at);
  }

  readPage(page: Extent): Promise<readonly Extent[]> {
    const section = { position: 0, bytes: page.indexBytes, checksum: page.indexChecksum };
    return this.#read(
      this.keyOf(page, 'page'),
      section,
      (bytes) => decodePage(bytes, page)?.objects,
    );
  }

  readIndex(object: Extent): Promise<ObjectIndex> {
    const section = {
      position: object.bytes,
      bytes: object.indexBytes,
      checksum: object.indexChecksum,
    };
    return this.#read(this.keyOf(object, 'log'), section, (bytes) =>
      decodeObjectIndex(bytes, object),
    );
  }

  readBlock(object: Extent, block: Block): Promise<BlockBatches> {
    return this.#read(this.keyOf(object, 'log'), block, (bytes) =>
      decodeBlockBatches(bytes, block),
    );
  }

  /** The producer state at the object's end. */
  readProducers(object: Extent): Promise<ProducerSnapshot> {
    const section = {
      position: object.bytes + object.indexBytes,
      bytes: object.producerBytes,
      checksum: object.producerChecksum,
    };
    return this.#read(this.keyOf(object, 'log'), section, decodeProducers);
  }

  /** Downloads and checks every byte of a log object. */
  async verifyObject(object: Extent): Promise<void> {
    for (const block of (await this.readIndex(object)).blocks) await this.readBlock(object, block);
    await this.readProducers(object);
  }

  /** The keys of the objects that neither this manifest nor any later one lists. */
  async orphans(manifest: Manifest): Promise<string[]> {
    const unlisted = await this.#listObjects();
    for (const page of manifest.pages) unlisted.delete(this.keyOf(page, 'page'));
    for (const object of await this.objects(manifest)) unlisted.delete(this.keyOf(object, 'log'));
    return [...unlisted]
      .filter(([, sequence]) => isAbandoned(sequence, manifest))
      .map(([key]) => key);
  }

  async removeOrphans(manifest: Manifest): Promise<void> {
    await this.#remove(await this.orphans(manifest));
  }

  /** Removes everything. The manifest goes last, so that an interrupted removal is resumed. */
  async removeAll(): Promise<void> {
    await this.#remove((await this.#listObjects()).keys());
    await this.#store.remove(this.manifestKey);
  }

  #remove(keys: Iterable<string>): Promise<void> {
    return forEachConcurrent(keys, concurrentRemovals, (key) => this.#store.remove(key));
  }

  /** The sequence of each stored object, by key. Foreign files are ignored. */
  async #listObjects(): Promise<Map<string, number>> {
    const sequences = new Map<string, number>();
    for await (const { key } of this.#store.list(this.#folder)) {
      const sequence = objectName.exec(key)?.[1];
      if (sequence !== undefined) sequences.set(key, Number(sequence));
    }
    return sequences;
  }

  async #read<Value>(
    key: string,
    { position, bytes, checksum }: Section,
    decode: (bytes: Buffer) => Value | undefined,
  ): Promise<Value> {
    const range = { start: position, end: position + bytes };
    const stored = await this.#store.get(key, { range });
    if (stored === undefined) throw damagedObject(key, 'is missing');
    const content = asBuffer(stored.bytes);
    const value =
      content.length === bytes && crc32c(content) === checksum ? decode(content) : undefined;
    if (value === undefined)
      throw damagedObject(key, `is corrupt between bytes ${range.start} and ${range.end}`);
    return value;
  }
}

function damagedObject(key: string, problem: string): HighwaterError {
  return new HighwaterError('CORRUPT_LOG', `object ${key} in remote storage ${problem}`, {
    details: { object: key },
  });
}
