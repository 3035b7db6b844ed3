import { topicNamed } from '../../../proto/metadata/image.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import type { Offset } from '../../../proto/model/offset.ts';
import type { SettingDescription } from '../../../proto/model/setting.ts';
import type { Clock } from '../../../proto/runtime/clock.ts';
import { FairQueue } from '../../../proto/runtime/concurrency.ts';
import { measurementDeadline } from '../../replication/lag-measurement.ts';
import type { Operation, Resource } from '../../security/authorizer.ts';
import type { Admission } from '../admission.ts';
import type {
  AdminChange,
  AdminChangeKind,
  AdminChangeResult,
  ControllerGateway,
  EventPage,
  VoterLiveness,
} from '../controller-gateway.ts';
import { checkNotInternal, type HostedPartitions } from '../hosted-partitions.ts';
import { type MetadataSource, waitForLatestMetadata } from '../metadata-source.ts';
import {
  type ClientStream,
  type RequestContext,
  responseDeadline,
  type StreamSession,
} from '../request.ts';
import { type DeleteRecordsRequest, deleteRecords } from './delete-records.ts';
import {
  type ClusterDescription,
  describeCluster,
  describeTopic,
  type TopicDescription,
} from './descriptions.ts';
import { EventSession, type EventSubscription } from './event-session.ts';
import {
  type DiskUsage,
  diskUsage,
  type LocalStorage,
  type TopicUsage,
  usageByTopic,
} from './log-usage.ts';

export interface AdminApiOptions {
  readonly admission: Admission;
  readonly metadata: MetadataSource;
  readonly partitions: HostedPartitions;
  readonly controller: ControllerGateway;
  readonly clock: Clock;
  /** Returns undefined until the broker has caught up with the metadata. */
  readonly storage: () => LocalStorage | undefined;
  readonly settings: readonly SettingDescription[];
}

type Permission = readonly [Operation, Resource];

const alterCluster = (): Permission => ['alter', { kind: 'cluster' }];

const requiredPermission: {
  readonly [Kind in AdminChangeKind]: (request: AdminChange<Kind>) => Permission;
} = {
  createTopic: ({ name }) => ['create', { kind: 'topic', name }],
  deleteTopic: ({ name }) => ['delete', { kind: 'topic', name }],
  alterTopic: ({ name }) => ['alter-configs', { kind: 'topic', name }],
  addPartitions: ({ name }) => ['alter', { kind: 'topic', name }],
  drainBroker: alterCluster,
  removeBroker: alterCluster,
  electLeader: alterCluster,
  reassignPartition: alterCluster,
  changeVoter: alterCluster,
  transferController: alterCluster,
  finaliseFeatures: alterCluster,
};

/**
 * Administration through any broker. Metadata changes are authorized here and forwarded to the
 * active controller. Descriptions come from this broker's own metadata and replicas.
 */
export class AdminApi {
  readonly #options: AdminApiOptions;
  /**
   * A description holds a row per partition while it waits for the disk, so few may run at once.
   */
  readonly #descriptions = new FairQueue<string>();

  constructor(options: AdminApiOptions) {
    this.#options = options;
  }

  async change<Kind extends AdminChangeKind>(
    context: RequestContext,
    kind: Kind,
    request: AdminChange<Kind>,
  ): Promise<AdminChangeResult<Kind>> {
    const { admission } = this.#options;
    // Permission to create on the cluster covers every topic name.
    if (kind !== 'createTopic' || !admission.allows(context, 'create', { kind: 'cluster' }))
      admission.authorize(context, ...requiredPermission[kind](request));
    // The controller cannot check this, because brokers create internal topics with the same
    // request.
    if (kind === 'createTopic') checkNotInternal((request as AdminChange<'createTopic'>).name);
    return this.#options.controller.change(kind, request, context);
  }

  /** Must be sent to the partition's leader. */
  async deleteRecords(
    context: RequestContext,
    request: DeleteRecordsRequest,
  ): Promise<{ logStartOffset: Offset }> {
    const { admission, partitions, clock } = this.#options;
    admission.authorize(context, 'delete', { kind: 'topic', name: request.topic });
    checkNotInternal(request.topic);
    const deadlineMs = responseDeadline(context, clock);
    return deleteRecords(partitions, request, { clock, deadlineMs, signal: context.signal });
  }

  async describeTopic(context: RequestContext, name: string): Promise<TopicDescription> {
    const { admission, metadata, partitions, clock } = this.#options;
    admission.authorize(context, 'describe', { kind: 'topic', name });
    const deadline = measurementDeadline(clock, context.deadlineMs - clock.now());
    return this.#descriptions.run(name, context, () =>
      describeTopic(metadata.image, partitions, name, deadline),
    );
  }

  describeCluster(context: RequestContext): ClusterDescription {
    this.#options.admission.authorize(context, 'describe', { kind: 'cluster' });
    const { metadata, storage } = this.#options;
    return describeCluster(metadata, storage()?.maintenance.space.isOutOfSpace ?? false);
  }

  /** Confirms the quorum, then describes the cluster from metadata that is at least as recent. */
  async describeQuorum(
    context: RequestContext,
  ): Promise<VoterLiveness & { cluster: ClusterDescription }> {
    this.#options.admission.authorize(context, 'describe', { kind: 'cluster' });
    const liveness = await this.#options.controller.voterLiveness(context);
    await waitForLatestMetadata(this.#options, context);
    return { ...liveness, cluster: this.describeCluster(context) };
  }

  describeBroker(context: RequestContext): DiskUsage & Pick<AdminApiOptions, 'settings'> {
    this.#options.admission.authorize(context, 'describe-configs', { kind: 'cluster' });
    return { ...diskUsage(this.#storage()), settings: this.#options.settings };
  }

  /** Describes this broker's replicas of one topic, or of all topics if `name` is undefined. */
  describeLogs(context: RequestContext, name: string | undefined): TopicUsage[] {
    const { admission, metadata } = this.#options;
    admission.authorize(
      context,
      'describe',
      name === undefined ? { kind: 'cluster' } : { kind: 'topic', name },
    );
    const replicas = [...this.#storage().replicas()];
    if (name === undefined) return usageByTopic(replicas, admission.traffic);
    const topic = topicNamed(metadata.image, name);
    return usageByTopic(
      replicas.filter(({ topicId }) => topicId === topic?.topicId),
      admission.traffic,
    );
  }

  /** Opens a stream of the controller's event journal. Each request on it replaces the query. */
  openEventSession(
    context: RequestContext,
    stream: ClientStream<EventPage>,
  ): StreamSession<EventSubscription> {
    this.#options.admission.authorize(context, 'describe', { kind: 'cluster' });
    return new EventSession(stream, this.#options);
  }

  #storage(): LocalStorage {
    const storage = this.#options.storage();
    if (storage !== undefined) return storage;
    throw new HighwaterError(
      'CONTROLLER_NOT_AVAILABLE',
      'this broker has not registered with a controller since it started',
    );
  }
}
