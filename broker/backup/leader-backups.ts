/**
 * Does the work of a recovery point on the leaders of partitions: reports their bounds, copies the
 * state of coordinators, and stores records. Every call may be repeated.
 */

import { type OffsetCopy, ProgressCopy } from '../../proto/generated/highwater/backup/v1/copies.ts';
import type {
  CopyShardRequest,
  ReadLogBoundsRequest,
  ReadLogBoundsResponse,
  StoredRange,
  StoreLogRequest,
  StoreLogResponse,
} from '../../proto/generated/highwater/peer/v1/backup.ts';
import { brokerMethods } from '../../proto/link/methods.ts';
import { partitionOf, topicNamed } from '../../proto/metadata/image.ts';
import { groupsTopic } from '../../proto/metadata/topic-name.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import { type NodeId, parsePartitionKey, type TopicIdPartition } from '../../proto/model/ids.ts';
import type { Offset } from '../../proto/model/offset.ts';
import type { Clock } from '../../proto/runtime/clock.ts';
import { Semaphore } from '../../proto/runtime/concurrency.ts';
import type { Random } from '../../proto/runtime/random.ts';
import { schedulerOf } from '../../proto/runtime/scheduler.ts';
import { type WaitOptions, waitUntil } from '../../proto/runtime/wait-until.ts';
import type { BrokerCalls } from '../cluster/broker-calls.ts';
import type { MetadataSource } from '../cluster/metadata-source.ts';
import type { GroupCoordinator } from '../coordinator/group/group-coordinator.ts';
import type { GroupCoordinators } from '../coordinator/group/group-coordinators.ts';
import type { QueueCoordinators } from '../queue/queue-coordinators.ts';
import type { Leadership, Partition } from '../replication/partition.ts';
import type { RemoteTier } from '../replication/remote-tier.ts';
import { toRemoteError } from '../tiering/object-store/object-store.ts';
import { CopySlots, LogCopier } from './log-copier.ts';
import type { Ownership } from './ownership.ts';

export interface LeaderBackupsOptions {
  readonly nodeId: NodeId;
  readonly clock: Clock;
  readonly random: Random;
  readonly calls: BrokerCalls;
  readonly metadata: MetadataSource;
  /** Undefined if the broker has no bucket. */
  readonly ownership: Ownership | undefined;
  readonly retentionMs: number;
  readonly groups: Pick<GroupCoordinators, 'at'>;
  readonly queues: Pick<QueueCoordinators, 'at'>;
  findReplica(key: TopicIdPartition): Partition | undefined;
}

interface Led {
  readonly replica: Partition;
  readonly leadership: Leadership;
}

/** A copy can outlast many calls. */
interface CopyJob {
  readonly leadership: Leadership;
  readonly copier: LogCopier;
  running?: Promise<unknown> | undefined;
  result?:
    | { readonly sequence: number; readonly outcome: StoredRange | HighwaterError }
    | undefined;
}

/** A call returns after this long even if it is still waiting, to say what for. */
const longPollMs = 1_000;

export class LeaderBackups {
  readonly #options: LeaderBackupsOptions;
  readonly #slots = new CopySlots();
  readonly #stateCopies = new Semaphore(4);
  readonly #jobs = new WeakMap<Partition, CopyJob>();
  /** The last page of each coordinator, and its log end before that was read. */
  readonly #statePages = new WeakMap<Leadership, { readonly page: string; readonly end: Offset }>();

  constructor(options: LeaderBackupsOptions) {
    this.#options = options;
    const { calls } = options;
    calls.handle(brokerMethods.readLogBounds, (key) => this.#readBounds(key).catch(rethrow));
    calls.handle(brokerMethods.copyState, (request) => this.#copyState(request).catch(rethrow));
    calls.handle(brokerMethods.storeLog, (request) => this.#storeLog(request).catch(rethrow));
  }

  /** At shutdown: copies the last records of the compacted partitions that no other broker has taken over. */
  async copyTails(replicas: Iterable<Partition>, timeoutMs: number): Promise<void> {
    const { clock, metadata, nodeId, ownership } = this.#options;
    const copy = async (replica: Partition): Promise<void> => {
      const job = this.#jobs.get(replica);
      const leader = partitionOf(metadata.image, replica.topicId, replica.partition)?.leader;
      if (job === undefined || (leader ?? nodeId) !== nodeId) return;
      await job.running;
      await ownership?.confirm();
      await job.copier.copyTail();
    };
    let isDone = false;
    const done = Promise.allSettled(Array.from(replicas, copy)).then(() => {
      isDone = true;
    });
    const subscribe = (wake: () => void): undefined => void done.then(wake);
    await waitUntil(() => isDone, { clock, deadlineMs: clock.now() + timeoutMs, subscribe });
  }

  /** The end is the log's own, because `leader` and `semi-sync` acknowledge above the high watermark. */
  async #readBounds(request: ReadLogBoundsRequest): Promise<ReadLogBoundsResponse> {
    await this.#lead(request).replica.reader.remote?.refresh();
    const { replica } = this.#lead(request, request.leaderEpoch);
    return { startOffset: replica.reader.logStartOffset, endOffset: replica.logEndOffset };
  }

  async #copyState(request: CopyShardRequest): Promise<{ readonly page: string }> {
    const { topic, partition, previous } = request;
    const { metadata, groups, queues, clock } = this.#options;
    const { bucket } = await this.#ownership(request.bucketId);
    const topicId = topicNamed(metadata.image, topic)?.topicId;
    const { replica, leadership } = this.#lead(topicId && { topicId, partition });
    const last = this.#statePages.get(leadership);
    const end = replica.logEndOffset;
    if (last?.page === previous && last.end === end && replica.hasValidLease()) return last;
    const page = await this.#stateCopies.run(async () => {
      const copy: ProgressCopy =
        topic === groupsTopic
          ? { offsets: await copyOffsets(groups.at(partition), clock), shares: [], blocks: [] }
          : { offsets: [], ...(await queues.at(partition).readAll()) };
      const isEmpty = copy.offsets.length + copy.shares.length === 0;
      return isEmpty ? '' : bucket.writePage(ProgressCopy, copy, request);
    });
    this.#statePages.set(leadership, { page, end });
    return { page };
  }

  async #storeLog(request: StoreLogRequest): Promise<StoreLogResponse> {
    const { clock } = this.#options;
    const ownership = await this.#ownership(request.bucketId);
    const led = this.#lead(request);
    const { replica } = led;
    if (replica.logEndOffset < request.endOffset)
      throw new HighwaterError(
        'POSITION_LOST',
        'its new leader lacks records that the point needs',
      );
    const wait = { clock, deadlineMs: clock.now() + longPollMs };
    const isStable = (): boolean => replica.reader.lastStableOffset >= request.endOffset;
    await waitUntil(() => isStable() || !replica.isLeader, {
      ...wait,
      subscribe: (wake) => replica.reader.onceChanged(wake),
    });
    if (!isStable()) return { waitingFor: describeInstability(replica, request.endOffset) };
    const { remote } = replica.reader;
    const stored = await (remote === undefined
      ? this.#copy(led, request, ownership, wait)
      : upload(remote, request, wait));
    return { stored, waitingFor: stored === undefined ? 'its upload' : '' };
  }

  /** Resolves to undefined at the deadline, and leaves the result to a later call. */
  async #copy(
    { replica, leadership }: Led,
    request: StoreLogRequest,
    { bucket }: Ownership,
    wait: WaitOptions,
  ): Promise<StoredRange | undefined> {
    const { sequence, endOffset } = request;
    const image = () => this.#options.metadata.image;
    const context = { ...this.#options, bucket, slots: this.#slots, image };
    const known = this.#jobs.get(replica);
    const job: CopyJob =
      known?.leadership === leadership
        ? known
        : { leadership, copier: new LogCopier(context, replica, leadership) };
    this.#jobs.set(replica, job);
    for (;;) {
      const outcome = job.result?.sequence === sequence ? job.result.outcome : undefined;
      job.result = undefined;
      if (outcome instanceof HighwaterError) throw outcome;
      if (outcome !== undefined && outcome.endOffset >= endOffset) return outcome;
      job.running ??= job.copier
        .copy(request)
        .catch(toRemoteError)
        .then((settled) =>
          Object.assign(job, { running: undefined, result: { sequence, outcome: settled } }),
        );
      const subscribe = (wake: () => void): undefined => void job.running?.then(wake);
      if (!(await waitUntil(() => job.running === undefined, { ...wait, subscribe })))
        return undefined;
    }
  }

  async #ownership(bucketId: string): Promise<Ownership> {
    const { ownership, nodeId } = this.#options;
    if (ownership === undefined) throw noBucket(nodeId);
    await ownership.confirmBucket(bucketId);
    return ownership;
  }

  #lead(key: TopicIdPartition | undefined, minEpoch = 0): Led {
    const replica = key && this.#options.findReplica(key);
    const leadership = replica?.leadership;
    if (replica !== undefined && leadership !== undefined && leadership.epoch >= minEpoch)
      return { replica, leadership };
    throw new HighwaterError('NOT_LEADER', `broker ${this.#options.nodeId} does not lead it yet`);
  }
}

export function noBucket(node: NodeId): HighwaterError {
  return new HighwaterError(
    'INVALID_CONFIG',
    `broker ${node} has no bucket; start every broker with --remote-storage`,
  );
}

function rethrow(caught: unknown): never {
  throw toRemoteError(caught);
}

async function upload(
  remote: RemoteTier,
  { endOffset, keepFrom }: StoreLogRequest,
  wait: WaitOptions,
): Promise<StoredRange | undefined> {
  const startOffset = await remote.upload(endOffset, keepFrom, wait);
  if (startOffset !== undefined) return { copy: '', startOffset, endOffset };
  const problem = remote.uploadStatus?.problem;
  if (problem !== undefined) throw new HighwaterError('REMOTE_STORAGE_UNAVAILABLE', problem);
  return undefined;
}

/** Says why the last stable offset is below `end`, or throws if that is unlikely to pass by itself. */
function describeInstability(replica: Partition, end: Offset): string {
  if (!replica.isLeader) throw new HighwaterError('NOT_LEADER', 'its leader has changed');
  if (replica.status.isUnderMinIsr)
    throw new HighwaterError('NOT_ENOUGH_REPLICAS', 'it is below min.insync.replicas');
  return replica.highWatermark < end
    ? 'its followers'
    : `the transaction at offset ${replica.reader.lastStableOffset}`;
}

/** Snapshots a coordinator's offsets by reference, then converts them in slices to avoid a long pause. */
async function copyOffsets(coordinator: GroupCoordinator, clock: Clock): Promise<OffsetCopy[]> {
  const groups = await coordinator.readAll(({ group, owner, offsets }) => ({
    group,
    owner,
    entries: [...offsets],
  }));
  const lane = schedulerOf(clock).background;
  const offsets: OffsetCopy[] = [];
  for (const { entries, group, owner } of groups)
    for (const [key, { offset, negativeOffset, leaderEpoch, metadata }] of entries) {
      const { topicId, partition } = parsePartitionKey(key);
      offsets.push({
        group,
        owner,
        topicId,
        partition,
        offset,
        negativeOffset,
        leaderEpoch,
        metadata,
      });
      if (lane.mustYield(2)) await lane.yield();
    }
  return offsets;
}
