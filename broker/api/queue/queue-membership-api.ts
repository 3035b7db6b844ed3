import { HighwaterError } from '../../../proto/model/errors.ts';
import { isOverStateQuota } from '../../../proto/model/limits/client-state.ts';
import { defaultQueueSettings } from '../../../proto/model/settings/queue-settings.ts';
import type { ShareHeartbeat } from '../../coordinator/group/core/share.ts';
import type { GroupCoordinators } from '../../coordinator/group/group-coordinators.ts';
import { type ApiDependencies, checkClientName } from '../admission.ts';
import { printableClientId } from '../group/membership-api.ts';
import type { TopicPartitions } from '../group/topic-partitions.ts';
import { type RequestContext, remoteHostOf } from '../request.ts';
import type { QueueWorker } from './delivery-api.ts';
import { authorizeQueue, ensureQueue, findQueue } from './queue-metadata.ts';

export interface QueueMembershipApiOptions extends ApiDependencies {
  readonly groupCoordinators: GroupCoordinators;
}

interface WorkerHeartbeat extends QueueWorker {
  readonly clientId: string;
}

type WorkerSubscription = Pick<ShareHeartbeat, 'topics' | 'mayJoin'>;

export interface WorkerAssignment {
  /** When the next heartbeat is due. */
  readonly intervalMs: number;
  readonly assigned: readonly TopicPartitions[];
}

/** Tracks the workers of queues and assigns them partitions. Requests go to the group coordinator. */
export class QueueMembershipApi {
  readonly #options: QueueMembershipApiOptions;

  constructor(options: QueueMembershipApiOptions) {
    this.#options = options;
  }

  /** For a worker that receives from the topics in the queue's settings. An unknown worker joins. */
  async heartbeat(context: RequestContext, request: WorkerHeartbeat): Promise<WorkerAssignment> {
    this.authorize(context, request);
    const { topics } = (await findQueue(this.#options, context, request.queue)).settings;
    if (topics.length === 0)
      throw new HighwaterError(
        'INVALID_CONFIG',
        `queue "${request.queue}" has no topics; add them to its queue.topics setting`,
      );
    for (const name of topics)
      this.#options.admission.authorize(context, 'read', { kind: 'topic', name });
    return this.#heartbeat(context, request, { topics, mayJoin: true });
  }

  /** For a worker that names its own topics, as Kafka's do. The first such worker creates the queue. */
  async subscribe(
    context: RequestContext,
    request: WorkerHeartbeat,
    subscription: WorkerSubscription,
  ): Promise<WorkerAssignment> {
    this.authorize(context, request);
    for (const name of subscription.topics ?? [])
      this.#options.admission.authorize(context, 'describe', { kind: 'topic', name });
    // In this order, a rejected worker leaves no queue behind.
    const assignment = await this.#heartbeat(context, request, subscription);
    await ensureQueue(this.#options, context, request.queue).catch(async (error: unknown) => {
      if (isOverStateQuota(error)) await this.leave(context, request);
      throw error;
    });
    return assignment;
  }

  /** Resolves to whether the worker was a member. */
  async leave(context: RequestContext, worker: QueueWorker): Promise<boolean> {
    this.authorize(context, worker);
    return this.#options.groupCoordinators
      .of(worker.queue)
      .share.leave(worker.queue, worker.memberId);
  }

  /** Throws unless the names are valid and the client may be a worker of the queue. */
  authorize(context: RequestContext, { queue, memberId }: QueueWorker): void {
    authorizeQueue(this.#options, context, 'read', queue);
    checkClientName('member ID', memberId, 1);
  }

  async #heartbeat(
    context: RequestContext,
    { queue, memberId, clientId }: WorkerHeartbeat,
    { topics, mayJoin }: WorkerSubscription,
  ): Promise<WorkerAssignment> {
    const { admission, groupCoordinators, metadata } = this.#options;
    const settings = metadata.image.queues.get(queue)?.settings ?? defaultQueueSettings;
    const assigned = await groupCoordinators.of(queue).share.heartbeat(
      queue,
      {
        memberId,
        clientId: printableClientId(clientId),
        clientHost: remoteHostOf(context),
        sessionTimeoutMs: settings.sessionTimeoutMs,
        topics: topics && [...new Set(topics)].sort(),
        mayJoin,
      },
      context.principal.name,
    );
    return {
      intervalMs: settings.heartbeatIntervalMs,
      assigned: assigned.filter(({ topic }) => admission.maySeeTopic(context, topic)),
    };
  }
}
