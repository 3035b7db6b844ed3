/** The objects under `backups/<cluster ID>/`: their keys, their checksums and their fencing. */

import { asBuffer } from '../../proto/codegen/runtime.ts';
import {
  LogCopy,
  type LogPart,
  MetadataCopy,
  OffsetsCopy,
} from '../../proto/generated/highwater/backup/v1/copies.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import type { PartitionNumber, TopicId, TopicIdPartition } from '../../proto/model/ids.ts';
import { type StoredCodec } from '../../proto/model/stored.ts';
import { crc32c } from '../../proto/records/crc32c.ts';
import type { ObjectStore } from '../../proto/runtime/object-store.ts';
import { baseOffsetOf, endOffsetOf } from '../replication/batch-offsets.ts';
import { decodeCopy, encodeCopy, type Pause } from './copy-format.ts';

/** One cluster's backup. */
export class ClusterBackup {
  readonly store: ObjectStore;
  readonly clusterId: string;
  readonly metadata: StoredCopy<MetadataCopy>;
  readonly #folder: string;
  readonly #pause: Pause;

  /** A broker passes `pause`, so that a large copy does not block its event loop. */
  constructor(store: ObjectStore, clusterId: string, pause: Pause = () => Promise.resolve()) {
    this.#pause = pause;
    this.store = store;
    this.clusterId = clusterId;
    this.#folder = `backups/${clusterId}/`;
    this.metadata = new StoredCopy(store, `${this.#folder}metadata`, MetadataCopy, pause);
  }

  /** A bucket has several backups after a restore, or if clusters share it. */
  static async list(store: ObjectStore): Promise<ClusterBackup[]> {
    return (await store.folders('backups/')).map(
      (clusterId) => new ClusterBackup(store, clusterId),
    );
  }

  /** Whether the metadata was copied after `wallMs`. Does not download it. */
  async hasMetadataSince(wallMs: number): Promise<boolean> {
    for await (const { key, modifiedMs } of this.store.list(this.#folder))
      if (key === `${this.#folder}metadata`) return modifiedMs > wallMs;
    return false;
  }

  offsets(shard: PartitionNumber): StoredCopy<OffsetsCopy> {
    return new StoredCopy(this.store, `${this.#folder}offsets/${shard}`, OffsetsCopy, this.#pause);
  }

  async *allOffsets(): AsyncIterable<StoredCopy<OffsetsCopy>> {
    for await (const { key } of this.store.list(`${this.#folder}offsets/`))
      yield new StoredCopy(this.store, key, OffsetsCopy, this.#pause);
  }

  log({ topicId, partition }: TopicIdPartition): StoredLog {
    return new StoredLog(this.store, `${this.#folder}logs/${topicId}/${partition}/`, this.#pause);
  }

  async removeLogs(topicId: TopicId): Promise<void> {
    const folder = `${this.#folder}logs/${topicId}/`;
    for (const partition of await this.store.folders(folder))
      for await (const { key } of this.store.list(`${folder}${partition}/`))
        await this.store.remove(key);
  }
}

/** An object that is replaced whole, and never by a writer with a lower fence. */
export class StoredCopy<Copy extends { readonly fence: number }> {
  readonly key: string;
  readonly #store: ObjectStore;
  readonly #codec: StoredCodec<Copy>;
  readonly #pause: Pause;

  constructor(store: ObjectStore, key: string, codec: StoredCodec<Copy>, pause: Pause) {
    this.#pause = pause;
    this.#store = store;
    this.key = key;
    this.#codec = codec;
  }

  /** Returns undefined if there is no copy, and throws CORRUPT_LOG if it is corrupt. */
  async read(): Promise<Copy | undefined> {
    const stored = await this.#store.get(this.key);
    if (stored === undefined) return undefined;
    const copy = await decodeCopy(this.#codec, asBuffer(stored.bytes), this.#pause);
    if (copy === undefined)
      throw damaged(this.#store, this.key, 'corrupt, or from a newer version');
    return copy;
  }

  /** Replaces the copy, even a corrupt one. Throws NOT_LEADER if another writer has taken over. */
  async update(
    fence: number,
    next: (previous: Copy | undefined) => Omit<Copy, 'fence'> | Promise<Omit<Copy, 'fence'>>,
  ): Promise<Copy> {
    const stored = await this.#store.get(this.key);
    const previous = stored && (await decodeCopy(this.#codec, asBuffer(stored.bytes), this.#pause));
    if ((previous?.fence ?? 0) <= fence) {
      const copy = { ...(await next(previous)), fence } as Copy;
      const parts = await encodeCopy(this.#codec, copy, this.#pause);
      const condition = { ifVersion: stored?.version ?? null };
      if ((await this.#store.put(this.key, parts, condition)) !== undefined) return copy;
    }
    throw new HighwaterError(
      'NOT_LEADER',
      `another broker has written ${this.#store.url}/${this.key}`,
    );
  }
}

/** The copy of one compacted partition: an index, and the immutable parts that it lists. */
export class StoredLog {
  readonly index: StoredCopy<LogCopy>;
  readonly folder: string;
  readonly #store: ObjectStore;

  constructor(store: ObjectStore, folder: string, pause: Pause) {
    this.#store = store;
    this.folder = folder;
    this.index = new StoredCopy(store, `${folder}index`, LogCopy, pause);
  }

  async writePart({ fence, sequence }: LogCopy, batches: Buffer): Promise<LogPart> {
    const baseOffset = baseOffsetOf(batches);
    const name = `${fence}-${sequence}-${baseOffset}`;
    await this.#store.put(this.folder + name, [batches]);
    return {
      name,
      baseOffset,
      endOffset: endOffsetOf([batches]),
      bytes: batches.length,
      checksum: crc32c(batches),
    };
  }

  /** Throws CORRUPT_LOG if the part is missing or corrupt. */
  async readPart({ name, checksum }: LogPart): Promise<Buffer> {
    const stored = await this.#store.get(this.folder + name);
    const batches = stored && asBuffer(stored.bytes);
    if (batches !== undefined && crc32c(batches) === checksum) return batches;
    throw damaged(this.#store, this.folder + name, stored === undefined ? 'missing' : 'corrupt');
  }

  /** Removes the parts that `claimed` does not list, except those that a later leader is writing. */
  async removeUnlisted(claimed: LogCopy): Promise<void> {
    const listed = new Set(['index', ...claimed.parts.map(({ name }) => name)]);
    for await (const { key } of this.#store.list(this.folder)) {
      const name = key.slice(this.folder.length);
      if (!listed.has(name) && Number.parseInt(name, 10) <= claimed.fence)
        await this.#store.remove(key);
    }
  }
}

function damaged({ url }: ObjectStore, key: string, state: string): HighwaterError {
  return new HighwaterError('CORRUPT_LOG', `${url}/${key} is ${state}`);
}
