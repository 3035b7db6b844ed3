/** The share partitions that this broker leads: opened on demand, and closed with their leadership. */

import { type MetadataImage, type QueueImage } from '../../proto/metadata/image.ts';
import { groupSubject } from '../../proto/model/cluster/event-subjects.ts';
import type { DroppedRecords } from '../../proto/model/coordination/delivery.ts';
import { type ErrorCode, HighwaterError } from '../../proto/model/errors.ts';
import {
  createFailure,
  errorToFailure,
  type Failure,
  failureToError,
} from '../../proto/model/failure.ts';
import { producerId, type TopicIdPartition } from '../../proto/model/ids.ts';
import { type Steps } from '../../proto/model/primitives/steps.ts';
import { DeadlineTimer } from '../../proto/runtime/clock.ts';
import type { Logger } from '../../proto/runtime/logger.ts';
import { MemoryBudget } from '../../proto/runtime/memory-budget.ts';
import { RateLimitedLogger } from '../../proto/runtime/rate-limited-logger.ts';
import { schedulerOf } from '../../proto/runtime/scheduler.ts';
import { slicedJob } from '../../proto/runtime/sliced-work.ts';
import type { ControllerGateway } from '../cluster/controller-gateway.ts';
import { brokerShuttingDown } from '../cluster/metadata-source.ts';
import type { ParticipantHost } from '../coordinator/transaction/participant-host.ts';
import { parseShareKey, shareKey } from './core/share-store.ts';
import { ChunkCache } from './record-source.ts';
import { ShareLeader, type ShareLeaderOptions, type ShareTask } from './share-leader.ts';
import { ShareOpener } from './share-opener.ts';

export interface ShareLeadersOptions
  extends Omit<ShareLeaderOptions, 'cache' | 'onDropped' | 'onTaskFailed'> {
  readonly logger: Logger;
  readonly controller: Pick<ControllerGateway, 'reportDroppedRecords'>;
}

const sweepIntervalMs = 1_000;
/** A share partition is charged only once its coordinator has accepted it, so few may wait for that. */
const maxLoadingPerOwner = 1_024;
const taskFailures: Readonly<Record<ShareTask, string>> = {
  scan: 'Cannot read records for a queue; retrying.',
  age: "Cannot read a queue's oldest record; retrying.",
  bucket:
    'Cannot read records of a queue from remote storage; retrying. Local records are still delivered.',
  store: "Cannot store a queue's state; records in flight will be delivered again.",
  'dead-letters':
    "Cannot write dead letters; retrying. Check that the dead-letter topic exists and accepts writes from the route's owner.",
};
/** Failures that a worker can act on. Others concern `__queues` or a read, and would mislead it. */
const workerErrors: readonly ErrorCode[] = [
  'UNKNOWN_QUEUE',
  'UNSUPPORTED_COMPRESSION',
  'CORRUPT_LOG',
  'INTERNAL',
];

export class ShareLeaders {
  readonly #options: ShareLeadersOptions & ShareLeaderOptions;
  readonly #leaders = new Map<string, ShareLeader>();
  readonly #refreshAll: () => void;
  readonly #timer: DeadlineTimer;
  readonly #log: RateLimitedLogger;
  readonly #opener: ShareOpener;
  /** The number of share partitions that are loading, by owner. */
  readonly #loading = new MemoryBudget();

  constructor(options: ShareLeadersOptions) {
    this.#log = new RateLimitedLogger(options.logger, options.clock, {
      windowMs: 60_000,
      overflow: 'count',
    });
    const job = {
      lane: schedulerOf(options.clock).background,
      operation: 'queue-maintenance',
      isActive: () => !options.metadata.isClosed,
    };
    this.#timer = new DeadlineTimer(
      options.clock,
      slicedJob(job, () => this.#sweep()),
    );
    this.#refreshAll = slicedJob(job, () => this.#refreshEach());

    this.#opener = new ShareOpener({
      ...options,
      isOpen: (id) => this.#leaders.get(shareKey(id))?.isClosed === false,
      open: async (queue, id) => {
        const leader = this.open(queue, id);
        if (!(leader instanceof ShareLeader)) throw failureToError(leader);
        await leader.loaded();
      },
    });
    this.#options = {
      ...options,
      cache: new ChunkCache(),

      onDropped: (leader, dropped) => this.#reportDropped(leader, dropped),
      onTaskFailed: ({ queue, ref }, task, { code, message }) =>
        this.#log.warn(
          'queue-task-failed',
          taskFailures[task],
          { queue: queue.name, ...ref, task, code, error: message },
          task,
        ),
    };
  }

  all(): ShareLeader[] {
    return [...this.#leaders.values()].filter(({ isClosed }) => !isClosed);
  }

  /** Returns the share partition, which may still be loading, or why this broker cannot serve it. */
  open(queue: QueueImage, { topicId, partition }: TopicIdPartition): ShareLeader | Failure {
    const key = shareKey({ queueId: queue.queueId, topicId, partition });
    const known = this.#leaders.get(key);
    known?.refresh();
    if (known?.isClosed === false) return known;
    const found = this.#options.logs.findLed({ topicId, partition });
    if (found.kind === 'failed') return found.failure;
    const loading = this.#loading.open(queue.charge.owner);
    if (loading.connectionUsed >= maxLoadingPerOwner)
      return createFailure('LEADER_NOT_AVAILABLE', {
        message: `${maxLoadingPerOwner} queue partitions of the same owner are loading; retry later`,
      });
    const leader = new ShareLeader(queue, found, this.#options);
    loading.charge(1);
    const release = () => loading.close();
    leader.loaded().then(release, release);
    this.#leaders.set(key, leader);
    return leader;
  }

  /** Like `open`, for another broker's call. Its metadata may be ahead, so every error is retriable. */
  openByKey(key: string): ShareLeader {
    const id = parseShareKey(key);
    const queue = queueWithId(this.#options.metadata.image, id.queueId);
    const leader = queue && this.open(queue, id);
    if (leader instanceof ShareLeader) return leader;
    throw new HighwaterError(
      'NOT_LEADER',
      leader?.message ?? "the queue is not in this broker's metadata",
    );
  }

  /** Translates an error of a share partition for a worker. */
  explain(leader: ShareLeader, caught: unknown): Failure {
    const found = this.#options.logs.findLed(leader.id);
    if (found.kind === 'failed') return found.failure;
    const { code, message } = HighwaterError.from(caught);
    if (workerErrors.includes(code)) return errorToFailure(caught);
    return createFailure('LEADER_NOT_AVAILABLE', {
      message: `queue "${leader.queue.name}" is unavailable on this partition: ${message}`,
      details: { cause: code },
    });
  }

  onMetadataChanged(): void {
    const { metadata } = this.#options;
    if (metadata.isClosed) {
      const reason = brokerShuttingDown();
      for (const leader of this.#leaders.values()) leader.close(reason);
    } else this.#refreshAll();
    this.#opener.request();
    this.#scheduleSweep();
  }

  /** This may lag, because a share partition is also refreshed whenever it is used. */
  *#refreshEach(): Steps {
    for (const leader of this.#leaders.values()) {
      leader.refresh();
      yield 1;
    }
  }

  #scheduleSweep(): void {
    const { clock, metadata } = this.#options;
    if (metadata.isClosed) this.#timer.cancel();
    else if (metadata.image.queues.size > 0) this.#timer.arm(clock.now() + sweepIntervalMs);
  }

  *#sweep(): Steps {
    for (const [key, leader] of this.#leaders) {
      if (leader.isClosed) {
        this.#leaders.delete(key);
        this.#opener.retryAfter(leader.failure);
        continue;
      }
      leader.retry();
      if (leader.isFull)
        this.#log.warn(
          'queue-memory-full',
          'Too many records of a queue wait for their time or key. Later records are not delivered until some finish.',
          { queue: leader.queue.name, ...leader.ref },
        );
      yield 20;
    }
    void this.#opener.runIfDue();
    this.#scheduleSweep();
  }

  #reportDropped({ queue, ref }: ShareLeader, dropped: DroppedRecords): void {
    const report = { queue: queue.name, ...ref, ...dropped };
    this.#options.logger.warn(
      'queue-records-dropped',
      "Records were deleted before a queue had finished them. Raise the topic's retention or queue.retention.extension.ms, or add workers.",
      report,
    );
    this.#options.controller.reportDroppedRecords(report);
  }
}

/** Lets transactions acknowledge records. `leaders` is late, because the API needs the coordinators. */
export function queueHost(
  leaders: () => ShareLeaders,
  image: () => MetadataImage,
): ParticipantHost {
  return {
    locate(key) {
      const id = parseShareKey(key);
      return queueWithId(image(), id.queueId) && image().topics.has(id.topicId) ? id : undefined;
    },
    open(key) {
      const leader = leaders().openByKey(key);
      return {
        term: leader,
        unresolved(producer) {
          const staged = leader
            .update((share) => share.transactions())
            .find((each) => each.producerId === producer);
          return staged && { ...staged, token: staged };
        },
        applyMarker(marker) {
          leader.update((share) =>
            share.endTransaction(producerId(marker.producerId), marker.outcome === 'commit'),
          );
          return leader.commit();
        },
        waitUntilReplicated: () => leader.commit(),
      };
    },
    *unresolved() {
      for (const { id, share } of leaders().all())
        for (const staged of share?.transactions() ?? [])
          yield [shareKey(id), { ...staged, token: staged }];
    },
    describe: (key) => groupSubject(queueWithId(image(), parseShareKey(key).queueId)?.name ?? key),
  };
}

function queueWithId(image: MetadataImage, queueId: string): QueueImage | undefined {
  for (const queue of image.queues.values()) if (queue.queueId === queueId) return queue;
  return undefined;
}
