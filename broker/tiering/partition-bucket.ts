/**
 * One partition's objects in the bucket. This is the only module that knows their keys, and it
 * verifies everything that it returns. A corrupt or missing object fails with CORRUPT_LOG.
 */

import type {
  Block,
  Extent,
  Manifest,
  ObjectIndex,
} from '../../proto/generated/highwater/tiering/v1/bucket.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import { isUuid, type TopicIdPartition } from '../../proto/model/ids.ts';
import type { Offset } from '../../proto/model/offset.ts';
import { asBuffer } from '../../proto/protobuf/codec-runtime.ts';
import { crc32c } from '../../proto/records/crc32c.ts';
import { forEachConcurrent } from '../../proto/runtime/concurrency.ts';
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
import type { ObjectStore } from './object-store/object-store.ts';

export interface StoredManifest {
  readonly manifest: Manifest;
  /** The store's tag, which a write must name to replace this manifest. */
  readonly version: string;
}

/** One partition of an archive, which holds a topic's records for as long as tiering stays on. */
export interface ArchiveKey extends TopicIdPartition {
  readonly tierEpoch?: number | undefined;
}

/** A log object with its index. */
export interface WholeObject {
  readonly index: ObjectIndex;
  readonly blocks: readonly BlockBatches[];
}

type ObjectKind = 'log' | 'page';
type Section = Pick<Block, 'position' | 'bytes' | 'checksum'>;

const manifestFolder = 'manifests/';
const objectName = /\/\d{20}-(\d+)\.(log|page)$/;
const concurrentRemovals = 8;

/** The name of an archive's folders. */
export function archiveName({ topicId, tierEpoch }: Omit<ArchiveKey, 'partition'>): string {
  return tierEpoch ? `${topicId}.${tierEpoch}` : topicId;
}

/** The names of the archives that have a manifest. */
export function listArchives(store: ObjectStore): Promise<string[]> {
  return store.folders(manifestFolder);
}

/** Yields the partitions of an archive that have a manifest. Foreign files are ignored. */
export async function* listManifests(
  store: ObjectStore,
  archive: string,
): AsyncGenerator<ArchiveKey> {
  const [, id, tierEpoch] = /^([\da-f-]+)(?:\.([1-9]\d*))?$/.exec(archive) ?? [];
  if (id === undefined || !isUuid(id)) return;
  const folder = `${manifestFolder}${archive}/`;
  for await (const { key } of store.list(folder)) {
    const parsed = parseLogName(`${id}-${key.slice(folder.length)}`);
    if (parsed !== undefined) yield { ...parsed, tierEpoch: Number(tierEpoch ?? 0) };
  }
}

export class PartitionBucket {
  readonly manifestKey: string;
  readonly #store: ObjectStore;
  readonly #folder: string;

  constructor(store: ObjectStore, key: ArchiveKey) {
    this.#store = store;
    this.manifestKey = `${manifestFolder}${archiveName(key)}/${key.partition}`;
    this.#folder = `data/${archiveName(key)}/${key.partition}/`;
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

  /** The log objects with records at or above `from`, oldest first. */
  async objects(manifest: Manifest, from = manifest.retainedOffset): Promise<Extent[]> {
    const paged: Extent[] = [];
    for (const page of extentsFrom(manifest.pages, from))
      paged.push(...(await this.readPage(page)));
    return extentsFrom([...paged, ...manifest.objects], from);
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
    return this.#read(this.keyOf(object, 'log'), indexSection(object), (bytes) =>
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
    return this.#read(this.keyOf(object, 'log'), producerSection(object), decodeProducers);
  }

  /** Downloads a log object with one request, and checks every byte. */
  async readWhole(object: Extent): Promise<WholeObject> {
    const key = this.keyOf(object, 'log');
    const producers = producerSection(object);
    const whole = await this.#download(key, 0, producers.position + producers.bytes);
    const decode = <Value>(section: Section, decoder: (bytes: Buffer) => Value | undefined) =>
      decodeSection(key, section, whole.subarray(section.position), decoder);
    const index = decode(indexSection(object), (bytes) => decodeObjectIndex(bytes, object));
    decode(producers, decodeProducers);
    const blocks = index.blocks.map((block) =>
      decode(block, (bytes) => decodeBlockBatches(bytes, block)),
    );
    return { index, blocks };
  }

  /** The keys of the objects that exist. */
  async keys(): Promise<Set<string>> {
    return new Set((await this.#listObjects()).keys());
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
    section: Section,
    decode: (bytes: Buffer) => Value | undefined,
  ): Promise<Value> {
    const { position, bytes } = section;
    return decodeSection(
      key,
      section,
      await this.#download(key, position, position + bytes),
      decode,
    );
  }

  async #download(key: string, start: number, end: number): Promise<Buffer> {
    const stored = await this.#store.get(key, { range: { start, end } });
    if (stored === undefined) throw damagedObject(key, 'is missing');
    return asBuffer(stored.bytes);
  }
}

function indexSection({ bytes, indexBytes, indexChecksum }: Extent): Section {
  return { position: bytes, bytes: indexBytes, checksum: indexChecksum };
}

function producerSection({ bytes, indexBytes, producerBytes, producerChecksum }: Extent): Section {
  return { position: bytes + indexBytes, bytes: producerBytes, checksum: producerChecksum };
}

/** Checks and decodes the section with which `download` begins. */
function decodeSection<Value>(
  key: string,
  { position, bytes, checksum }: Section,
  download: Buffer,
  decode: (bytes: Buffer) => Value | undefined,
): Value {
  const content = download.subarray(0, bytes);
  const value =
    content.length === bytes && crc32c(content) === checksum ? decode(content) : undefined;
  if (value === undefined)
    throw damagedObject(key, `is corrupt between bytes ${position} and ${position + bytes}`);
  return value;
}

export function damagedObject(key: string, problem: string): HighwaterError {
  return new HighwaterError('CORRUPT_LOG', `object ${key} in remote storage ${problem}`, {
    details: { object: key },
  });
}
