/** Wires up the broker role: cluster membership, replication and the client services. */

import type { BackupStatus } from '../../proto/generated/highwater/v1/admin.ts';
import { brokerMethods } from '../../proto/link/methods.ts';
import { clusterLimitUsage } from '../../proto/metadata/cluster-limits.ts';
import type { MetadataImage } from '../../proto/metadata/image.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import type { IncarnationId, NodeId, StorageId } from '../../proto/model/ids.ts';
import { invariant } from '../../proto/model/invariant.ts';
import type { LimitUsage } from '../../proto/model/limits/limit-usage.ts';
import type { BrokerEpoch } from '../../proto/model/offset.ts';
import { type GroupTiming, groupDefaults } from '../../proto/model/settings/group-settings.ts';
import type { SettingDescription } from '../../proto/model/settings/setting.ts';
import type { LinkEndpoint, PeerAddress } from '../../proto/runtime/link.ts';
import type { RpcServer } from '../../proto/runtime/rpc.ts';
import { schedulerOf } from '../../proto/runtime/scheduler.ts';
import { type BrokerApi, createBrokerApi } from '../api/broker-api.ts';
import { hostedPartitions } from '../api/hosted-partitions.ts';
import { TrafficStats } from '../api/traffic.ts';
import { BackupBucket } from '../backup/backup-bucket.ts';
import { BrokerBackups } from '../backup/broker-backups.ts';
import { noBucket } from '../backup/leader-backups.ts';
import { Ownership } from '../backup/ownership.ts';
import { BrokerCalls } from '../cluster/broker-calls.ts';
import { ClusterMember } from '../cluster/cluster-member.ts';
import type { ClusterTime } from '../cluster/cluster-time.ts';
import { ControllerClient } from '../cluster/controller-client.ts';
import { MetadataCache } from '../cluster/metadata-cache.ts';
import type { NodeAgent } from '../cluster/node-agent.ts';
import type { AdvertisedAddresses } from '../cluster/registration.ts';
import { StatePools } from '../cluster/state-pools.ts';
import { type GroupState, groupType } from '../coordinator/group/core/group-state.ts';
import {
  createGroupCoordinators,
  type GroupCoordinators,
} from '../coordinator/group/group-coordinators.ts';
import type { LockState } from '../coordinator/lock/core/lock-table.ts';
import {
  createLockCoordinators,
  type LockCoordinators,
} from '../coordinator/lock/lock-coordinators.ts';
import type {
  AnyCoordinators,
  CoordinatorRuntimeOptions,
} from '../coordinator/runtime/coordinator-runtime.ts';
import { groupHost, partitionHost } from '../coordinator/transaction/participant-host.ts';
import {
  TransactionCoordinators,
  type TransactionCoordinatorsOptions,
  type TransactionStats,
} from '../coordinator/transaction/transaction-coordinators.ts';
import { registerGrpcServices } from '../listeners/grpc/grpc-listener.ts';
import { LeaderClient, serveForwarded } from '../listeners/peer/forwarding.ts';
import { createQueueCoordinators, type QueueCoordinators } from '../queue/queue-coordinators.ts';
import { QueueHolds } from '../queue/queue-holds.ts';
import type { ShareLeader } from '../queue/share-leader.ts';
import { queueHost, type ShareLeaders } from '../queue/share-leaders.ts';
import { ControllerChannel } from '../replication/controller-channel.ts';
import type { PartitionDriver } from '../replication/partition-driver.ts';
import { ReplicaManager } from '../replication/replica-manager.ts';
import { ReplicaRuntime } from '../replication/replica-runtime.ts';
import { ReplicationStreams, reassignmentPolicy } from '../replication/replication-streams.ts';
import type { AccessControl } from '../security/access-control.ts';
import type { DataDirectory } from '../storage/data-directory.ts';
import type { LogDirectory } from '../storage/log-directory.ts';
import { TieringManager } from '../tiering/tiering-manager.ts';
import type { NodeRuntime } from './node-runtime.ts';

export interface BrokerRoleOptions {
  readonly runtime: NodeRuntime;
  readonly time: ClusterTime;
  readonly nodeId: NodeId;
  readonly incarnationId: IncarnationId;
  readonly storageId: StorageId;
  readonly directory: DataDirectory;
  readonly logs: LogDirectory;
  readonly endpoint: LinkEndpoint;
  readonly controllers: readonly PeerAddress[];
  readonly access: AccessControl;
  readonly agent: NodeAgent;
  /** The voter set stored by this node's own controller. Undefined on a broker-only node. */
  readonly voters: readonly PeerAddress[] | undefined;
  readonly rack: string;
  readonly machineName: string | undefined;
  readonly sessionMs: number;
  readonly heartbeatMs: number;
  readonly reassignmentBytesPerSecond: number;
  readonly offsetsRetentionMs: number;
  readonly groupTiming: GroupTiming;
  readonly backup: { readonly intervalMs: number; readonly retentionMs: number };
  readonly transactions: Pick<TransactionCoordinatorsOptions, 'maxTimeoutMs' | 'idRetentionMs'>;
  readonly autoCreateTopics: boolean;
  readonly settings: readonly SettingDescription[];
  onFailure(error: unknown): void;
}

/** Enough for the largest batch over a slow link. */
const copyTimeoutMs = 15_000;

export class BrokerRole {
  readonly #options: BrokerRoleOptions;
  readonly #cluster: ClusterMember;
  readonly #controllerChannel: ControllerChannel;
  readonly #replicaRuntime: ReplicaRuntime;
  readonly #queueHolds: QueueHolds;
  /** Undefined if the broker has no bucket. */
  readonly #ownership: Ownership | undefined;
  readonly metadata: MetadataCache;
  readonly traffic = new TrafficStats();
  readonly tiering: TieringManager;
  readonly statePools: StatePools;
  #replicaManager: ReplicaManager | undefined;
  #groups: GroupCoordinators | undefined;
  #transactions: TransactionCoordinators | undefined;
  #locks: LockCoordinators | undefined;
  #queues: QueueCoordinators | undefined;
  #api: BrokerApi | undefined;
  #backups: BrokerBackups | undefined;
  #calls: BrokerCalls | undefined;

  constructor(options: BrokerRoleOptions) {
    this.#options = options;
    const { runtime, endpoint, nodeId } = options;
    const { clock, logger, bootId, heapBytes } = runtime;
    this.statePools = new StatePools({
      clock,
      logger,
      heapBytes,
      image: () => this.metadata.image,
    });
    this.#cluster = new ClusterMember(
      { ...options, clock, logger, bootId },
      {
        onImage: (image, change) => {
          this.metadata.remember(image, change);
          this.traffic.prune(image);
        },
        openReplicas: (...start) => this.#openReplicas(...start),
        updateReplicas: (image) => this.#replicaManager?.apply(image),
        hasCopiedBacklog: ({ topicId, partition }) =>
          this.#replicaManager?.find(topicId, partition)?.status.hasCopiedBacklog === true,
        onLease: (isHeld) => this.#replicaManager?.leaseChanged(isHeld),
        onActiveController: () => this.#controllerChannel.activeChanged(),
        onChange: () => this.metadata.notify(),
      },
    );
    const { links, membership } = this.#cluster;
    this.metadata = new MetadataCache(() => this.image, membership);
    // The first listener, so that streams end before they can send anything from the new metadata.
    this.metadata.watch(() => options.access.onMetadataChanged());
    this.#controllerChannel = new ControllerChannel({
      nodeId,
      links,
      clock,
      activeController: () => membership.activeController,
      brokerEpoch: () => membership.brokerEpoch,
    });
    const streams = new ReplicationStreams({
      endpoint,
      clock,
      logger,
      lookup: (topicId, partition) => this.#replicaManager?.find(topicId, partition),
      addressOf: (node) => this.metadata.peerAddressOf(node),
      reassignments: reassignmentPolicy(options.reassignmentBytesPerSecond, () => this.image),
    });
    this.metadata.watch(() => streams.updateThrottle(this.image, nodeId));
    this.#queueHolds = new QueueHolds({
      clock,
      metadata: this.metadata,
      retentionCheckMs: options.logs.limits.retentionCheckMs,
      replicas: () => this.replicas(),
      shareLeaders: () => this.shareLeaders(),
    });
    this.#replicaRuntime = new ReplicaRuntime({
      clock,
      logger,
      streams,
      controller: this.#controllerChannel,
      topicName: (topicId) => this.image.topics.get(topicId)?.name,
      queueHold: (replica) => this.#queueHolds.holdOn(replica),
      checkLease: () => membership.checkLease(),
      onFailure: (error) => options.onFailure(error),
    });
    this.#ownership = this.#createOwnership();
    this.tiering = this.#createTiering();
  }

  #createOwnership(): Ownership | undefined {
    const { objectStore, clock, random } = this.#options.runtime;
    if (objectStore === undefined) return undefined;
    const bucket = new BackupBucket(objectStore, () => schedulerOf(clock).background.yield());
    return new Ownership(bucket, { clock, random, image: () => this.image });
  }

  #createTiering(): TieringManager {
    const { nodeId, runtime, logs, time } = this.#options;
    return new TieringManager({
      nodeId,
      clock: runtime.clock,
      logger: runtime.logger,
      store: runtime.objectStore,
      limits: runtime.tieringLimits,
      retentionCheckMs: logs.limits.retentionCheckMs,
      image: () => this.image,
      ownerGeneration: async () => {
        if (this.#ownership === undefined) throw noBucket(nodeId);
        return (await this.#ownership.confirm()).ownerGeneration;
      },
      expiryTime: () => time.confirmed(),
    });
  }

  get image(): MetadataImage {
    return this.#cluster.image;
  }

  /** Undefined until the broker has registered and caught up with the metadata. */
  get replicaManager(): ReplicaManager | undefined {
    return this.#replicaManager;
  }

  replicas(): Iterable<PartitionDriver> {
    return this.#replicaManager?.replicas() ?? [];
  }

  /** Empty until the broker serves requests. */
  coordinators(): AnyCoordinators[] {
    const all = [this.#groups, this.#transactions?.runtime, this.#queues, this.#locks];
    return all.filter((coordinator) => coordinator !== undefined);
  }

  /** The locks that this broker coordinates. */
  *locks(): Iterable<LockState> {
    for (const coordinator of this.#locks?.ready() ?? []) yield* coordinator.peekAll();
  }

  /** The consumer groups that this broker coordinates. */
  *groups(): Iterable<GroupState> {
    for (const coordinator of this.#groups?.ready() ?? [])
      for (const group of coordinator.peekAll()) if (groupType(group) !== 'share') yield group;
  }

  /** The partitions of queues that this broker leads. */
  shareLeaders(): ShareLeader[] {
    return this.#api?.shareLeaders.all() ?? [];
  }

  transactions(): TransactionStats | undefined {
    return this.#transactions?.stats();
  }

  limitUsage(): LimitUsage[] {
    return [
      ...clusterLimitUsage(this.metadata.image),
      ...this.statePools.limitUsage(),
      ...(this.#api?.admission.quotas.limitUsage() ?? []),
      ...this.shareLeaders().flatMap((leader) => leader.limitUsage()),
    ];
  }

  /** Undefined without a bucket. */
  get backupStatus(): BackupStatus | undefined {
    return this.#backups?.status;
  }

  serve(server: RpcServer): BrokerApi {
    const { nodeId, runtime, directory, access } = this.#options;
    const { clock, logger, random } = runtime;
    invariant(
      directory.identity !== undefined,
      'a broker must join a cluster before it serves requests',
    );
    const { metadata } = this;
    const replicas = () => this.#replicaManager;
    const controller = new ControllerClient({
      nodeId,
      clock,
      random,
      metadata,
      links: this.#cluster.links,
      brokerEpoch: () => this.brokerEpoch,
    });
    const peers = {
      clock,
      logger,
      endpoint: this.#options.endpoint,
      addressOf: (node: NodeId) => metadata.peerAddressOf(node),
    };
    const calls = new BrokerCalls({ ...peers, nodeId, random, metadata });
    const coordinators = this.#startCoordinators(controller, calls, () => api.shareLeaders);
    const api: BrokerApi = createBrokerApi({
      logger,
      nodeId,
      clock,
      agreedTime: () => this.#options.time.agreed(),
      access,
      metadata,
      controller,
      agent: this.#options.agent,
      leaders: new LeaderClient(peers),
      calls,
      traffic: this.traffic,
      statePools: this.statePools,
      ...coordinators,
      coordinators: this.coordinators(),
      random: runtime.random,
      inspectionWorker: runtime.inspectionWorker,
      autoCreateTopics: this.#options.autoCreateTopics,
      lostLeaders: this.#replicaRuntime.streams.lostLeaders,
      closedLinks: this.#options.endpoint.closedAtMs,
      partitions: hostedPartitions(nodeId, () => metadata.image, replicas),
      storage: replicas,
      queueHolds: this.#queueHolds,
      backups: this.#startBackups(controller, calls, coordinators),
      settings: this.#options.settings,
      groupDefaults: groupDefaults(this.#options.groupTiming),
    });
    this.#api = api;
    metadata.watch(() => api.shareLeaders.onMetadataChanged());
    serveForwarded(api, calls, clock);
    calls.handle(brokerMethods.measureDisk, () => Promise.resolve(api.admin.measureDisk()));
    calls.handle(brokerMethods.copyBatches, (request) => {
      if (this.#replicaManager !== undefined)
        return this.#replicaManager.batchRepairs.serve(request);
      throw new HighwaterError(
        'LEADER_NOT_AVAILABLE',
        `broker ${nodeId} has not opened its logs yet`,
      );
    });
    this.#calls = calls;
    calls.listen();
    this.#queueHolds.start(calls);
    registerGrpcServices(server, api, { clusterId: directory.identity.clusterId, nodeId });
    return api;
  }

  #startCoordinators(
    controller: ControllerClient,
    calls: BrokerCalls,
    shareLeaders: () => ShareLeaders,
  ) {
    const { nodeId, runtime, time, offsetsRetentionMs } = this.#options;
    const shared: CoordinatorRuntimeOptions & { readonly calls: BrokerCalls } = {
      nodeId,
      calls,
      clock: runtime.clock,
      agreedTime: () => time.agreed(),
      logger: runtime.logger,
      image: () => this.metadata.image,
      replicas: () => this.#replicaManager,
      statePools: this.statePools,
      watchImage: (listener) => this.metadata.watch(listener),
      createTopic: (topic) =>
        controller.createInternalTopic(runtime.resizeInternalTopic?.(topic) ?? topic),
      reportLostState: (partition) => controller.reportLostState(partition),
    };
    this.#locks = createLockCoordinators({
      ...shared,
      brokerLeaseMs: this.#options.sessionMs,
      counters: this.traffic.locks,
    });
    this.#queues = createQueueCoordinators({ ...shared, random: runtime.random });
    this.#groups = createGroupCoordinators({
      ...shared,
      offsetsRetentionMs,
      timing: this.#options.groupTiming,
      expiryTime: () => time.confirmed(),
      busyBytes: runtime.groupBusyBytes,
    });
    this.#transactions = new TransactionCoordinators({
      ...shared,
      ...this.#options.transactions,
      controller,
      hosts: {
        partition: partitionHost({ ...shared, replicas: () => this.#replicaManager }),
        group: groupHost(this.#groups, shared.image),
        queue: queueHost(shareLeaders, shared.image),
      },
      expiryTime: () => time.confirmed(),
      maxEpoch: runtime.maxProducerEpoch,
      hangingCheckMs: runtime.hangingCheckMs,
    });
    return {
      lockCoordinators: this.#locks,
      queueCoordinators: this.#queues,
      groupCoordinators: this.#groups,
      transactions: this.#transactions,
    };
  }

  #startBackups(
    controller: ControllerClient,
    calls: BrokerCalls,
    coordinators: {
      readonly groupCoordinators: GroupCoordinators;
      readonly queueCoordinators: QueueCoordinators;
    },
  ): BrokerBackups {
    const { nodeId, runtime, backup, logs, time } = this.#options;
    const { clock, logger, random } = runtime;
    this.#backups = new BrokerBackups({
      ...backup,
      nodeId,
      clock,
      logger,
      random,
      calls,
      controller,
      metadata: this.metadata,
      ownership: this.#ownership,
      groups: coordinators.groupCoordinators,
      queues: coordinators.queueCoordinators,
      cleanupMs: logs.limits.retentionCheckMs,
      findReplica: ({ topicId, partition }) => this.#replicaManager?.find(topicId, partition),
      expiryTime: () => time.confirmed(),
    });
    return this.#backups;
  }

  /** Starts registration and metadata updates. Call it once the listeners are bound. */
  start(addresses: AdvertisedAddresses): void {
    this.#cluster.start(addresses);
  }

  /** Why the broker is not ready. Empty if it is. */
  readiness(): string[] {
    return this.#cluster.readiness();
  }

  /** Whether the broker holds its lease. Without it, the metadata may be stale. */
  get isInTouch(): boolean {
    return this.#cluster.membership.isLeaseHeld;
  }

  /** Performs a controlled shutdown. Returns the broker epoch for the clean shutdown marker. */
  async stop(graceMs: number): Promise<BrokerEpoch | undefined> {
    const backups = this.#ownership && this.#backups;
    const backupMs = graceMs / 3;
    if (backups !== undefined) await backups.saveTail(undefined, backupMs);
    await this.#cluster.membership.stop(graceMs);
    // Clients may have written more since that point began.
    if (backups !== undefined)
      await Promise.all([
        this.tiering.stop(backupMs),
        backups.leaders.copyTails(this.replicas(), backupMs),
      ]);
    this.close();
    await this.#replicaManager?.settled();
    return this.#cluster.membership.grantedEpoch;
  }

  /** Stops immediately, without notifying the controller. */
  close(): void {
    this.#backups?.close();
    this.#groups?.close();
    this.#transactions?.close();
    this.#locks?.close();
    this.#queues?.close();
    this.#replicaManager?.stop();
    this.tiering.close();
    this.#replicaRuntime.close();
    this.metadata.close();
    this.#cluster.close();
  }

  get brokerEpoch(): BrokerEpoch | undefined {
    return this.#cluster.membership.brokerEpoch;
  }

  #openReplicas(
    image: MetadataImage,
    brokerEpoch: BrokerEpoch,
    wereAbandoned: boolean,
  ): Promise<void> {
    const { nodeId, logs, runtime } = this.#options;
    this.#replicaManager = new ReplicaManager({
      nodeId,
      brokerEpoch,
      logs,
      node: this.#replicaRuntime,
      tiers: this.tiering,
      copyBatches: (node, request) => {
        invariant(
          this.#calls !== undefined,
          'a broker must serve requests before it opens replicas',
        );
        // A repair moves on to the next replica instead of retrying.
        const once = { timeoutMs: copyTimeoutMs, signal: AbortSignal.abort() };
        return this.#calls.toBroker(() => node, brokerMethods.copyBatches, request, once);
      },
      logger: runtime.logger,
      refreshBatchSize: runtime.partitionsAtOnce,
      isLeaseHeld: () => this.#cluster.membership.isLeaseHeld,
      onLogsCreated: () => this.#cluster.advanceStorageStamp(),
    });
    const opened = this.#replicaManager.start(image, wereAbandoned);
    this.metadata.publish();
    return opened;
  }
}
