/**
 * Opens the share partitions that queues' settings name and this broker leads, because dead letters,
 * metrics and the retention event must not depend on a worker being there.
 *
 * Queues times partitions can be far more than a node can hold. It therefore opens a few at a time,
 * and only those that the coordinator has stored or has room for.
 */

import { type QueueImage, topicNamed } from '../../proto/metadata/image.ts';
import { isOverStateQuota } from '../../proto/model/limits/client-state.ts';
import type { Steps } from '../../proto/model/primitives/steps.ts';
import { forEachConcurrent } from '../../proto/runtime/concurrency.ts';
import { schedulerOf } from '../../proto/runtime/scheduler.ts';
import { runSteps } from '../../proto/runtime/sliced-work.ts';
import { type ShareId, shareKey } from './core/share-store.ts';
import type { ShareLeaderOptions } from './share-leader.ts';
import { listShares } from './share-session.ts';

interface ShareOpenerOptions
  extends Pick<ShareLeaderOptions, 'clock' | 'metadata' | 'calls' | 'logs'> {
  readonly isOpen: (id: ShareId) => boolean;
  /** Resolves once the share partition has loaded. */
  open(queue: QueueImage, id: ShareId): Promise<void>;
}

const concurrency = { queues: 16, partitions: 8 };
/** How soon a queue that was refused a partition notices that its owner has room again. */
const refusalRetryMs = 10_000;
/** The cost of listing a queue's state and being refused. With a local coordinator, neither yields. */
const attemptMicros = 2_000;

export class ShareOpener {
  readonly #options: ShareOpenerOptions;
  /** When to look for unopened partitions next. */
  #dueMs = Number.POSITIVE_INFINITY;
  #isRunning = false;

  constructor(options: ShareOpenerOptions) {
    this.#options = options;
  }

  /** Notes that a partition may be led here without being open. */
  request(afterMs = 0): void {
    this.#dueMs = Math.min(this.#dueMs, this.#options.clock.now() + afterMs);
  }

  /** Notes that a share partition failed to load, or has closed. */
  retryAfter(error: unknown): void {
    this.request(isOverStateQuota(error) ? refusalRetryMs : 0);
  }

  /** Called periodically. Never rejects. */
  async runIfDue(): Promise<void> {
    const { clock, metadata } = this.#options;
    if (this.#isRunning || clock.now() < this.#dueMs) return;
    this.#dueMs = Number.POSITIVE_INFINITY;
    this.#isRunning = true;
    await forEachConcurrent(metadata.image.queues.values(), concurrency.queues, (queue) =>
      this.#openQueue(queue).catch((error: unknown) => this.retryAfter(error)),
    );
    this.#isRunning = false;
  }

  async #openQueue(queue: QueueImage): Promise<void> {
    const lane = schedulerOf(this.#options.clock).background;
    const unopened = await runSteps(lane, this.#findUnopened(queue));
    if (unopened.length === 0) return;
    const stored = await this.#listStored(queue);
    let isRefused = false;
    const open = async (id: ShareId): Promise<void> => {
      if (this.#options.metadata.isClosed || (isRefused && !stored.has(shareKey(id)))) return;
      await this.#options.open(queue, id).catch((error: unknown) => {
        isRefused ||= isOverStateQuota(error);
        this.retryAfter(error);
      });
    };
    // One new partition goes first, to find out whether there is room.
    const firstNew = unopened.find((id) => !stored.has(shareKey(id)));
    if (firstNew !== undefined) await open(firstNew);
    await forEachConcurrent(
      unopened.filter((id) => id !== firstNew),
      concurrency.partitions,
      open,
    );
  }

  *#findUnopened({ queueId, settings }: QueueImage): Steps<ShareId[]> {
    const { metadata, logs, isOpen } = this.#options;
    const all = settings.topics
      .flatMap((name) => topicNamed(metadata.image, name) ?? [])
      .flatMap(({ topicId, partitions }) =>
        Array.from(partitions.keys(), (partition) => ({ queueId, topicId, partition })),
      );
    const unopened = all.filter((id) => logs.isLeader(id) && !isOpen(id));
    yield 1 + all.length + (unopened.length > 0 ? attemptMicros : 0);
    return unopened;
  }

  async #listStored({ queueId }: QueueImage): Promise<ReadonlySet<string>> {
    const shares = await listShares(this.#options, queueId);
    return new Set(shares.map(({ share }) => share));
  }
}
