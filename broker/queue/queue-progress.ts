/** Inspects and moves a queue's position in its partitions, from any broker. The caller authorizes. */

import {
  type ChangeShareJobRequest,
  type ListShareJobsRequest,
  ShareBlockValue,
} from '../../proto/generated/highwater/queue/v1/records.ts';
import type { ListJobsResponse } from '../../proto/generated/highwater/v1/queue.ts';
import { brokerMethods } from '../../proto/link/methods.ts';
import { type MetadataImage, type QueueImage } from '../../proto/metadata/image.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import { errorToFailure, type Failure, failureToError } from '../../proto/model/failure.ts';
import type { TopicId, TopicIdPartition } from '../../proto/model/ids.ts';
import { invariant } from '../../proto/model/invariant.ts';
import { isOverStateQuota } from '../../proto/model/limits/client-state.ts';
import { leaderEpoch, type Offset, offset, type Revision } from '../../proto/model/offset.ts';
import { encodeStored } from '../../proto/model/primitives/stored.ts';
import type { Clock } from '../../proto/runtime/clock.ts';
import { forEachConcurrent } from '../../proto/runtime/concurrency.ts';
import type { BrokerCalls } from '../cluster/broker-calls.ts';
import { type MetadataSource, waitForRevision } from '../cluster/metadata-source.ts';
import { blockOf } from './core/record-table.ts';
import { type RestoredProgress, toStoredBlocks } from './core/restored-progress.ts';
import { parseShareKey, type SharePosition, shareKey } from './core/share-store.ts';
import { changeJob, listJobs } from './share-jobs.ts';
import type { ShareLeader, ShareStats } from './share-leader.ts';
import type { ShareLeaders } from './share-leaders.ts';
import { listShares, queueCallTimeoutMs } from './share-session.ts';

export interface QueuePartitionStats extends TopicIdPartition, ShareStats {
  /** Set if the leader did not respond. Only `startOffset` and `dead` are known then. */
  readonly failure?: Failure;
}

interface QueueProgressOptions {
  readonly clock: Clock;
  readonly calls: BrokerCalls;
  readonly metadata: MetadataSource;
  readonly shareLeaders: ShareLeaders;
}

const concurrency = 32;
/** A change may have to wait for `__queues` to be created. */
const changeTimeout = { timeoutMs: 3 * queueCallTimeoutMs };
const readTimeout = { timeoutMs: queueCallTimeoutMs };

export class QueueProgress {
  readonly #options: QueueProgressOptions;

  constructor(options: QueueProgressOptions) {
    this.#options = options;
    options.calls.handle(brokerMethods.describeShare, ({ share, revision }, { deadlineMs }) =>
      this.#withLeader(share, async (leader) => {
        if (revision !== undefined) await waitForRevision(options, revision, deadlineMs);
        leader.refresh();
        // The counts are most needed when the log cannot be read.
        await leader.measureAge().catch(() => undefined);
        const stats = leader.stats();
        invariant(stats !== undefined, 'a loaded share partition has statistics');
        return stats;
      }),
    );
    options.calls.handle(brokerMethods.listShareJobs, (request) =>
      this.#withLeader(request.share, (leader) => listJobs(leader, request)),
    );
    options.calls.handle(brokerMethods.changeShareJob, async (request) => {
      const refusal = await this.#withLeader(request.share, (leader) => changeJob(leader, request));
      if (refusal !== undefined) throw refusal;
      return {};
    });
    options.calls.handle(brokerMethods.resetShare, (request) =>
      this.#withLeader(request.share, (leader) => leader.reset(request.offset).then(() => ({}))),
    );
    options.calls.handle(brokerMethods.restoreShare, ({ share, position, ...restored }) =>
      this.#withLeader(share, (leader) => leader.replace(position, restored).then(() => ({}))),
    );
  }

  /** Fixes where the queue starts in partitions that it has not read yet. The first receive would too. */
  async initialize(queue: string, partitions: readonly TopicIdPartition[]): Promise<void> {
    await forEachConcurrent(partitions, concurrency, async (partition) => {
      await this.#options.calls.toLeader(
        partition,
        brokerMethods.describeShare,
        { share: this.#keyOf(queue, partition) },
        changeTimeout,
      );
    });
  }

  /** Describes every partition in which the queue has a position, once its leader knows `revision`. */
  async describe(queue: string, revision?: Revision): Promise<QueuePartitionStats[]> {
    const { calls, metadata } = this.#options;
    const results: QueuePartitionStats[] = [];
    await forEachConcurrent(
      [...(await this.#list(queue)).entries()],
      concurrency,
      async ([index, { id, share, position }]) => {
        const { topicId, partition } = id;
        const hasLeader =
          metadata.image.topics.get(topicId)?.partitions.get(partition)?.leader !== undefined;
        const stats = await calls
          .toLeader(
            id,
            brokerMethods.describeShare,
            { share, revision },
            hasLeader ? readTimeout : { timeoutMs: 0 },
          )
          .catch((caught: unknown) => ({
            ...storedStats(position),
            failure: errorToFailure(caught),
          }));
        results[index] = { topicId, partition, ...stats };
      },
    );
    return results;
  }

  /** Whether the queue has a position in a topic. */
  async hasStarted(queue: string, topicId: TopicId): Promise<boolean> {
    return (await this.#list(queue)).some(({ id }) => id.topicId === topicId);
  }

  listJobs(
    queue: string,
    partition: TopicIdPartition,
    page: Omit<ListShareJobsRequest, 'share'>,
  ): Promise<ListJobsResponse> {
    const request = { ...page, share: this.#keyOf(queue, partition) };
    return this.#options.calls.toLeader(
      partition,
      brokerMethods.listShareJobs,
      request,
      readTimeout,
    );
  }

  async changeJob(
    queue: string,
    partition: TopicIdPartition,
    change: Omit<ChangeShareJobRequest, 'share'>,
  ): Promise<void> {
    const request = { ...change, share: this.#keyOf(queue, partition) };
    await this.#options.calls.toLeader(
      partition,
      brokerMethods.changeShareJob,
      request,
      readTimeout,
    );
  }

  /** Forgets the partition's state, and starts again at an offset. */
  async reset(queue: string, partition: TopicIdPartition, start: Offset): Promise<void> {
    await this.#options.calls.toLeader(
      partition,
      brokerMethods.resetShare,
      { share: this.#keyOf(queue, partition), offset: start },
      changeTimeout,
    );
  }

  /** Sets a part of the partition's state from a backup. */
  async restore(queue: string, partition: TopicIdPartition, part: RestoredProgress): Promise<void> {
    const blocks = toStoredBlocks(part).map(({ block, runs }) => ({
      block,
      value: encodeStored(ShareBlockValue, { runs }),
    }));
    const { startOffset, endOffset: scanOffset, leaderEpoch: scanEpoch, deadCount } = part;
    const request = {
      share: this.#keyOf(queue, partition),
      position: { startOffset, scanOffset, scanEpoch, deadCount },
      fromBlock: blockOf(part.fromOffset),
      blocks,
    };
    await this.#options.calls.toLeader(
      partition,
      brokerMethods.restoreShare,
      request,
      changeTimeout,
    );
  }

  /** Forgets the queue's state in a topic. That of a deleted queue or topic goes by itself. */
  async delete(queue: string, topicId: TopicId): Promise<void> {
    const shares = (await this.#list(queue)).filter(({ id }) => id.topicId === topicId);
    await forEachConcurrent(shares, concurrency, async ({ id, share }) => {
      await this.#options.calls.toLeader(id, brokerMethods.resetShare, { share }, changeTimeout);
    });
  }

  async #list(queue: string) {
    const { metadata } = this.#options;
    const { queueId } = requireQueue(metadata.image, queue);
    const shares = await listShares(this.#options, queueId);
    return shares
      .map((listing) => ({ ...listing, id: parseShareKey(listing.share) }))
      .filter(({ id }) => metadata.image.topics.has(id.topicId))
      .sort((a, b) => a.id.partition - b.id.partition);
  }

  #keyOf(queue: string, partition: TopicIdPartition): string {
    return shareKey({
      ...partition,
      queueId: requireQueue(this.#options.metadata.image, queue).queueId,
    });
  }

  async #withLeader<Result>(
    share: string,
    use: (leader: ShareLeader) => Promise<Result>,
  ): Promise<Result> {
    const { shareLeaders } = this.#options;
    const leader = shareLeaders.openByKey(share);
    try {
      await leader.loaded();
      return await use(leader);
    } catch (caught) {
      // A worker only skips such a partition, but an administrator must not retry.
      if (isOverStateQuota(caught)) throw caught;
      throw failureToError(shareLeaders.explain(leader, caught));
    }
  }
}

function storedStats(position: SharePosition | undefined): ShareStats {
  const { startOffset = offset(0), deadCount = 0 } = position ?? {};
  return {
    leaderEpoch: leaderEpoch(0),
    startOffset,
    endOffset: startOffset,
    ready: 0,
    inFlight: 0,
    delayed: 0,
    dead: deadCount,
  };
}

export function requireQueue(image: MetadataImage, name: string): QueueImage {
  const queue = image.queues.get(name);
  if (queue !== undefined) return queue;
  throw new HighwaterError('UNKNOWN_QUEUE', `queue "${name}" does not exist`, {
    details: { queue: name },
  });
}
