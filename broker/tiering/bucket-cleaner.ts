/**
 * Removes what the bucket no longer needs. Both cleaners work from what they find there, so
 * nothing is forgotten in a crash or an outage (L13).
 */
import type { Manifest } from '../../proto/generated/highwater/tiering/v1/bucket.ts';
import type { TopicIdPartition } from '../../proto/model/ids.ts';
import type { ObjectStore } from '../../proto/runtime/object-store.ts';
import { markDeleted } from './core/manifest.ts';
import { isTopicDeleted } from './core/tiering-policy.ts';
import { listManifests } from './partition-bucket.ts';
import type { TieringContext } from './tiering-context.ts';

/** A former leader's upload can land at any time, so even a quiet partition is listed this often. */
const gracePeriodsPerListing = 12;

/** On a leader: removes expired objects, and those of failed uploads. */
export class OrphanCleaner {
  readonly #context: TieringContext;
  readonly #key: TopicIdPartition;
  /** The manifest whose orphans are removed once its grace period has passed. */
  #pending: { readonly manifest: Manifest; readonly dueMs: number } | undefined;
  #nextListingMs = 0;
  #isRemoving = false;

  constructor(context: TieringContext, key: TopicIdPartition) {
    this.#context = context;
    this.#key = key;
  }

  /** Call after writing a manifest that may have orphaned objects. */
  expectOrphans(): void {
    this.#nextListingMs = 0;
  }

  tick(manifest: Manifest): void {
    const { clock, limits } = this.#context;
    const nowMs = clock.now();
    if (this.#pending !== undefined) {
      if (nowMs >= this.#pending.dueMs && !this.#isRemoving)
        void this.#remove(this.#pending.manifest);
    } else if (nowMs >= this.#nextListingMs) {
      this.#pending = { manifest, dueMs: nowMs + limits.orphanGraceMs };
      this.#nextListingMs = nowMs + gracePeriodsPerListing * limits.orphanGraceMs;
    }
  }

  async #remove(manifest: Manifest): Promise<void> {
    const context = this.#context;
    this.#isRemoving = true;
    try {
      await context.cleanups.run(() => context.bucket(this.#key).removeOrphans(manifest));
    } catch (error) {
      context.report('cleanup', error, this.#key);
      this.expectOrphans();
    }
    this.#pending = undefined;
    this.#isRemoving = false;
  }
}

/**
 * Marks the manifests of deleted topics, and removes the partitions whose grace period has passed.
 * Only the active broker with the lowest ID does the work, though several at once would be safe.
 */
export async function cleanDeletedTopics(
  context: TieringContext,
  store: ObjectStore,
): Promise<void> {
  const { options } = context;
  const { brokers, topics } = options.image();
  const active = brokers.values().filter(({ state }) => state === 'active');
  if (Math.min(...active.map(({ nodeId }) => nodeId)) !== options.nodeId) return;
  for await (const key of listManifests(store, (topicId) => !topics.has(topicId)))
    await cleanIfDeleted(context, key).catch((error: unknown) =>
      context.report('cleanup', error, key),
    );
}

async function cleanIfDeleted(context: TieringContext, key: TopicIdPartition): Promise<void> {
  const { options, limits, logger, clock } = context;
  const bucket = context.bucket(key);
  const stored = await bucket.readManifest();
  if (stored === undefined || !isTopicDeleted(key.topicId, stored.manifest, options.image()))
    return;
  const { deletedAtMs } = stored.manifest;
  if (deletedAtMs === undefined) {
    await bucket.writeManifest(markDeleted(stored.manifest, clock.wall()), stored.version);
  } else if (options.expiryTime() >= deletedAtMs + limits.deletedTopicGraceMs) {
    await bucket.removeAll();
    logger.info(
      'remote-partition-removed',
      'Removed a partition of a deleted topic from remote storage.',
      { ...key },
    );
  }
}
