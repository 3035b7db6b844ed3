/**
 * Checks every change to the bucket, and every replica's local start, against rules local-or-in-manifest,
 * manifest-is-contiguous, listed-objects-never-change and bucket-holds-a-prefix.
 */

import {
  decodeBlockBatches,
  decodeManifest,
  decodeObjectIndex,
  decodePage,
} from '../../../broker/tiering/bucket-format.ts';
import { extentsFrom } from '../../../broker/tiering/core/manifest.ts';
import { PartitionBucket } from '../../../broker/tiering/partition-bucket.ts';
import type { Extent, Manifest } from '../../../proto/generated/highwater/tiering/v1/bucket.ts';
import { topicNamed } from '../../../proto/metadata/image.ts';
import {
  partitionNumber,
  type TopicId,
  type TopicIdPartition,
  topicId,
} from '../../../proto/model/ids.ts';
import { batchHeaders } from '../../../proto/records/batch-header.ts';
import type { SimCluster } from '../cluster/sim-cluster.ts';
import { queueTopics } from '../cluster/variants/queues.ts';
import { type Checker, Violation } from '../world.ts';
import type { CommittedRecordsChecker } from './durability.ts';

interface Listing {
  readonly manifest: Manifest;
  /** The keys of its pages and log objects. */
  readonly keys: Set<string>;
}

export class TieringChecker implements Checker {
  readonly name = 'tiering';
  readonly #cluster: SimCluster;
  readonly #committed: CommittedRecordsChecker;
  /** The latest manifest of each `topicId/partition`. */
  readonly #listings = new Map<string, Listing>();
  /** Remembered, because a write can reach the bucket when no node is running to name its topic. */
  #jobsTopicId: string | undefined;

  constructor(cluster: SimCluster, committed: CommittedRecordsChecker) {
    this.#cluster = cluster;
    this.#committed = committed;
    cluster.bucket.onChange = (key, bytes) => this.#onChange(key, bytes);
  }

  check(): void {
    for (const node of this.#cluster.nodes) {
      for (const replica of node.replicas) {
        const { remote } = replica.reader;
        const { logStartOffset } = replica.log;
        if (remote === undefined || logStartOffset === 0) continue;
        const partitionKey = `${replica.topicId}/${replica.partition}`;
        const listing = this.#listings.get(partitionKey);
        // A node may go on uploading a deleted topic until it hears of it, which is not tracked.
        if (this.#isDeleted(replica.topicId, listing)) continue;
        const end = listing?.manifest.endOffset ?? 0;
        if (logStartOffset > end)
          throw new Violation(
            'rule local-or-in-manifest',
            `node ${node.id} deleted ${partitionKey} up to ${logStartOffset}, but only ${end} records are uploaded`,
          );
      }
    }
  }

  /**
   * Describes something that has yet to be uploaded or removed (rule bucket-catches-up). Halted partitions
   * are excused.
   */
  findUnfinished(): string | undefined {
    const cluster = this.#cluster;
    const expected = new Set<string>();
    for (const { topic, state } of cluster
      .partitions()
      .filter((placed) => placed.topic.settings.isTiered)) {
      const partitionKey = `${topic.topicId}/${state.partition}`;
      const listing = this.#listings.get(partitionKey);
      const leader = cluster.replica(state.leader ?? 0, topic.topicId, state.partition);
      if (cluster.hasHalted(state)) continue;
      if (listing === undefined || listing.manifest.endOffset !== leader?.reader.lastStableOffset)
        return `${partitionKey} is not fully uploaded`;
      for (const key of [`manifests/${partitionKey}`, ...(listing?.keys ?? [])]) expected.add(key);
    }
    // Nothing expires without new recovery points, which one halted partition prevents.
    if (cluster.partitions().some(({ state }) => cluster.hasHalted(state))) return undefined;
    for (const key of cluster.bucket.objects.keys()) {
      if (parseBucketKey(key) !== undefined && !expected.has(key))
        return `${key} is still in the bucket`;
    }
    return undefined;
  }

  #onChange(key: string, bytes: Buffer | undefined): void {
    const { world, image } = this.#cluster;
    const parsed = parseBucketKey(key);
    if (parsed === undefined) return;
    world.note(`bucket ${bytes === undefined ? 'remove' : 'put'} ${key}`);
    this.#jobsTopicId ??= topicNamed(image, queueTopics.jobs)?.topicId;
    const isManifest = key.startsWith('manifests/');
    const listing = this.#listings.get(parsed.partitionKey);
    // The backup simulator checks that a deleted topic stays for as long as a recovery point has it.
    if (this.#isDeleted(parsed.topicId, listing)) return;
    if (isManifest && bytes !== undefined) this.#onManifest(parsed, decodeManifest(bytes));
    else if (isManifest || listing?.keys.has(key))
      world.fail('rule listed-objects-never-change', `${key} was changed while in use`);
    else if (bytes === undefined) world.reach('orphan removed');
  }

  /** The metadata must be newer than the manifest, or a missing topic may merely be unknown. */
  #isDeleted(id: TopicId, listing: Listing | undefined): boolean {
    const { topics, revision } = this.#cluster.image;
    return !topics.has(id) && listing !== undefined && revision > listing.manifest.revision;
  }

  #onManifest(key: BucketKey, manifest: Manifest | undefined): void {
    const { world, swarm, bucket } = this.#cluster;
    const { partitionKey } = key;
    if (manifest === undefined)
      return world.fail(
        'rule manifest-is-contiguous',
        `the manifest of ${partitionKey} has a gap or an overlap`,
      );
    const before = this.#listings.get(partitionKey);
    for (const field of [
      'sequence',
      'leaderEpoch',
      'retainedOffset',
      'startOffset',
      'endOffset',
    ] as const)
      if (manifest[field] < (before?.manifest[field] ?? 0))
        world.fail(
          'rule manifest-is-contiguous',
          `the ${field} of ${partitionKey} went back to ${manifest[field]}`,
        );
    if (manifest.startOffset > 0) {
      // The queue's own checker decides which jobs may expire.
      if (!swarm.deletesRecords && key.topicId !== this.#jobsTopicId)
        world.fail(
          'rule local-or-in-manifest',
          `${partitionKey} has lost the records below ${manifest.startOffset}`,
        );
      world.reach('remote start raised');
    }

    const names = new PartitionBucket(bucket.mount(world.time.clock), key);
    const keys = new Set(manifest.pages.map((page) => names.keyOf(page, 'page')));
    const paged = manifest.pages.flatMap(
      (page) =>
        this.#restore(names.keyOf(page, 'page'), (bytes) => decodePage(bytes, page))?.objects ?? [],
    );
    if (paged.length > 0) world.reach('manifest page listed');
    for (const object of extentsFrom([...paged, ...manifest.objects], manifest.retainedOffset)) {
      const objectKey = names.keyOf(object, 'log');
      keys.add(objectKey);
      if (!before?.keys.has(objectKey)) this.#checkObject(partitionKey, objectKey, object);
    }
    this.#listings.set(partitionKey, { manifest, keys });
  }

  /** Checking once is enough, because rule listed-objects-never-change keeps a listed object as it is. */
  #checkObject(partitionKey: string, key: string, object: Extent): void {
    const { world } = this.#cluster;
    const batches = this.#restore(
      key,
      (bytes) =>
        decodeObjectIndex(bytes.subarray(object.bytes, object.bytes + object.indexBytes), object) &&
        decodeBlockBatches(bytes.subarray(0, object.bytes), object),
    );
    if (batches === undefined) return;
    const headers = [...batchHeaders(batches.bytes)];
    if (headers[0]?.baseOffset !== object.baseOffset)
      world.fail('rule manifest-is-contiguous', `${key} begins at another offset`);
    const wrong = headers.find((header) => !this.#committed.isCommitted(partitionKey, header));
    if (wrong !== undefined)
      world.fail(
        'rule manifest-is-contiguous',
        `${key} has an uncommitted batch at ${wrong.baseOffset}`,
      );
  }

  /** Reads an object as a restore at this very moment would. */
  #restore<Value>(key: string, decode: (bytes: Buffer) => Value | undefined): Value | undefined {
    const bytes = this.#cluster.bucket.objects.get(key);
    const value = bytes && decode(bytes);
    if (value === undefined)
      this.#cluster.world.fail(
        'rule bucket-holds-a-prefix',
        `${key} is listed, but a restore could not read it`,
      );
    return value;
  }
}

interface BucketKey extends TopicIdPartition {
  readonly partitionKey: string;
}

/** The partition to which a manifest or an object belongs. Undefined for any other key. */
export function parseBucketKey(key: string): BucketKey | undefined {
  const [folder, id = '', partition] = key.split('/');
  if (folder !== 'manifests' && folder !== 'data') return undefined;
  return {
    topicId: topicId(id),
    partition: partitionNumber(Number(partition)),
    partitionKey: `${id}/${partition}`,
  };
}
