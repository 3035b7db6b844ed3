/**
 * Removes the objects that a partition's manifest no longer lists, and those of failed uploads. It runs
 * on the leader, and works from what it finds in the bucket, so nothing is forgotten in a crash
 * (rule bucket-catches-up).
 */
import type { Manifest } from '../../proto/generated/highwater/tiering/v1/bucket.ts';
import type { ArchiveKey } from './partition-bucket.ts';
import type { TieringContext } from './tiering-context.ts';

/** A former leader's upload can land at any time, so even a quiet partition is listed this often. */
const gracePeriodsPerListing = 12;

export class OrphanCleaner {
  readonly #context: TieringContext;
  readonly #key: ArchiveKey;
  /** The manifest whose orphans are removed once its grace period has passed. */
  #pending: { readonly manifest: Manifest; readonly dueMs: number } | undefined;
  #nextListingMs = 0;
  #isRemoving = false;

  constructor(context: TieringContext, key: ArchiveKey) {
    this.#context = context;
    this.#key = key;
  }

  /** Call after writing a manifest that may have orphaned objects. */
  expectOrphans(): void {
    this.#nextListingMs = 0;
  }

  check(manifest: Manifest): void {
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
      await context.cleanups.run(async () => {
        await context.options.ownerGeneration();
        await context.bucket(this.#key).removeOrphans(manifest);
      });
    } catch (error) {
      context.report('cleanup', error, this.#key);
      this.expectOrphans();
    }
    this.#pending = undefined;
    this.#isRemoving = false;
  }
}
