import {
  type DescribeQueueResponse,
  type QueuePartition,
  queueService,
} from '../../../proto/generated/highwater/v1/queue.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import {
  type QueueSettings,
  readQueueSettings,
} from '../../../proto/model/settings/queue-settings.ts';
import { Semaphore } from '../../../proto/runtime/concurrency.ts';
import type { UnaryMethod } from '../../../proto/runtime/rpc.ts';
import type { RequestOptions } from '../../context/admin-calls.ts';
import type { ClientContext } from '../../context/client-context.ts';
import { withJson } from '../../json.ts';
import type { Topic } from '../../typed/topic.ts';
import { formatValue, invalidRequest, validateOptions } from '../../validation.ts';
import { queueDifferences } from '../differences.ts';
import { findQueueConfig, warnIfDifferent } from '../existing.ts';
import {
  type GroupReset,
  type GroupResetStep,
  partitionNames,
  resolveReset,
  withGroupCoordinator,
} from '../group-admin.ts';
import { type DeadJobs, withDeadJobs } from './dead-jobs.ts';
import { type JobRef, locateJob } from './job-id.ts';
import { type JobPage, type JobQuery, listJobs } from './job-list.ts';
import { creationDefaults, type QueueConfig, toSettingChanges } from './queue-config.ts';
import { type RedriveOptions, type RedriveResult, redrive, settleDeadJob } from './redrive.ts';

/** The argument of {@link QueueAdmin.createQueue}. */
export interface QueueSpec extends QueueConfig {
  /** The queue's name. Queues and consumer groups share one namespace. */
  readonly name: string;
  /** The topics whose records are the queue's jobs. */
  readonly topics: readonly (string | Topic)[];
  /**
   * Succeeds without changing anything if the queue exists, and warns if its settings differ from these.
   * @defaultValue false
   */
  readonly ifNotExists?: boolean;
}

/** A queue and its settings. */
export interface QueueSummary {
  /** The queue's name. */
  readonly name: string;
  /** The settings in effect. Without `describe-configs` on the group, these are just the defaults. */
  readonly settings: QueueSettings;
}

/** The number of jobs in each state. All are undefined if a leader did not respond. */
export interface JobCounts {
  /** Jobs that wait for a worker or for their key, and offsets that the broker has not examined yet. */
  readonly ready: number | undefined;
  /** Jobs that a worker holds. */
  readonly inFlight: number | undefined;
  /** Jobs that wait for their delivery time or for a retry. */
  readonly delayed: number | undefined;
  /** Jobs that were rejected or ran out of attempts since the last reset. A redrive does not lower it. */
  readonly dead: number | undefined;
  /** The age of the oldest unfinished job in milliseconds, if there is one. */
  readonly oldestAgeMs: number | undefined;
}

/** A queue's progress in one partition. */
export interface QueuePartitionInfo extends JobCounts {
  /** The topic name. */
  readonly topic: string;
  /** The partition number. */
  readonly partition: number;
  /** Every job before this offset is finished. */
  readonly startOffset: bigint | undefined;
}

/** A worker of a queue, or a Kafka share consumer. */
export interface QueueWorkerInfo {
  /** The worker's ID. */
  readonly memberId: string;
  /** The `clientId` of its client. */
  readonly clientId: string;
  /** The IP address that it connects from. */
  readonly clientHost: string;
  /** The partitions that it receives from, as `topic/partition`. */
  readonly assigned: readonly string[];
}

/** A queue with its workers, and its counts in total and by partition. */
export interface QueueInfo extends QueueSummary, JobCounts {
  /** The principal that last set `topics` or `deadLetter`. Dead letters are written with its rights. */
  readonly deadLetterOwner: string | undefined;
  /** Why dead jobs stay in the queue, if that principal has lost a right. */
  readonly deadLetterBlockedReason: string | undefined;
  /** The current workers. */
  readonly workers: readonly QueueWorkerInfo[];
  /** The partitions of the queue's topics. */
  readonly partitions: readonly QueuePartitionInfo[];
}

/** The methods of {@link Admin} that manage queues. A missing queue causes `UNKNOWN_QUEUE`. */
export interface QueueAdmin {
  /**
   * Creates a queue on existing topics.
   * @throws `QUEUE_EXISTS` if the name is taken, unless `ifNotExists` is set.
   */
  createQueue(spec: QueueSpec, options?: RequestOptions): Promise<void>;
  /** Changes the given settings of a queue, and leaves the others. */
  alterQueue(name: string, changes: QueueConfig, options?: RequestOptions): Promise<void>;
  /** Stops deliveries to all workers until {@link QueueAdmin.resumeQueue}. Running jobs continue. */
  pauseQueue(name: string, options?: RequestOptions): Promise<void>;
  /** Lets a paused queue deliver jobs again. */
  resumeQueue(name: string, options?: RequestOptions): Promise<void>;
  /** Returns one page of a queue's running, delayed or dead jobs. A page ends at about 1 MiB. */
  listJobs(name: string, query: JobQuery, options?: RequestOptions): Promise<JobPage>;
  /**
   * Discards a waiting, running or dead job, so that this queue never delivers it again. A running
   * job's `signal` aborts when its worker next renews the lock.
   * @param job - A producer's receipt, a listed job or its ID.
   * @throws `RECORD_FINISHED` if the job is already finished or cancelled.
   */
  cancelJob(name: string, job: JobRef | string, options?: RequestOptions): Promise<void>;
  /**
   * Makes a delayed job ready now, or redrives one dead job.
   * @param job - A producer's receipt, a listed job or its ID.
   * @returns The job's position, which is a new one if it was dead.
   * @throws `RECORD_FINISHED` if the job is finished or was already redriven, and `INVALID_REQUEST` if it is running.
   */
  retryJob(name: string, job: JobRef | string, options?: RequestOptions): Promise<JobRef>;
  /** Lists the queues, including Kafka's share groups, sorted by name. */
  listQueues(options?: RequestOptions): Promise<QueueSummary[]>;
  /** Returns a queue's settings, workers and counts. */
  describeQueue(name: string, options?: RequestOptions): Promise<QueueInfo>;
  /**
   * Restarts a queue at another position in one topic, to replay or discard jobs.
   * @throws `GROUP_NOT_EMPTY` while the queue has workers.
   */
  resetQueue(name: string, reset: GroupReset, options?: RequestOptions): Promise<GroupResetStep[]>;
  /**
   * Appends a queue's dead letters to the partitions that they came from, as new jobs. Other queues
   * skip them, but consumer groups see them, with a `highwater.redrive.group` header. It uses
   * `<name>.redrive` as a group and transactional ID to copy each letter once.
   */
  redriveQueue(
    name: string,
    selection?: RedriveOptions,
    options?: RequestOptions,
  ): Promise<RedriveResult>;
  /**
   * Deletes a queue's settings and progress, but not its topics.
   * @throws `GROUP_NOT_EMPTY` while the queue has workers.
   */
  deleteQueue(name: string, options?: RequestOptions): Promise<void>;
}

export function createQueueAdmin(context: ClientContext): QueueAdmin {
  const { calls } = context;
  const jobs = new JobChanges(context);
  return {
    async createQueue(spec, options) {
      const { name, ifNotExists = false, ...settings } = validateOptions(spec, 'queue');
      checkQueueName(name);
      if ('kind' in spec)
        throw invalidRequest(`to create the defined queue "${name}" and its topics, use ensure()`);
      const declared = toSettingChanges(settings).set;
      const config = new Map([...creationDefaults, ...declared]);
      try {
        await calls.change(
          queueService.createQueue,
          { requestId: calls.requestId(), name, config, validateOnly: false },
          options,
        );
      } catch (caught) {
        if (!ifNotExists || HighwaterError.from(caught).code !== 'QUEUE_EXISTS') throw caught;
        const existing = await findQueueConfig(context, name, options);
        if (existing)
          warnIfDifferent(context, `Queue "${name}"`, queueDifferences(declared, existing));
      }
    },
    alterQueue: (name, changes, options) => alterQueue(context, name, changes, options),
    pauseQueue: (name, options) =>
      alterQueue(context, name, { config: { 'queue.paused': true } }, options),
    resumeQueue: (name, options) =>
      alterQueue(context, name, { config: { 'queue.paused': undefined } }, options),
    async listQueues(options) {
      const found: QueueSummary[] = [];
      for (;;) {
        const page = await calls.call(
          queueService.listQueues,
          { after: found.at(-1)?.name ?? '' },
          options,
        );
        for (const { name, config } of page.queues)
          found.push({ name, settings: readQueueSettings(config) });
        if (!page.hasMore) return found;
      }
    },
    describeQueue: (name, options) => describeQueue(context, name, options),
    resetQueue: (name, reset, options = {}) => resetQueue(context, name, reset, options),
    redriveQueue: (name, selection = {}, options = {}) => jobs.redrive(name, selection, options),
    listJobs: async (name, query, options = {}) =>
      listJobs(context, await describeQueue(context, name, options), query, options),
    async cancelJob(name, job, options = {}) {
      await jobs.change('cancelJob', name, job, options);
    },
    retryJob: (name, job, options = {}) => jobs.change('retryJob', name, job, options),
    async deleteQueue(name, options) {
      try {
        const { revision } = await callCoordinator(
          context,
          queueService.deleteQueue,
          { requestId: calls.requestId(), name },
          options,
        );
        await calls.awaitRevision(revision);
      } catch (caught) {
        const { code, mayHaveBeenApplied } = HighwaterError.from(caught);
        // An earlier attempt may have deleted the queue and lost its response.
        if (code !== 'UNKNOWN_QUEUE' || !mayHaveBeenApplied) throw caught;
      }
    },
  };
}

/** Sends each change to where the job's state is: its partition's leader, or the record of dead jobs. */
class JobChanges {
  readonly #context: ClientContext;
  /** Changes to one queue's dead jobs take turns, because they would fence each other's transactions. */
  readonly #turns = new Map<string, Semaphore>();

  constructor(context: ClientContext) {
    this.#context = context;
  }

  async redrive(
    name: string,
    selection: RedriveOptions,
    options: RequestOptions,
  ): Promise<RedriveResult> {
    const queue = await describeQueue(this.#context, name, options);
    return this.#inTurn(queue, options, (dead) => redrive(dead, selection));
  }

  async change(
    action: 'cancelJob' | 'retryJob',
    name: string,
    job: JobRef | string,
    options: RequestOptions,
  ): Promise<JobRef> {
    checkQueueName(name);
    const at = locateJob(job, 'job');
    const { isDeadLetter } = await this.#context.calls.call(
      queueService[action],
      { name, ...at },
      options,
    );
    const copy = isDeadLetter
      ? await this.#inTurn(await describeQueue(this.#context, name, options), options, (dead) =>
          settleDeadJob(dead, at, action === 'retryJob'),
        )
      : undefined;
    const { topic, partition, offset } = copy ?? at;
    return withJson({ topic, partition, offset: BigInt(offset) });
  }

  #inTurn<Result>(
    queue: QueueInfo,
    options: RequestOptions,
    use: (dead: DeadJobs) => Promise<Result>,
  ): Promise<Result> {
    const turns = this.#turns.getOrInsertComputed(queue.name, () => new Semaphore(1));
    return turns.run(() => withDeadJobs(this.#context, queue, options, use));
  }
}

async function alterQueue(
  { calls }: ClientContext,
  name: string,
  changes: QueueConfig,
  options?: RequestOptions,
): Promise<void> {
  checkQueueName(name);
  await calls.change(
    queueService.alterQueue,
    { requestId: calls.requestId(), name, ...toSettingChanges(changes) },
    options,
  );
}

function checkQueueName(name: string): void {
  if (typeof name !== 'string')
    throw invalidRequest(
      `queue name ${formatValue(name)}: expected a string, such as the name of a defined queue`,
    );
}

function callCoordinator<Request extends { readonly name: string }, Response>(
  context: ClientContext,
  method: UnaryMethod<Request, Response>,
  request: Request,
  options: RequestOptions = {},
): Promise<Response> {
  checkQueueName(request.name);
  return withGroupCoordinator(context, request.name, options, (coordinator, timeoutMs) =>
    coordinator.call(method, request, timeoutMs),
  );
}

async function describeQueue(
  context: ClientContext,
  name: string,
  options?: RequestOptions,
): Promise<QueueInfo> {
  return toQueueInfo(await callCoordinator(context, queueService.describeQueue, { name }, options));
}

async function resetQueue(
  context: ClientContext,
  name: string,
  reset: GroupReset,
  options: RequestOptions,
): Promise<GroupResetStep[]> {
  const { partitions } = await describeQueue(context, name, options);
  return withGroupCoordinator(context, name, options, async (coordinator, timeoutMs, signal) => {
    const { positions } = await resolveReset(context, { reset, timeoutMs, signal });
    const { topic, dryRun } = reset;
    const offsets = positions.map(({ partition, start }) => ({
      topic,
      partition,
      offset: start.offset,
    }));
    if (dryRun !== true)
      await coordinator.call(queueService.resetQueue, { name, offsets }, timeoutMs);
    const before = new Map(
      partitions
        .filter((info) => info.topic === topic)
        .map((info) => [info.partition, info.startOffset]),
    );
    return offsets.map(({ partition, offset }) =>
      withJson({ topic, partition, from: before.get(partition), to: BigInt(offset) }),
    );
  });
}

function toQueueInfo(response: DescribeQueueResponse): QueueInfo {
  const { name, config, members, partitions } = response;
  const known = partitions.flatMap(({ counts }) => counts ?? []);
  const isComplete = known.length === partitions.length;
  const total = (state: Exclude<keyof JobCounts, 'oldestAgeMs'>) =>
    isComplete ? known.reduce((sum, counts) => sum + counts[state], 0) : undefined;
  const agesMs = known.flatMap(({ oldestAgeMs }) => oldestAgeMs ?? []);
  return {
    name,
    settings: readQueueSettings(config),
    deadLetterOwner: response.deadLetterOwner,
    deadLetterBlockedReason: response.deadLetterBlockedReason,
    ready: total('ready'),
    inFlight: total('inFlight'),
    delayed: total('delayed'),
    dead: total('dead'),
    oldestAgeMs:
      isComplete && agesMs.length > 0 ? agesMs.reduce((a, b) => Math.max(a, b)) : undefined,
    workers: members.map(({ memberId, clientId, clientHost, assigned }) => ({
      memberId,
      clientId,
      clientHost,
      assigned: partitionNames(assigned),
    })),
    partitions: partitions.map(toPartitionInfo),
  };
}

function toPartitionInfo({ topic, partition, counts }: QueuePartition): QueuePartitionInfo {
  const { ready, inFlight, delayed, dead, oldestAgeMs } = counts ?? {};
  return withJson({
    topic,
    partition,
    startOffset: counts && BigInt(counts.startOffset),
    ready,
    inFlight,
    delayed,
    dead,
    oldestAgeMs,
  });
}
