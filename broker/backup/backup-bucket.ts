/**
 * The objects that a backup adds to a bucket. This is the only module that knows their keys, and it
 * verifies everything that it returns. A corrupt or missing object fails with CORRUPT_LOG.
 */

import { createHash } from 'node:crypto';
import {
  Catalog,
  Heartbeat,
  LogCopy,
  type LogPart,
  LogRanges,
  type PointEntry,
  PointRoot,
} from '../../proto/generated/highwater/backup/v1/copies.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import type { TopicIdPartition } from '../../proto/model/ids.ts';
import type { StoredCodec } from '../../proto/model/primitives/stored.ts';
import { asBuffer } from '../../proto/protobuf/codec-runtime.ts';
import { crc32c } from '../../proto/records/crc32c.ts';
import { forEachConcurrent } from '../../proto/runtime/concurrency.ts';
import { baseOffsetOf, endOffsetOf } from '../replication/batch-offsets.ts';
import { logName, parseLogName } from '../storage/log-key.ts';
import type { ObjectStore } from '../tiering/object-store/object-store.ts';
import { archiveName, damagedObject } from '../tiering/partition-bucket.ts';
import { decodeCopy, encodeCopy, type Pause } from './copy-format.ts';
import { type Point, rangeKey, sequenceOf } from './core/recovery-point.ts';

/** An object's contents, and the tag that a write must name to replace it. */
export interface Versioned<Value> {
  readonly value: Value;
  readonly version: string | null;
}

export interface StoredCatalog extends Versioned<Catalog> {
  /** Set if the catalog is unreadable, and its spare was read instead. */
  readonly damage?: string;
}

/** The page to name again if the contents are the same, and otherwise the point to write one for. */
export interface PageTarget {
  readonly sequence: number;
  readonly previous?: string | undefined;
}

export const catalogKey = 'catalog';
const spareKey = 'catalog-spare';
const heartbeatKey = 'heartbeat';
const pageFolder = 'pages/';
const copyFolder = 'copies/';
const maxUpdateAttempts = 10;
const concurrentRemovals = 16;

export class BackupBucket {
  readonly store: ObjectStore;
  readonly #pause: Pause;

  /** A broker passes `pause`, so that a large object does not block its event loop. */
  constructor(store: ObjectStore, pause: Pause = () => Promise.resolve()) {
    this.store = store;
    this.#pause = pause;
  }

  /** Resolves to undefined if no cluster has used the bucket. */
  async readCatalog(): Promise<StoredCatalog | undefined> {
    const read = () => this.#read(catalogKey, Catalog);
    let { value, version } = await read();
    if (value !== undefined) return { value, version };
    const spare = (await this.#read(spareKey, Catalog)).value;
    if (version === null && spare === undefined && !(await this.#hasPages())) return undefined;
    // The catalog may have been created meanwhile, or corrupted on its way here. The spare can be older.
    ({ value, version } = await read());
    if (value !== undefined) return { value, version };
    const damage = damagedObject(
      catalogKey,
      version === null ? 'is missing' : 'is corrupt',
    ).message;
    if (spare !== undefined) return { value: spare, version, damage };
    throw new HighwaterError(
      'CORRUPT_LOG',
      `${damage}, and so is ${spareKey}; put back the latest version of either`,
    );
  }

  /** Applies `change`, again if another write came first. It gets undefined for an unused bucket. */
  async updateCatalog(change: (catalog: Catalog | undefined) => Catalog): Promise<Catalog> {
    for (let attempt = 0; attempt < maxUpdateAttempts; attempt++) {
      const stored = await this.readCatalog();
      const catalog = change(stored?.value);
      if (catalog === stored?.value) return catalog;
      const parts = await encodeCopy(Catalog, catalog, this.#pause);
      const version = await this.store.put(catalogKey, parts, {
        ifVersion: stored?.version ?? null,
      });
      if (version === undefined) continue;
      await this.store.put(spareKey, parts);
      return catalog;
    }
    throw new HighwaterError(
      'REMOTE_STORAGE_UNAVAILABLE',
      'other writers keep changing the catalog',
    );
  }

  readHeartbeat(): Promise<Versioned<Heartbeat | undefined>> {
    return this.#read(heartbeatKey, Heartbeat);
  }

  /** Resolves to undefined if the object no longer has the version that it `replaces`. */
  async writeHeartbeat(
    heartbeat: Heartbeat,
    replaces?: string | null,
  ): Promise<string | undefined> {
    const parts = await encodeCopy(Heartbeat, heartbeat, this.#pause);
    return this.store.put(heartbeatKey, parts, { ifVersion: replaces });
  }

  /** Stores an immutable page, and returns its name. */
  async writePage<Value extends object>(
    codec: StoredCodec<Value>,
    value: Value,
    { sequence, previous }: PageTarget,
  ): Promise<string> {
    const parts = await encodeCopy(codec, value, this.#pause);
    const digest = await this.#digest(parts);
    if (previous?.endsWith(digest)) return previous;
    const name = `${padded(sequence)}-${digest}`;
    await this.store.put(pageFolder + name, parts);
    return name;
  }

  async readPage<Value extends object>(codec: StoredCodec<Value>, name: string): Promise<Value> {
    const key = pageFolder + name;
    const stored = await this.store.get(key);
    if (stored === undefined) throw damagedObject(key, 'is missing');
    const bytes = asBuffer(stored.bytes);
    const isIntact = name.endsWith(await this.#digest([bytes]));
    const value = isIntact ? await decodeCopy(codec, bytes, this.#pause) : undefined;
    if (value === undefined) throw damagedObject(key, 'is corrupt');
    return value;
  }

  async readPoint(entry: PointEntry): Promise<Point> {
    const root = await this.readPage(PointRoot, entry.page);
    return { entry, root, ...indexRanges(await this.readPage(LogRanges, root.logs)) };
  }

  /** Yields the names of the pages, oldest first. */
  async *pages(): AsyncGenerator<string> {
    for await (const { key } of this.store.list(pageFolder)) yield key.slice(pageFolder.length);
  }

  removePages(names: readonly string[]): Promise<void> {
    return removeAll(
      this.store,
      names.map((name) => pageFolder + name),
    );
  }

  copy(name: string): StoredCopy {
    return new StoredCopy(this.store, name, this.#pause);
  }

  /** `unique` distinguishes the attempts for one point. */
  newCopy(sequence: number, unique: string, key: TopicIdPartition): StoredCopy {
    return this.copy(`${padded(sequence)}.${unique}.${logName(key)}`);
  }

  /** The copies of compacted partitions. Foreign folders are ignored. */
  async copies(): Promise<{ readonly name: string; readonly key: TopicIdPartition }[]> {
    return (await this.store.folders(copyFolder)).flatMap((name) => {
      const key = parseLogName(name.split('.')[2] ?? '');
      return key !== undefined && sequenceOf(name) > 0 ? { name, key } : [];
    });
  }

  async #read<Value extends object>(
    key: string,
    codec: StoredCodec<Value>,
  ): Promise<Versioned<Value | undefined>> {
    const stored = await this.store.get(key);
    const value = stored && (await decodeCopy(codec, asBuffer(stored.bytes), this.#pause));
    return { value, version: stored?.version ?? null };
  }

  async #hasPages(): Promise<boolean> {
    for await (const name of this.pages()) if (sequenceOf(name) > 0) return true;
    return false;
  }

  async #digest(parts: readonly Buffer[]): Promise<string> {
    const hash = createHash('sha256');
    for (const [index, part] of parts.entries()) {
      if (index % 64 === 63) await this.#pause();
      hash.update(part);
    }
    return hash.digest('hex').slice(0, 32);
  }
}

export function indexRanges(logs: LogRanges): Pick<Point, 'ranges' | 'archives'> {
  const tiered = logs.ranges.filter(({ copy, partition }) => copy === '' && partition === 0);
  return {
    ranges: new Map(logs.ranges.map((range) => [rangeKey(range), range])),
    archives: new Set([...tiered.map(archiveName), ...logs.unfinishedArchives]),
  };
}

/** One copy of a compacted partition: an index, and the immutable parts that it lists. */
export class StoredCopy {
  readonly name: string;
  readonly #store: ObjectStore;
  readonly #folder: string;
  readonly #pause: Pause;

  constructor(store: ObjectStore, name: string, pause: Pause) {
    this.name = name;
    this.#store = store;
    this.#folder = `${copyFolder}${name}/`;
    this.#pause = pause;
  }

  get indexKey(): string {
    return `${this.#folder}index`;
  }

  keyOf({ baseOffset, checksum }: LogPart): string {
    return `${this.#folder}${baseOffset}-${checksum}`;
  }

  async readIndex(): Promise<Versioned<LogCopy>> {
    const stored = await this.#store.get(this.indexKey);
    if (stored === undefined) throw damagedObject(this.indexKey, 'is missing');
    const value = await decodeCopy(LogCopy, asBuffer(stored.bytes), this.#pause);
    if (value === undefined) throw damagedObject(this.indexKey, 'is corrupt');
    return { value, version: stored.version };
  }

  /** Throws NOT_LEADER if the index no longer has the version that it `replaces`. */
  async writeIndex(value: LogCopy, replaces: string | null): Promise<Versioned<LogCopy>> {
    const parts = await encodeCopy(LogCopy, value, this.#pause);
    const version = await this.#store.put(this.indexKey, parts, { ifVersion: replaces });
    if (version !== undefined) return { value, version };
    throw new HighwaterError('NOT_LEADER', `another write changed ${this.indexKey} first`);
  }

  async writePart(batches: Buffer): Promise<LogPart> {
    const part = {
      baseOffset: baseOffsetOf(batches),
      endOffset: endOffsetOf([batches]),
      bytes: batches.length,
      checksum: crc32c(batches),
    };
    await this.#store.put(this.keyOf(part), [batches]);
    return part;
  }

  async readPart(part: LogPart): Promise<Buffer> {
    const stored = await this.#store.get(this.keyOf(part));
    const batches = stored && asBuffer(stored.bytes);
    if (batches !== undefined && crc32c(batches) === part.checksum) return batches;
    throw damagedObject(this.keyOf(part), stored === undefined ? 'is missing' : 'is corrupt');
  }

  /** The keys of the objects that exist. */
  async keys(): Promise<Set<string>> {
    const keys = new Set<string>();
    for await (const { key } of this.#store.list(this.#folder)) keys.add(key);
    return keys;
  }

  async remove(): Promise<void> {
    await removeAll(this.#store, await this.keys());
  }
}

/** Makes a listing show the oldest first. */
function padded(sequence: number): string {
  return String(sequence).padStart(12, '0');
}

function removeAll(store: ObjectStore, keys: Iterable<string>): Promise<void> {
  return forEachConcurrent(keys, concurrentRemovals, (key) => store.remove(key));
}
