import { type QueueImage, type TopicImage, topicNamed } from '../../../proto/metadata/image.ts';
import { groupsTopic } from '../../../proto/metadata/topic-name.ts';
import { jobPageLimits } from '../../../proto/model/coordination/delivery.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import { createFailure, type Failure, failureToError } from '../../../proto/model/failure.ts';
import {
  type PartitionNumber,
  partitionKey,
  type TopicId,
  type TopicIdPartition,
} from '../../../proto/model/ids.ts';
import { isOverStateQuota } from '../../../proto/model/limits/client-state.ts';
import type { Offset, Revision } from '../../../proto/model/offset.ts';
import { totalLength } from '../../../proto/model/primitives/buffer-retention.ts';
import {
  type QueueSettingName,
  readQueueSettings,
} from '../../../proto/model/settings/queue-settings.ts';
import { internalPartition } from '../../../proto/records/internal-partition.ts';
import { responseDeadline } from '../../../proto/runtime/clock.ts';
import { forEachConcurrent } from '../../../proto/runtime/concurrency.ts';
import type { AdminChange } from '../../cluster/controller-gateway.ts';
import { waitForLatestMetadata } from '../../cluster/metadata-source.ts';
import type { AssignedShareMember } from '../../coordinator/group/share-groups.ts';
import type { RestoredProgress } from '../../queue/core/restored-progress.ts';
import type { QueuePartitionStats, QueueProgress } from '../../queue/queue-progress.ts';
import type { AdminApi } from '../admin/admin-api.ts';
import { groupPage } from '../group/group-api.ts';
import { type GroupSummary, summarizeGroup } from '../group/group-description.ts';
import { quoteName } from '../hosted-partitions.ts';
import { bareResultBytes, type RequestContext } from '../request.ts';
import { claimRoute, routeBlockedReason } from './dead-letter-route.ts';
import type { QueueMembershipApiOptions } from './queue-membership-api.ts';
import {
  authorizeQueue,
  changeQueue,
  createDeadLetterTopic,
  ensureQueue,
  findQueue,
} from './queue-metadata.ts';

export interface QueueAdminApiOptions extends QueueMembershipApiOptions {
  readonly admin: AdminApi;
  readonly progress: QueueProgress;
}

/** `config` is empty for a client that may not describe it. */
type QueueListing = Pick<QueueImage, 'name' | 'config'>;

export interface PartitionProgress extends QueuePartitionStats {
  readonly topic: string;
  /** The age of the first unfinished record, if there is one. */
  readonly oldestAgeMs: number | undefined;
}

export interface QueueDetails extends QueueListing {
  readonly deadLetterOwner?: string | undefined;
  readonly deadLetterBlockedReason?: string | undefined;
  readonly members: readonly AssignedShareMember[];
  readonly partitions: readonly PartitionProgress[];
}

export interface StartOffset {
  readonly topic: string;
  readonly partition: PartitionNumber;
  readonly offset: Offset;
}

/** A job, or the first job of a page. */
interface JobRef extends StartOffset {
  /** The queue. */
  readonly name: string;
}

interface JobQuery extends JobRef {
  readonly state: 'unspecified' | 'waiting' | 'running' | 'delayed';
  /** The most jobs to return. 0 means as many as a page can hold. */
  readonly limit: number;
}

export interface QueueReset {
  readonly name: string;
  readonly offsets: readonly StartOffset[];
  readonly createIfMissing?: boolean;
}

interface QueueRestore extends RestoredProgress, Omit<JobRef, 'offset'> {}

/** With the largest possible settings, a page still fits in a 4 MiB message. */
const queuesPerPage = 500;
const concurrentResets = 32;
/** The route of dead records: the topics that the broker copies them from, and the one it copies them to. */
const routeSettings: readonly QueueSettingName[] = [
  'queue.topics',
  'errors.deadletterqueue.topic.name',
];

/** Whether a change is confirmed only once the leaders know of it, because they must stop delivering some jobs. */
function mayHoldBackJobs({ set, reset, resetOthers }: AdminChange<'alterQueue'>): boolean {
  const { paused, order, delays } = readQueueSettings(set);
  const isolation: QueueSettingName = 'share.isolation.level';
  const touchesIsolation = resetOthers === true || set.has(isolation) || reset.includes(isolation);
  return paused || order === 'key' || delays || touchesIsolation;
}

/**
 * Administers queues. Any broker can create, alter and list them, because their settings are cluster
 * metadata. Operations that depend on a queue's workers go to its group coordinator.
 */
export class QueueAdminApi {
  readonly #options: QueueAdminApiOptions;

  constructor(options: QueueAdminApiOptions) {
    this.#options = options;
  }

  async create(
    context: RequestContext,
    request: AdminChange<'createQueue'>,
  ): Promise<{ revision: Revision }> {
    authorizeQueue(this.#options, context, 'alter-configs', request.name);
    const routeOwner = claimRoute(
      this.#options.admission,
      context,
      request.config,
      request.routeOwner,
    );
    await createDeadLetterTopic(this.#options, context, request);
    const before = this.#options.metadata.image.queues.get(request.name);
    const result = await changeQueue(this.#options, context, 'createQueue', {
      ...request,
      routeOwner,
    });
    if (!request.validateOnly) await this.#initialize(context, request.name, before);
    return result;
  }

  async alter(
    context: RequestContext,
    request: AdminChange<'alterQueue'>,
  ): Promise<{ revision: Revision }> {
    authorizeQueue(this.#options, context, 'alter-configs', request.name);
    const change = await this.#withWholeRoute(context, request);
    // An undo must not go back to outdated settings.
    if (request.set.has('queue.topics')) await waitForLatestMetadata(this.#options, context);
    const routeOwner = claimRoute(this.#options.admission, context, change.set, request.routeOwner);
    await createDeadLetterTopic(this.#options, context, request);
    const before = this.#options.metadata.image.queues.get(request.name);
    const result = await changeQueue(this.#options, context, 'alterQueue', {
      ...change,
      routeOwner,
    });
    if (!request.validateOnly && request.set.has('queue.topics'))
      await this.#initialize(context, request.name, before);
    // A leader that cannot be reached learns of the change with its metadata.
    if (!request.validateOnly && mayHoldBackJobs(request))
      await this.#options.progress.describe(request.name, result.revision).catch(() => undefined);
    return result;
  }

  /** The queue's progress is tied to its ID, and is discarded in the background. */
  async delete(
    context: RequestContext,
    request: AdminChange<'deleteQueue'>,
  ): Promise<{ revision: Revision }> {
    authorizeQueue(this.#options, context, 'delete', request.name);
    await this.#checkNoWorkers(request.name, 'delete');
    return changeQueue(this.#options, context, 'deleteQueue', request);
  }

  /** Whether this broker knows the queue. The caller must have authorized the client. */
  has(name: string): boolean {
    return this.#options.metadata.image.queues.has(name);
  }

  /** Returns the explicit settings. A queue that does not exist has none. */
  async config(context: RequestContext, name: string): Promise<QueueImage['config']> {
    authorizeQueue(this.#options, context, 'describe-configs', name);
    await waitForLatestMetadata(this.#options, context);
    return this.#options.metadata.image.queues.get(name)?.config ?? new Map();
  }

  /** Returns one page of the cluster's queues, in name order. */
  async list(
    context: RequestContext,
    after: string,
  ): Promise<{ queues: QueueListing[]; hasMore: boolean }> {
    await waitForLatestMetadata(this.#options, context);
    const all = this.#visibleQueues(context).map((queue) => ({ group: queue.name, queue }));
    const { groups, hasMore } = groupPage(all, { after, maxGroups: queuesPerPage });
    return { queues: groups.map(({ queue }) => this.#listing(context, queue)), hasMore };
  }

  /** Lists the queues that this broker coordinates, except where a consumer group has the name. */
  async listAsGroups(context: RequestContext): Promise<GroupSummary[]> {
    const { groupCoordinators, metadata } = this.#options;
    const queues = this.#visibleQueues(context);
    if (queues.length === 0) return [];
    // A queue can be created before the first group, when there are no coordinators yet.
    if (topicNamed(metadata.image, groupsTopic) === undefined) await groupCoordinators.findAll();
    const elsewhere = new Set(groupCoordinators.ledElsewhere());
    const summaries = await Promise.all(
      groupCoordinators.all().map((coordinator) => coordinator.readAll(summarizeGroup)),
    );
    const groups = new Map(summaries.flat().map((summary) => [summary.group, summary]));
    return queues.flatMap(({ name: group }) => {
      const { type = 'share', state = 'empty', members = 0 } = groups.get(group) ?? {};
      const partition = internalPartition(group, groupCoordinators.partitionCount);
      if (type !== 'share' || elsewhere.has(partition)) return [];
      return { group, type, protocolType: type, state, members, classicPhase: undefined };
    });
  }

  async describe(context: RequestContext, name: string): Promise<QueueDetails> {
    const members = await this.members(context, name);
    let partitions = await this.partitions(context, name);
    // Partitions may have been added while no worker was running. A failure only leaves them out.
    const started = new Set(
      partitions.map(({ topicId, partition }) => partitionKey(topicId, partition)),
    );
    const added = this.#partitionsOf(name).filter(
      ({ topicId, partition }) => !started.has(partitionKey(topicId, partition)),
    );
    if (added.length > 0) {
      await this.#options.progress.initialize(name, added).catch(() => undefined);
      partitions = await this.partitions(context, name);
    }
    const queue = await findQueue(this.#options, context, name);
    const listing = this.#listing(context, queue);
    const sources = [...new Set(partitions.map(({ topic }) => topic))];
    return {
      ...listing,
      ...(listing.config.size > 0 && {
        deadLetterOwner: queue.routeOwner?.name,
        deadLetterBlockedReason: routeBlockedReason(this.#options.admission, queue, sources),
      }),
      members,
      partitions,
    };
  }

  /** Returns the queue's workers, without the topics that the client may not describe. */
  async members(context: RequestContext, name: string): Promise<AssignedShareMember[]> {
    const { admission, groupCoordinators } = this.#options;
    authorizeQueue(this.#options, context, 'describe', name);
    await findQueue(this.#options, context, name);
    const members = await groupCoordinators.of(name).share.members(name);
    return members.map((member) => ({
      ...member,
      topics: member.topics.filter((topic) => admission.maySeeTopic(context, topic)),
      assigned: member.assigned.filter(({ topic }) => admission.maySeeTopic(context, topic)),
    }));
  }

  /** Returns the partitions in which the queue has started, by topic name and number. */
  async partitions(context: RequestContext, name: string): Promise<PartitionProgress[]> {
    const { admission, clock, metadata, progress } = this.#options;
    authorizeQueue(this.#options, context, 'describe', name);
    await findQueue(this.#options, context, name);
    const visible = (await progress.describe(name)).flatMap((stats) => {
      const topic = metadata.image.topics.get(stats.topicId)?.name;
      if (topic === undefined || !admission.maySeeTopic(context, topic)) return [];
      const { oldestTimestampMs } = stats;
      const oldestAgeMs =
        oldestTimestampMs === undefined
          ? undefined
          : Math.max(0, Math.floor(clock.wall() - oldestTimestampMs));
      return { ...stats, topic, oldestAgeMs };
    });
    return visible.sort((a, b) => a.topic.localeCompare(b.topic) || a.partition - b.partition);
  }

  /** Restarts partitions at the given offsets. Nothing changes if any fails `checkStart`. */
  async reset(context: RequestContext, request: QueueReset): Promise<void> {
    const { admission, progress } = this.#options;
    const { name, offsets, createIfMissing } = request;
    authorizeQueue(this.#options, context, 'read', name);
    // Each reset is a write to the coordinator, so a repeated partition gets only its last offset.
    const latest = new Map(offsets.map((start) => [`${start.partition}/${start.topic}`, start]));
    const starts = Array.from(latest.values(), (start) => {
      const partition = this.checkStart(context, start);
      if ('code' in partition) throw failureToError(partition);
      return { partition, offset: start.offset };
    });
    await this.#checkNoWorkers(name, 'reset');
    await (createIfMissing ? ensureQueue : findQueue)(this.#options, context, name);
    await admission.audited(context, 'resetQueue', request, () =>
      forEachConcurrent(starts, concurrentResets, async ({ partition, offset }) => {
        // A client that has given up may have started workers since.
        context.signal.throwIfAborted();
        await progress.reset(name, partition, offset);
      }),
    );
  }

  /** Sets a partition's progress from a backup. No quota limits it, so it is for administrators. */
  async restore(context: RequestContext, request: QueueRestore): Promise<void> {
    const { admission, progress } = this.#options;
    const { name, topic, partition, endOffset } = request;
    admission.authorize(context, 'alter', { kind: 'cluster' });
    authorizeQueue(this.#options, context, 'read', name);
    await findQueue(this.#options, context, name);
    const found = this.checkStart(context, { topic, partition, offset: endOffset });
    if ('code' in found) throw failureToError(found);
    await this.#checkNoWorkers(name, 'restore');
    await admission.audited(context, 'restoreQueue', { name, topic, partition, endOffset }, () =>
      progress.restore(name, found, request),
    );
  }

  /** Returns the partition, or the reason why the client cannot restart it there. */
  checkStart(
    context: RequestContext,
    { topic: name, partition, offset }: StartOffset,
  ): TopicIdPartition | Failure {
    const topic = this.#readableTopic(context, name);
    if ('code' in topic) return topic;
    if (!topic.partitions.has(partition))
      return createFailure('UNKNOWN_PARTITION', {
        message: `topic "${name}" has no partition ${partition}`,
      });
    if (!Number.isSafeInteger(offset) || offset < 0)
      return createFailure('INVALID_REQUEST', {
        message: `invalid start offset ${offset}; expected 0 to 2^53 - 1`,
      });
    return { topicId: topic.topicId, partition };
  }

  /** Lists a partition's jobs in one state. Their content counts towards the fetch quota. */
  async listJobs(
    context: RequestContext,
    request: JobQuery,
  ): ReturnType<QueueProgress['listJobs']> {
    const { admission, clock, progress } = this.#options;
    const { name, offset, state } = request;
    authorizeQueue(this.#options, context, 'describe', name);
    const partition = await this.#jobPartition(context, request);
    const quota = admission.quotas.fetch;
    const isWithinQuota =
      quota.delayMs(context.principal) === 0 ||
      (await quota.wait(context, bareResultBytes, responseDeadline(context, clock)));
    if (!isWithinQuota) return { jobs: [], nextOffset: offset, state };
    const limit = Math.min(request.limit || jobPageLimits.maxJobs, jobPageLimits.maxJobs);
    const page = await progress.listJobs(name, partition, {
      offset,
      limit,
      delayed: state === 'delayed',
      waiting: state === 'waiting',
    });
    quota.charge(
      context.principal,
      totalLength(page.jobs.flatMap(({ key, value }) => [key ?? '', value ?? ''])),
    );
    return { ...page, state };
  }

  /** Cancels a job or ends its delay. This takes a worker's rights, which suffice to finish any job. */
  async changeJob(
    context: RequestContext,
    action: 'cancelJob' | 'retryJob',
    request: JobRef,
  ): Promise<{ isDeadLetter: boolean }> {
    const { admission, progress } = this.#options;
    const { name, offset } = request;
    authorizeQueue(this.#options, context, 'read', name);
    const { settings } = await findQueue(this.#options, context, name);
    if (request.topic === settings.deadLetter) return { isDeadLetter: true };
    const partition = await this.#jobPartition(context, request);
    await admission.audited(context, action, request, () =>
      progress.changeJob(name, partition, { offset, cancel: action === 'cancelJob' }),
    );
    return { isDeadLetter: false };
  }

  /** Forgets the queue's progress in some topics. Returns each topic's ID, or its failure. */
  async deleteOffsets(
    context: RequestContext,
    name: string,
    topics: readonly string[],
  ): Promise<Map<string, { topicId: TopicId } | Failure>> {
    const { admission, progress } = this.#options;
    authorizeQueue(this.#options, context, 'delete', name);
    await findQueue(this.#options, context, name);
    await this.#checkNoWorkers(name, 'delete the offsets of');
    const results = new Map(topics.map((topic) => [topic, this.#readableTopic(context, topic)]));
    for (const topic of results.values()) {
      if ('code' in topic) continue;
      context.signal.throwIfAborted();
      await admission.audited(context, 'deleteQueueOffsets', { name, topic: topic.name }, () =>
        progress.delete(name, topic.topicId),
      );
    }
    return results;
  }

  /**
   * Makes a change to one end of the route restate the other. Two concurrent changes could otherwise
   * combine into a route for which neither was authorized.
   */
  async #withWholeRoute(
    context: RequestContext,
    request: AdminChange<'alterQueue'>,
  ): Promise<AdminChange<'alterQueue'>> {
    const { name, set, reset, resetOthers } = request;
    const [kept, alsoKept] = routeSettings.filter(
      (setting) => !resetOthers && !set.has(setting) && !reset.includes(setting),
    );
    if (kept === undefined || alsoKept !== undefined) return request;
    await waitForLatestMetadata(this.#options, context);
    const value = this.#options.metadata.image.queues.get(name)?.config.get(kept);
    return value === undefined
      ? { ...request, reset: [...reset, kept] }
      : { ...request, set: new Map([...set, [kept, value]]) };
  }

  /**
   * Fixes where the queue starts, so that it misses no record written before its first worker runs. If
   * its coordinator has no room for the partitions, this undoes the change that added them.
   */
  async #initialize(
    context: RequestContext,
    name: string,
    before: QueueImage | undefined,
  ): Promise<void> {
    try {
      await this.#options.progress.initialize(name, this.#partitionsOf(name));
    } catch (error) {
      if (!isOverStateQuota(error)) throw error;
      const { topics = [] } = this.#options.metadata.image.queues.get(name)?.settings ?? {};
      // The partitions that lack room were added to a topic earlier.
      if (topics.every((topic) => before?.settings.topics.includes(topic))) return;
      const undo = { requestId: '', name };
      if (before === undefined) await changeQueue(this.#options, context, 'deleteQueue', undo);
      else
        await changeQueue(this.#options, context, 'alterQueue', {
          ...undo,
          set: before.config,
          reset: [],
          resetOthers: true,
          routeOwner: before.routeOwner,
        });
      throw error;
    }
  }

  #partitionsOf(name: string): TopicIdPartition[] {
    const { image } = this.#options.metadata;
    return (image.queues.get(name)?.settings.topics ?? [])
      .flatMap((topic) => topicNamed(image, topic) ?? [])
      .flatMap((topic) =>
        topic.partitions.values().map(({ partition }) => ({ topicId: topic.topicId, partition })),
      );
  }

  /** Finds a partition that the client and the queue read. Asking about another would start the queue there. */
  async #jobPartition(context: RequestContext, job: JobRef): Promise<TopicIdPartition> {
    const { name, topic } = job;
    const { settings } = await findQueue(this.#options, context, name);
    const partition = this.checkStart(context, job);
    if ('code' in partition) throw failureToError(partition);
    if (
      settings.topics.includes(topic) ||
      (await this.#options.progress.hasStarted(name, partition.topicId))
    )
      return partition;
    throw new HighwaterError(
      'INVALID_REQUEST',
      `queue "${name}" does not receive from topic "${topic}"`,
    );
  }

  async #checkNoWorkers(name: string, action: string): Promise<void> {
    const workers = await this.#options.groupCoordinators
      .of(name)
      .read(name, (state) => state?.shareMembers.size ?? 0);
    if (workers > 0)
      throw new HighwaterError(
        'GROUP_NOT_EMPTY',
        `cannot ${action} queue "${name}" while it has workers (${workers}); stop them first`,
      );
  }

  #readableTopic(context: RequestContext, name: string): TopicImage | Failure {
    const denial = this.#options.admission.denial(context, 'read', { kind: 'topic', name });
    if (denial !== undefined) return denial;
    const topic = topicNamed(this.#options.metadata.image, name);
    if (topic === undefined)
      return createFailure('UNKNOWN_TOPIC', { message: `topic ${quoteName(name)} does not exist` });
    return topic.isInternal
      ? createFailure('INVALID_TOPIC', { message: `topic "${name}" is internal` })
      : topic;
  }

  #visibleQueues(context: RequestContext): QueueImage[] {
    const { admission, metadata } = this.#options;
    return metadata.image.queues
      .values()
      .filter(({ name }) => admission.allows(context, 'describe', { kind: 'group', name }));
  }

  #listing(context: RequestContext, { name, config }: QueueImage): QueueListing {
    const isAllowed = this.#options.admission.allows(context, 'describe-configs', {
      kind: 'group',
      name,
    });
    return { name, config: isAllowed ? config : new Map() };
  }
}
