/**
 * Gives each replica of a tiered topic its remote part, and drives their background work. A broker
 * without a bucket or tiered topics runs no timer.
 */

import { HighwaterError } from '../../proto/model/errors.ts';
import { DeadlineTimer } from '../../proto/runtime/clock.ts';
import { ObjectStoreError } from '../../proto/runtime/object-store.ts';
import { inSlices } from '../../proto/runtime/time-slicing.ts';
import type { PartitionDriver } from '../replication/partition-driver.ts';
import type { RemoteTiers } from '../replication/replica-manager.ts';
import { cleanDeletedTopics } from './bucket-cleaner.ts';
import { writeMarker } from './bucket-marker.ts';
import { TieredPartition } from './tiered-partition.ts';
import { TieringContext, type TieringCounts, type TieringOptions } from './tiering-context.ts';

export class TieringManager implements RemoteTiers {
  readonly #context: TieringContext;
  readonly #partitions = new Map<PartitionDriver, TieredPartition>();
  readonly #tickTimer: DeadlineTimer;
  readonly #cleanupTimer: DeadlineTimer;
  #isClosed = false;

  constructor(options: TieringOptions) {
    this.#context = new TieringContext(options);
    this.#tickTimer = new DeadlineTimer(options.clock, () => void this.#tick());
    this.#cleanupTimer = new DeadlineTimer(options.clock, () => void this.#cleanUp());
    void this.#cleanUp();
  }

  get counts(): TieringCounts {
    return this.#context.counts;
  }

  /** Makes this broker's bucket the one that all brokers must use. */
  async markBucket(): Promise<void> {
    const { store, clusterId } = this.#context;
    try {
      await writeMarker(store, clusterId);
    } catch (error) {
      if (!(error instanceof ObjectStoreError)) throw error;
      const code = error.kind === 'unavailable' ? 'REMOTE_STORAGE_UNAVAILABLE' : 'INVALID_CONFIG';
      throw new HighwaterError(code, `remote storage is not ready: ${error.message}`);
    }
  }

  update(replica: PartitionDriver): void {
    let partition = this.#partitions.get(replica);
    if (partition === undefined) {
      partition = new TieredPartition(this.#context, replica);
      this.#partitions.set(replica, partition);
      replica.log.attachRemote(partition);
    }
    partition.onMetadata();
    this.#arm(this.#tickTimer, this.#context.limits.tickMs);
  }

  remove(replica: PartitionDriver): void {
    this.#partitions.get(replica)?.stop();
    this.#partitions.delete(replica);
  }

  close(): void {
    this.#isClosed = true;
    this.#tickTimer.cancel();
    this.#cleanupTimer.cancel();
    for (const replica of this.#partitions.keys()) this.remove(replica);
  }

  async #tick(): Promise<void> {
    const { clock, limits } = this.#context;
    for await (const replica of inSlices([...this.#partitions.keys()], clock))
      this.#partitions.get(replica)?.tick();
    if (this.#partitions.size > 0) this.#arm(this.#tickTimer, limits.tickMs);
  }

  async #cleanUp(): Promise<void> {
    const context = this.#context;
    const { store, retentionCheckMs } = context.options;
    if (store === undefined) return;
    await cleanDeletedTopics(context, store).catch((error: unknown) =>
      context.report('cleanup', error),
    );
    this.#arm(this.#cleanupTimer, retentionCheckMs);
  }

  #arm(timer: DeadlineTimer, delayMs: number): void {
    if (!this.#isClosed) timer.arm(this.#context.clock.now() + delayMs);
  }
}
