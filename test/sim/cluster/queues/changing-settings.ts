/** An operator who keeps changing a queue's settings, and what the brokers have promised at each moment. */

import type { Client, QueueConfig } from '../../../../client/index.ts';
import type { QueueSettings } from '../../../../proto/model/settings/queue-settings.ts';
import type { SeededRandom } from '../../../../tools/testing/virtual/seeded-random.ts';
import type { QueuePromise } from '../../checkers/queue-history.ts';
import { choose } from '../../world.ts';
import type { SimCluster } from '../sim-cluster.ts';

const isPromised: Readonly<Record<QueuePromise, (settings: QueueSettings) => boolean>> = {
  order: ({ order }) => order === 'key',
  delays: ({ delays }) => delays,
  isolation: ({ readUncommitted }) => !readUncommitted,
};

export class ChangingSettings {
  readonly #cluster: SimCluster;
  readonly #queue: string;
  readonly #random: SeededRandom;
  readonly #sinceMs = new Map<QueuePromise, number>();

  constructor(cluster: SimCluster, queue: string, random: SeededRandom) {
    this.#cluster = cluster;
    this.#queue = queue;
    this.#random = random;
    cluster.world.watch({ name: 'queue settings', check: () => this.#observe() });
  }

  /**
   * Since when every running broker has known of a promise. A change that timed out may be applied at any
   * later time, so the operator's calls prove nothing.
   */
  promisedSinceMs(promise: QueuePromise): number {
    return this.#sinceMs.get(promise) ?? Infinity;
  }

  /** Waits a while, and makes one change. The lock duration stays, because the history depends on it. */
  async changeOnce({ admin }: Client, hasBacklog: () => boolean): Promise<void> {
    const random = this.#random;
    const { world, image } = this.#cluster;
    await world.sleep(random.below(1_000));
    const { order, delays, readUncommitted } = image.queues.get(this.#queue)?.settings ?? {};
    const otherOrder = { order: order === 'key' ? 'none' : 'key' } as const;
    const isolation = readUncommitted ? 'read_committed' : 'read_uncommitted';
    const change = choose<QueueConfig>(random, [
      otherOrder,
      otherOrder,
      { delays: !delays },
      { ...otherOrder, delays: !delays },
      { config: { 'share.isolation.level': isolation } },
      {
        attempts: choose(random, [1, 3, 5]),
        retry: { initialDelayMs: choose(random, [0, 50]), maxDelayMs: 200 },
        config: { 'share.partition.max.record.locks': choose(random, [20, 10_000]) },
      },
    ]);
    const hadBacklog = hasBacklog();
    await admin.alterQueue(this.#queue, change, { timeoutMs: 1_000 });
    if (hadBacklog) world.reach('operator: alter a queue with a backlog');
  }

  #observe(): void {
    const { brokers, world } = this.#cluster;
    const known = brokers.flatMap(
      ({ running }) => running?.broker?.metadata.image.queues.get(this.#queue)?.settings ?? [],
    );
    for (const promise of ['order', 'delays', 'isolation'] as const)
      if (known.every(isPromised[promise])) this.#sinceMs.getOrInsert(promise, world.time.now());
      else this.#sinceMs.delete(promise);
  }
}
