import {
  defaultPartitionCount,
  defaultReplicaCount,
  type MetadataImage,
  type TopicImage,
  topicNamed,
} from '../../../proto/metadata/image.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import { type NodeId, type PartitionNumber, type TopicId } from '../../../proto/model/ids.ts';
import type { Offset } from '../../../proto/model/offset.ts';
import { allBrokers, clusterSettings } from '../../../proto/model/settings/broker-settings.ts';
import type { SettingDescription } from '../../../proto/model/settings/setting.ts';
import type { TopicConfigSources } from '../../../proto/model/settings/topic-defaults.ts';
import { readTopicSetting } from '../../../proto/model/settings/topic-settings.ts';
import { topicState } from '../../../proto/model/settings/topic-state.ts';
import { responseDeadline } from '../../../proto/runtime/clock.ts';
import { FairSemaphore } from '../../../proto/runtime/concurrency.ts';
import { waitUntil } from '../../../proto/runtime/wait-until.ts';
import type {
  AdminChange,
  AdminChangeKind,
  AdminChangeResult,
  ClusterChangeKind,
  EventPage,
  VoterLiveness,
} from '../../cluster/controller-gateway.ts';
import { requireLoaded, waitForLatestMetadata } from '../../cluster/metadata-source.ts';
import {
  type AnyCoordinators,
  type UnreadableReport,
} from '../../coordinator/runtime/coordinator-runtime.ts';
import type { QueueHolds } from '../../queue/queue-holds.ts';
import type { QueueProgress } from '../../queue/queue-progress.ts';
import { measurementDeadline } from '../../replication/lag-measurement.ts';
import { storageFindings } from '../../replication/storage-findings.ts';
import type { Operation, Resource } from '../../security/authorizer.ts';
import type { BatchInspector } from '../../storage/compression/batch-inspector.ts';
import { type ApiDependencies, checkClientName, scopeRequestId } from '../admission.ts';
import { checkNotInternal, type HostedPartitions, quoteName } from '../hosted-partitions.ts';
import { checkKeyOrderSurvives } from '../queue/added-partitions.ts';
import {
  type ClientStream,
  nextTurn,
  type RequestContext,
  type StreamSession,
} from '../request.ts';
import { type BackupService, visibleBlocker } from './backup-api.ts';
import { type DeleteRecordsRequest, deleteRecords } from './delete-records.ts';
import {
  type ClusterDescription,
  configSources,
  describeCluster,
  describeTopic,
  describeTopicDefaults,
  type TopicDescription,
} from './descriptions.ts';
import { EventSession, type EventSubscription } from './event-session.ts';
import {
  countFailingUploads,
  type DiskUsage,
  diskUsage,
  type LocalStorage,
  type TopicUsage,
  usageByTopic,
} from './log-usage.ts';
import { type RestoreRecordsRequest, restoreRecords } from './restore-records.ts';

export interface AdminApiOptions extends ApiDependencies {
  readonly nodeId: NodeId;
  readonly partitions: HostedPartitions;
  readonly inspector: BatchInspector;
  /** Returns undefined until the broker has caught up with the metadata. */
  readonly storage: () => LocalStorage | undefined;
  readonly settings: readonly SettingDescription[];
  /** The defaults of group settings that this node's settings replace. */
  readonly groupDefaults?: ReadonlyMap<string, string>;
  readonly coordinators: readonly AnyCoordinators[];
  readonly queueHolds?: Pick<QueueHolds, 'holdingQueues'>;
  readonly progress: Pick<QueueProgress, 'describe'>;
  readonly backups: BackupService;
}

export interface BrokerConfig extends Pick<AdminApiOptions, 'nodeId' | 'settings'> {
  /** The dynamic settings of this broker, which take precedence over those `shared` by all. */
  readonly own: ReadonlyMap<string, string>;
  readonly shared: ReadonlyMap<string, string>;
  readonly image: MetadataImage;
}

type Permission = readonly [Operation, Resource];

const maxHoldingQueues = 20;
/** How long a deletion waits for the backup to have the topic's last records. */
const maxTailWaitMs = 10_000;

const alterCluster = (): Permission => ['alter', { kind: 'cluster' }];

/** Throws if the name is invalid. */
function groupResource(name: string): Resource {
  checkClientName('group name', name, 1);
  return { kind: 'group', name };
}

const requiredPermission: {
  readonly [Kind in ClusterChangeKind]: (request: AdminChange<Kind>) => Permission;
} = {
  createTopic: ({ name }) => ['create', { kind: 'topic', name }],
  deleteTopic: ({ name }) => ['delete', { kind: 'topic', name }],
  alterTopic: ({ name }) => ['alter-configs', { kind: 'topic', name }],
  addPartitions: ({ name }) => ['alter', { kind: 'topic', name }],
  alterBroker: () => ['alter-configs', { kind: 'cluster' }],
  alterGroup: ({ group }) => ['alter-configs', groupResource(group)],
  alterAcls: alterCluster,
  alterUser: alterCluster,
  alterQuota: () => ['alter-configs', { kind: 'cluster' }],
  drainBroker: alterCluster,
  removeBroker: alterCluster,
  electLeader: alterCluster,
  reassignPartition: alterCluster,
  changeVoter: alterCluster,
  transferController: alterCluster,
  finalizeFeatures: alterCluster,
};

const newTopicSettings: {
  readonly [Kind in AdminChangeKind]?: (request: AdminChange<Kind>) => ReadonlyMap<string, string>;
} = {
  createTopic: ({ config }) => config,
  alterTopic: ({ set }) => set,
};

/** A stored password would be ignored, and the operator would believe that the old one is revoked. */
function checkNotSuperUser(
  { name, set }: AdminChange<'alterUser'>,
  settings: readonly SettingDescription[],
): void {
  const superUser = settings.find((setting) => setting.name === 'super-user')?.value;
  if (superUser && name === superUser && set.length > 0)
    throw new HighwaterError(
      'INVALID_REQUEST',
      `user "${name}" is the super-user; to change its password, restart each node with a new HIGHWATER_SUPER_USER_PASSWORD`,
    );
}

/**
 * Administration through any broker. Metadata changes are authorized here and forwarded to the
 * active controller. Descriptions come from this broker's own metadata and replicas.
 */
export class AdminApi {
  readonly #options: AdminApiOptions;
  /**
   * A description holds a row per partition while it waits for the disk, so few may run at once.
   */
  readonly #descriptions: FairSemaphore;

  constructor(options: AdminApiOptions) {
    this.#options = options;
    this.#descriptions = new FairSemaphore(options.clock, { each: 2 });
  }

  async change<Kind extends ClusterChangeKind>(
    context: RequestContext,
    kind: Kind,
    request: AdminChange<Kind>,
  ): Promise<AdminChangeResult<Kind>> {
    const { admission } = this.#options;
    // Permission to create on the cluster covers every topic name.
    if (kind !== 'createTopic' || !admission.allows(context, 'create', { kind: 'cluster' }))
      admission.authorize(context, ...requiredPermission[kind](request));
    if (kind === 'createTopic') this.#checkCreation(context, request as AdminChange<'createTopic'>);
    if (kind === 'deleteTopic')
      await this.#saveTail(context, request as AdminChange<'deleteTopic'>);
    if (kind === 'addPartitions')
      await checkKeyOrderSurvives(this.#options, context, request as AdminChange<'addPartitions'>);
    if (kind === 'alterUser')
      checkNotSuperUser(request as AdminChange<'alterUser'>, this.#options.settings);
    const config = newTopicSettings[kind]?.(request);
    if (config !== undefined && readTopicSetting(config, 'remote.storage.enable'))
      await this.#prepareRemoteStorage(
        context,
        request as AdminChange<'createTopic' | 'alterTopic'>,
      );
    const change =
      kind === 'alterGroup'
        ? { ...request, owner: admission.ownerOf(context, request as AdminChange<'alterGroup'>) }
        : request;
    return admission.audited(context, kind, request, () =>
      this.#options.controller.change(kind, scopeRequestId(context, kind, change), context),
    );
  }

  /**
   * Like `change`, for clients that have no request IDs and cannot wait for a revision themselves.
   * It resolves once this broker's metadata shows the change.
   */
  async apply<Kind extends ClusterChangeKind>(
    context: RequestContext,
    kind: Kind,
    request: Omit<AdminChange<Kind>, 'requestId'>,
  ): Promise<AdminChangeResult<Kind>> {
    const result = await this.change(context, kind, {
      ...request,
      requestId: '',
    } as AdminChange<Kind>);
    // The change is committed, so it has succeeded even if the wait times out.
    await this.waitForImage(context, ({ revision }) => revision >= result.revision);
    return result;
  }

  /** Resolves to false if the metadata does not meet the condition before the request's deadline. */
  waitForImage(
    context: RequestContext,
    condition: (image: MetadataImage) => boolean,
  ): Promise<boolean> {
    const { metadata, clock } = this.#options;
    return waitUntil(() => condition(metadata.image), {
      clock,
      deadlineMs: responseDeadline(context, clock),
      signal: context.signal,
      subscribe: (wake) => metadata.watch(wake),
    });
  }

  /** Returns metadata with everything committed before the call, for a cluster-wide operation. */
  async latestImage(context: RequestContext, operation: Operation): Promise<MetadataImage> {
    this.#options.admission.authorize(context, operation, { kind: 'cluster' });
    await waitForLatestMetadata(this.#options, context);
    return this.#options.metadata.image;
  }

  /** Like `latestImage`, without the topics that the client may not describe. */
  async visibleImage(context: RequestContext): Promise<MetadataImage> {
    const image = await this.latestImage(context, 'describe');
    let { topics } = image;
    image.topics.forEach(({ topicId, name }) => {
      if (!this.#options.admission.maySeeTopic(context, name)) topics = topics.delete(topicId);
    });
    return { ...image, topics };
  }

  /** Deletes a topic and returns its name. A topic that the client may not see counts as unknown. */
  async deleteTopicById(context: RequestContext, topicId: TopicId): Promise<string> {
    const { admission } = this.#options;
    const name = (await this.#findTopic(context, ({ topics }) => topics.get(topicId)))?.name;
    if (name === undefined || !admission.allows(context, 'describe', { kind: 'topic', name }))
      throw new HighwaterError('UNKNOWN_TOPIC', `no topic has the ID ${topicId}`);
    await this.apply(context, 'deleteTopic', { name, topicId });
    return name;
  }

  async topicConfig(context: RequestContext, name: string): Promise<TopicConfigSources> {
    this.#options.admission.authorize(context, 'describe-configs', { kind: 'topic', name });
    const topic = await this.#findTopic(context, (image) => topicNamed(image, name));
    if (topic === undefined)
      throw new HighwaterError('UNKNOWN_TOPIC', `topic ${quoteName(name)} does not exist`);
    return configSources(this.#options.metadata.image, topic);
  }

  async describeTopicDefaults(
    context: RequestContext,
  ): Promise<{ settings: SettingDescription[] }> {
    return { settings: describeTopicDefaults(await this.latestImage(context, 'describe')) };
  }

  /** Returns the explicit settings of a consumer group, which need not exist, and this node's defaults. */
  async groupConfig(
    context: RequestContext,
    group: string,
  ): Promise<Record<'config' | 'defaults', ReadonlyMap<string, string>>> {
    this.#options.admission.authorize(context, 'describe-configs', groupResource(group));
    await waitForLatestMetadata(this.#options, context);
    const { metadata, groupDefaults: defaults = new Map() } = this.#options;
    return { config: metadata.image.groupConfigs.get(group)?.config ?? new Map(), defaults };
  }

  /** Returns this broker's start-up settings and the dynamic settings that apply to it. */
  brokerConfig(context: RequestContext): BrokerConfig {
    const { admission, metadata, nodeId, settings } = this.#options;
    admission.authorize(context, 'describe-configs', { kind: 'cluster' });
    const dynamic = (broker: number) =>
      metadata.image.brokerConfigs.get(broker) ?? new Map<string, string>();
    return {
      nodeId,
      settings,
      own: dynamic(nodeId),
      shared: dynamic(allBrokers),
      image: metadata.image,
    };
  }

  /** Names the topics and groups with settings that the client may see, and the live brokers. */
  async configurableNames(
    context: RequestContext,
  ): Promise<Record<'topics' | 'brokers' | 'groups', string[]>> {
    const { admission } = this.#options;
    const { topics, brokers, queues, groupConfigs } = await this.latestImage(
      context,
      'describe-configs',
    );
    const groups = new Set(Array.from(groupConfigs.entries(), ([name]) => name));
    for (const { name, config } of queues.values()) if (config.size > 0) groups.add(name);
    return {
      topics: topics
        .values()
        .map(({ name }) => name)
        .filter((name) => admission.maySeeTopic(context, name)),
      brokers: brokers
        .values()
        .filter(({ state }) => state !== 'fenced')
        .map(({ nodeId }) => String(nodeId)),
      groups: [...groups].filter((name) =>
        admission.allows(context, 'describe', { kind: 'group', name }),
      ),
    };
  }

  /** What a topic gets unless its creator says otherwise. */
  get newTopic(): Omit<TopicConfigSources, 'config'> & { readonly partitions: number } {
    const { image } = this.#options.metadata;
    return {
      defaults: image.topicDefaults,
      partitions: defaultPartitionCount(image),
      replicas: defaultReplicaCount(image),
    };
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
    return admission.audited(context, 'deleteRecords', request, () =>
      deleteRecords(partitions, request, { clock, deadlineMs, signal: context.signal }),
    );
  }

  /** Must be sent to the partition's leader. */
  async restoreRecords(context: RequestContext, request: RestoreRecordsRequest): Promise<void> {
    const { admission, metadata, clock } = this.#options;
    // Restored batches bypass quotas and carry their own append times, so writing is not enough.
    admission.authorize(context, ...alterCluster());
    admission.authorize(context, 'write', { kind: 'topic', name: request.topic });
    requireLoaded(metadata.image);
    const append = () => restoreRecords(this.#options, request, responseDeadline(context, clock));
    // A mirror appends as often as a producer does. The audit log has the creation of its topics.
    const { kind } = topicState(topicNamed(metadata.image, request.topic)?.settings.guardLock);
    if (kind === 'mirroring') return append();
    return admission.audited(context, 'restoreRecords', request, append);
  }

  async describeTopic(context: RequestContext, name: string): Promise<TopicDescription> {
    const { admission, metadata, partitions, clock } = this.#options;
    admission.authorize(context, 'describe', { kind: 'topic', name });
    const deadline = measurementDeadline(clock, context.deadlineMs - clock.now());
    const describe = async (): Promise<TopicDescription> => {
      await nextTurn(context);
      return describeTopic(metadata.image, partitions, name, deadline);
    };
    return this.#descriptions.run(name, describe, context.signal);
  }

  describeCluster(context: RequestContext): ClusterDescription {
    this.#options.admission.authorize(context, 'describe', { kind: 'cluster' });
    const { admission, metadata, storage, queueHolds } = this.#options;
    const local = storage();
    const backup = this.#options.backups.status;
    const holdingQueues = (queueHolds?.holdingQueues() ?? [])
      .filter(
        ({ queue, topic }) =>
          admission.allows(context, 'describe', { kind: 'group', name: queue }) &&
          admission.maySeeTopic(context, topic),
      )
      .slice(0, maxHoldingQueues);
    return {
      ...describeCluster(metadata, local?.logs.space.isOutOfSpace ?? false, context.listener),
      failedCoordinators: this.#options.coordinators.flatMap((each) => each.failures()),
      failingUploads: countFailingUploads(local?.replicas() ?? []) || undefined,
      holdingQueues,
      storage:
        local &&
        storageFindings(local, (topicId) => {
          const name = this.#options.metadata.image.topics.get(topicId)?.name;
          return name !== undefined && admission.maySeeTopic(context, name) ? name : undefined;
        }),
      backup: backup && { ...backup, blocker: visibleBlocker(admission, context, backup.blocker) },
    };
  }

  /** Lists the records that keep a coordinator from loading, and discards them if the loss is accepted. */
  async repairCoordinator(
    context: RequestContext,
    request: {
      readonly topic: string;
      readonly partition: PartitionNumber;
      readonly acceptLoss: boolean;
    },
  ): Promise<UnreadableReport> {
    const { admission, coordinators } = this.#options;
    admission.authorize(context, 'alter', { kind: 'cluster' });
    const coordinator = coordinators.find(({ topicName }) => topicName === request.topic);
    if (coordinator === undefined)
      throw new HighwaterError(
        'INVALID_REQUEST',
        `topic ${JSON.stringify(request.topic)} has no coordinator; expected one of ${coordinators.map(({ topicName }) => topicName).join(', ')}`,
      );
    const { count, records, consequences, apply } = await coordinator.planRepair(request.partition);
    if (request.acceptLoss && count > 0)
      await admission.audited(context, 'repairCoordinator', { ...request, count, records }, apply);
    return { count, records, consequences };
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
    const { settings, own, shared } = this.brokerConfig(context);
    const dynamic = clusterSettings.flatMap(({ name, description, isIgnored }) => {
      const value = own.get(name) ?? shared.get(name);
      const caveat = isIgnored ? 'not applied' : undefined;
      return value === undefined ? [] : [{ name, value, isDefault: false, description, caveat }];
    });
    return { ...diskUsage(this.#storage()), settings: [...settings, ...dynamic] };
  }

  /** Describes this broker's replicas of one topic, or of all topics if `name` is undefined. */
  describeLogs(context: RequestContext, name: string | undefined): TopicUsage[] {
    const { admission, metadata } = this.#options;
    admission.authorize(
      context,
      'describe',
      name === undefined ? { kind: 'cluster' } : { kind: 'topic', name },
    );
    const replicas = [...this.#storage().replicas()].filter(({ topicId }) =>
      admission.maySeeTopic(context, metadata.image.topics.get(topicId)?.name ?? ''),
    );
    if (name === undefined) return usageByTopic(replicas, admission.traffic);
    const topic = topicNamed(metadata.image, name);
    return usageByTopic(
      replicas.filter(({ topicId }) => topicId === topic?.topicId),
      admission.traffic,
    );
  }

  /** Describes the data directory and this broker's replicas by topic name. */
  describeDataDirectory(
    context: RequestContext,
  ): DiskUsage & { path: string; topics: Map<string, TopicUsage> } {
    const { metadata, settings } = this.#options;
    const topics = new Map<string, TopicUsage>();
    for (const usage of this.describeLogs(context, undefined)) {
      const topic = metadata.image.topics.get(usage.topicId);
      if (topic !== undefined) topics.set(topic.name, usage);
    }
    const path = settings.find(({ name }) => name === 'data')?.value ?? '';
    return { ...diskUsage(this.#storage()), path, topics };
  }

  /** Reports replica sizes and usable space to the active controller, which plans repairs. */
  measureDisk(): { spareBytes: number; logBytes: number; topics: TopicUsage[] } {
    const storage = this.#storage();
    return {
      spareBytes: storage.logs.space.spareBytes,
      logBytes: diskUsage(storage).logBytes,
      topics: usageByTopic(storage.replicas(), this.#options.admission.traffic),
    };
  }

  /** Opens a stream of the controller's event journal. Each request on it replaces the query. */
  openEventSession(
    context: RequestContext,
    stream: ClientStream<EventPage>,
  ): StreamSession<EventSubscription> {
    this.#options.admission.authorize(context, 'describe', { kind: 'cluster' });
    return new EventSession(stream, {
      ...this.#options,
      isVisible: (event) => this.#options.admission.maySeeEvent(context, event),
    });
  }

  #checkCreation(context: RequestContext, { name, takeover }: AdminChange<'createTopic'>): void {
    // The controller cannot check this, because brokers create internal topics with the same request.
    checkNotInternal(name);
    // A takeover can expose the records of any topic in the bucket under the caller's own name.
    if (takeover !== undefined) this.#options.admission.authorize(context, ...alterCluster());
  }

  /** Confirms a miss with the controller, since another broker may just have created the topic. */
  async #findTopic(
    context: RequestContext,
    find: (image: MetadataImage) => TopicImage | undefined,
  ): Promise<TopicImage | undefined> {
    const { metadata } = this.#options;
    if (find(metadata.image) === undefined) await waitForLatestMetadata(this.#options, context);
    return find(metadata.image);
  }

  /** The first topic that uses remote storage decides which bucket is the cluster's. */
  async #prepareRemoteStorage(
    context: RequestContext,
    { validateOnly }: AdminChange<'createTopic' | 'alterTopic'>,
  ): Promise<void> {
    const { metadata, backups, nodeId } = this.#options;
    requireLoaded(metadata.image);
    if (backups.status === undefined) {
      const message = `cannot set remote.storage.enable=true: broker ${nodeId} has no bucket; start every broker with --remote-storage`;
      throw new HighwaterError('INVALID_CONFIG', message, {
        details: { setting: 'remote.storage.enable' },
      });
    }
    if (validateOnly) return;
    const earlier = await this.#findTopic(context, ({ topics }) =>
      topics.values().find(({ settings }) => settings.remoteStorage),
    );
    if (earlier === undefined) await backups.markBucket();
  }

  /** Leaves half of the request's time for the deletion itself. */
  async #saveTail(context: RequestContext, { name }: AdminChange<'deleteTopic'>): Promise<void> {
    const { backups, clock } = this.#options;
    if (backups.status === undefined) return;
    const topic = await this.#findTopic(context, (image) => topicNamed(image, name));
    const timeoutMs = Math.min(maxTailWaitMs, (context.deadlineMs - clock.now()) / 2);
    if (topic !== undefined && timeoutMs >= 1) await backups.saveTail(topic.topicId, timeoutMs);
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
