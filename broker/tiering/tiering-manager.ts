/**
 * Gives each replica of a tiered topic its remote part, and drives their background work. A broker
 * without tiered topics runs no timer.
 */

import type { TopicImage } from '../../proto/metadata/image.ts';
import { DeadlineTimer } from '../../proto/runtime/clock.ts';
import { schedulerOf } from '../../proto/runtime/scheduler.ts';
import type { PartitionDriver } from '../replication/partition-driver.ts';
import type { RemoteTiers } from '../replication/replica-manager.ts';
import { TieredPartition } from './tiered-partition.ts';
import { TieringContext, type TieringCounts, type TieringOptions } from './tiering-context.ts';

export class TieringManager implements RemoteTiers {
  readonly #context: TieringContext;
  readonly #partitions = new Map<PartitionDriver, TieredPartition>();
  readonly #timer: DeadlineTimer;
  #isClosed = false;

  constructor(options: TieringOptions) {
    this.#context = new TieringContext(options);
    this.#timer = new DeadlineTimer(options.clock, () => void this.#checkAll());
  }

  get counts(): TieringCounts {
    return this.#context.counts;
  }

  update(replica: PartitionDriver, { settings, tierEpoch }: TopicImage): void {
    if (this.#isClosed) return;
    if (this.#partitions.get(replica)?.key.tierEpoch !== tierEpoch) this.remove(replica);
    if (!settings.isTiered) {
      replica.reader.remote = undefined;
      return;
    }
    let partition = this.#partitions.get(replica);
    if (partition === undefined) {
      partition = new TieredPartition(this.#context, replica, tierEpoch);
      this.#partitions.set(replica, partition);
      replica.reader.remote = partition;
    }
    partition.onMetadata();
    this.#armTimer();
  }

  remove(replica: PartitionDriver): void {
    this.#partitions.get(replica)?.stop();
    this.#partitions.delete(replica);
  }

  /** Uploads the last records of the partitions that no other broker has taken over, and closes. */
  async stop(timeoutMs: number): Promise<void> {
    const { clock, logger, options } = this.#context;
    const partitions = options.store === undefined ? [] : [...this.#partitions.values()];
    this.close();
    const wait = { clock, deadlineMs: clock.now() + timeoutMs };
    const uploads: Promise<boolean>[] = [];
    const lane = schedulerOf(clock).background;
    for (const partition of partitions) {
      if (lane.mustYield(100)) await lane.yield();
      uploads.push(partition.uploadTail(wait));
    }
    const failed = (await Promise.all(uploads)).filter((isUploaded) => !isUploaded).length;
    if (failed > 0)
      logger.warn(
        'remote-tail-not-uploaded',
        'Shutting down with records that are not in remote storage. Keep the data directory.',
        { partitions: failed, timeoutMs },
      );
  }

  close(): void {
    this.#isClosed = true;
    this.#timer.cancel();
    for (const replica of this.#partitions.keys()) this.remove(replica);
  }

  async #checkAll(): Promise<void> {
    const lane = schedulerOf(this.#context.clock).background;
    for (const replica of [...this.#partitions.keys()]) {
      if (lane.mustYield(100)) await lane.yield();
      this.#partitions.get(replica)?.check();
    }
    if (this.#partitions.size > 0) this.#armTimer();
  }

  #armTimer(): void {
    const { clock, limits } = this.#context;
    this.#timer.arm(clock.now() + limits.checkMs);
  }
}
