import { type TopicPartition } from '../../proto/model/ids.ts';
import type { TopicConfig, TopicDefaults } from '../../proto/model/settings/topic-config.ts';
import type { LogLevel } from '../../proto/runtime/logger.ts';
import type { RequestOptions } from '../context/admin-calls.ts';
import type { ClientContext } from '../context/client-context.ts';
import {
  type AclAdmin,
  createAclAdmin,
  createQuotaAdmin,
  createUserAdmin,
  type QuotaAdmin,
  type UserAdmin,
} from './access-admin.ts';
import { type BackupAdmin, createBackupAdmin } from './backup-admin.ts';
import {
  type AddVoterOptions,
  ClusterAdmin,
  type ClusterInfo,
  type ElectionInfo,
  type ElectOptions,
  type ReassignOptions,
} from './cluster-admin.ts';
import { type ClusterEvent, clusterEvents, type EventsOptions } from './cluster-events.ts';
import {
  type CoordinatorRepair,
  type RepairCoordinatorOptions,
  repairCoordinator,
} from './coordinator-repair.ts';
import type { SpreadPlan } from './core/spread-plan.ts';
import { type ClusterHealth, checkHealth } from './health.ts';
import {
  type LogLevelOptions,
  type NodeLogLevel,
  readLogLevels,
  setLogLevel,
} from './node-admin.ts';
import { createQueueAdmin, type QueueAdmin } from './queues/queue-admin.ts';
import {
  type DecommissionProgress,
  type DrainProgress,
  fetchSpreadPlan,
  getDecommissionProgress,
  type LaggingReplica,
  listLaggingReplicas,
  listReassignments,
  type ReassignmentInfo,
  type RemovalProgress,
  type SpreadOptions,
} from './reassignments.ts';
import {
  type BrokerDetails,
  fetchBrokerDetails,
  fetchTopicStats,
  type TopicStats,
  type TopicStatsOptions,
} from './statistics.ts';
import {
  type ListOptions,
  type SettingInfo,
  TopicAdmin,
  type TopicInfo,
  type TopicSpec,
  type TopicSummary,
} from './topic-admin.ts';

/**
 * Topic, queue and cluster administration, available as `client.admin`. Consumer groups are managed
 * through {@link GroupAdmin}.
 *
 * Calls retry transient errors until their timeout, and a retried change is applied only once.
 * Failures reject with a `HighwaterError`.
 *
 * @example
 * ```ts
 * await client.admin.createTopic({ name: 'orders', partitions: 6 });
 * const { partitions } = await client.admin.describeTopic('orders');
 * ```
 */
export interface Admin extends QueueAdmin {
  /** Manages what each principal may do. */
  readonly acls: AclAdmin;
  /** Manages the users that sign in with a password. */
  readonly users: UserAdmin;
  /** Manages the rate and connection limits of principals. */
  readonly quotas: QuotaAdmin;
  /** Manages the recovery points in the cluster's bucket. */
  readonly backups: BackupAdmin;
  /**
   * Creates a topic and returns its ID.
   *
   * @throws `TOPIC_EXISTS` if the name is taken, unless `ifNotExists` is set.
   */
  createTopic(spec: TopicSpec, options?: RequestOptions): Promise<{ readonly topicId: string }>;
  /** Deletes a topic and all of its records. If it is backed up, this first waits briefly for a recovery point. */
  deleteTopic(name: string, options?: RequestOptions): Promise<void>;
  /** Changes the given topic settings. A value of `undefined` resets a setting to its default. */
  alterTopic(name: string, config: TopicConfig, options?: RequestOptions): Promise<void>;
  /**
   * Changes cluster-wide defaults. They apply at once to every topic that does not have its own value,
   * except internal topics. A value of `undefined` restores the built-in default.
   */
  alterTopicDefaults(defaults: TopicDefaults, options?: RequestOptions): Promise<void>;
  /** Returns the settings that can have a cluster-wide default, with their current defaults. */
  describeTopicDefaults(options?: RequestOptions): Promise<readonly SettingInfo[]>;
  /**
   * Increases a topic's partition count. Existing records are not redistributed.
   *
   * @param partitions - The new total, not the number to add.
   */
  addPartitions(name: string, partitions: number, options?: RequestOptions): Promise<void>;
  /**
   * Returns a topic's partitions and settings.
   *
   * @throws `UNKNOWN_TOPIC` if the topic does not exist.
   */
  describeTopic(name: string, options?: RequestOptions): Promise<TopicInfo>;
  /** Lists all topics, including internal ones, sorted by name. */
  listTopics(options?: ListOptions): Promise<readonly TopicSummary[]>;
  /**
   * Returns the offsets, sizes and traffic counters of topics, sorted by name. Sends one cheap
   * request to each broker. A broker that does not respond within `timeoutMs` (default 2000) is
   * left out, and the figures that only it knows are undefined.
   *
   * @throws `UNKNOWN_TOPIC` if `options.topic` does not exist.
   */
  topicStats(options?: TopicStatsOptions): Promise<readonly TopicStats[]>;
  /**
   * Deletes the records below offset `before`, which must not exceed the high watermark. Resolves
   * once they are gone from every replica that could become leader.
   *
   * @returns A lower bound on the log start offset that holds for any such replica.
   */
  deleteRecords(
    target: TopicPartition & { readonly before: bigint },
    options?: RequestOptions,
  ): Promise<{ readonly logStartOffset: bigint }>;
  /** Returns the brokers, voters and partition health, as known to the responding broker. */
  describeCluster(options?: RequestOptions): Promise<ClusterInfo>;
  /**
   * Checks the controller quorum, every broker and every partition. Unlike
   * {@link Admin.describeCluster}, it never takes stale metadata for current. `timeoutMs` (default
   * 3000) applies to each of its two rounds of requests. Rejects if no broker responds.
   */
  health(options?: RequestOptions): Promise<ClusterHealth>;
  /**
   * Asks one broker for its disk use and settings.
   *
   * @throws `UNKNOWN_BROKER` if the broker is not registered.
   */
  describeBroker(node: number, options?: RequestOptions): Promise<BrokerDetails>;
  /**
   * Lists the records that keep the coordinator of an internal partition from loading, as reported by
   * {@link Admin.health}. With `acceptLoss`, discards them and waits for the coordinator to load.
   */
  repairCoordinator(
    partition: TopicPartition,
    options?: RepairCoordinatorOptions,
  ): Promise<CoordinatorRepair>;
  /** Returns the log level of each node, or the error of a node that did not respond. */
  logLevels(options?: LogLevelOptions): Promise<readonly NodeLogLevel[]>;
  /**
   * Changes the log level of running nodes until they restart. `reset` restores the level that each
   * started with. It needs no quorum, and a node that is down does not stop the others, so check
   * each result's `error`.
   *
   * @throws `UNKNOWN_BROKER` if the cluster has no such node. Nothing is changed then.
   */
  setLogLevel(
    level: LogLevel | 'reset',
    options?: LogLevelOptions,
  ): Promise<readonly NodeLogLevel[]>;
  /**
   * Starts transferring all leaderships away from a broker, which keeps its replicas. Follow the
   * progress with {@link Admin.decommissionProgress}. Set `undo` to cancel a drain or a removal.
   */
  drainBroker(
    node: number,
    options?: RequestOptions & { readonly undo?: boolean },
  ): Promise<DrainProgress>;
  /**
   * Starts reassigning all replicas of a broker. The broker is unregistered once it has none left.
   * Follow the progress with {@link Admin.decommissionProgress}.
   *
   * @throws `UNKNOWN_BROKER` if the broker is not registered, as after a completed removal.
   */
  removeBroker(node: number, options?: RequestOptions): Promise<RemovalProgress>;
  /** Returns the progress of a drain or removal without starting or restarting one. */
  decommissionProgress(node: number, options?: RequestOptions): Promise<DecommissionProgress>;
  /**
   * Requests a leadership transfer, or elects a leader for a leaderless partition. A transfer may
   * complete after this resolves. Use `dryRun` to preview the data loss of an unclean election.
   */
  electLeader(target: TopicPartition, options?: ElectOptions): Promise<ElectionInfo>;
  /**
   * Starts reassigning a partition. Follow the progress with {@link Admin.listReassignments}.
   *
   * @param replicas - Target node IDs, preferred leader first. An empty list cancels the
   * reassignment in progress.
   */
  reassignPartition(
    target: TopicPartition,
    replicas: readonly number[],
    options?: ReassignOptions,
  ): Promise<void>;
  /** Lists the reassignments in progress, and what blocks them. */
  listReassignments(options?: RequestOptions): Promise<readonly ReassignmentInfo[]>;
  /**
   * Plans the reassignments that would balance replicas, bytes and preferred leaders across the
   * active brokers, assuming that running ones complete. Changes nothing. To apply a move, call
   * {@link Admin.reassignPartition} with its `to`, and pass its `from` as `expectedReplicas`.
   */
  planSpread(options?: SpreadOptions): Promise<SpreadPlan>;
  /** Lists the partitions whose replica on a broker is not in sync. */
  laggingReplicas(node: number, options?: RequestOptions): Promise<readonly LaggingReplica[]>;
  /** Adds a node to the controller quorum. Resolves once it has caught up and is a voter. */
  addVoter(node: number, options?: AddVoterOptions): Promise<void>;
  /** Removes a node from the controller quorum. */
  removeVoter(node: number, options?: RequestOptions): Promise<void>;
  /**
   * Asks the active controller to transfer its role to another voter. Resolves once the transfer
   * has been requested, so confirm the result with {@link Admin.describeCluster}.
   */
  transferController(node: number, options?: RequestOptions): Promise<void>;
  /**
   * Raises the cluster's feature level after an upgrade.
   *
   * @param level - The target level. The default, 0, selects the highest that all nodes support.
   * @returns The resulting level, and in `blockedReason` which node prevents a higher one, if any.
   */
  finalizeFeatures(
    level?: number,
    options?: RequestOptions,
  ): Promise<{ readonly level: number; readonly blockedReason?: string | undefined }>;
  /**
   * Reads the cluster's event journal in order: elections, ISR changes, fencing and so on. Fails
   * over to another broker automatically. Leaving the loop closes the stream.
   */
  events(options?: EventsOptions): AsyncIterable<ClusterEvent>;
}

export function createAdmin(context: ClientContext): Admin {
  const { calls, metadata } = context;
  const topics = new TopicAdmin(context);
  const cluster = new ClusterAdmin(calls, metadata);
  return {
    ...createQueueAdmin(context),
    acls: createAclAdmin(calls),
    users: createUserAdmin(calls),
    quotas: createQuotaAdmin(calls),
    backups: createBackupAdmin(context),
    createTopic: (spec, options) => topics.create(spec, options),
    deleteTopic: (name, options) => topics.delete(name, options),
    alterTopic: (name, config, options) => topics.alter(name, config, options),
    alterTopicDefaults: (defaults, options) => topics.alterDefaults(defaults, options),
    describeTopicDefaults: (options) => topics.describeDefaults(options),
    addPartitions: (name, partitions, options) => topics.addPartitions(name, partitions, options),
    describeTopic: (name, options) => topics.describe(name, options),
    listTopics: (options) => topics.list(options),
    topicStats: (options) => fetchTopicStats(context, options),
    deleteRecords: (target, options) => topics.deleteRecords(target, options),
    describeCluster: (options) => cluster.describe(options),
    health: (options) => checkHealth(context, options),
    describeBroker: (node, options) => fetchBrokerDetails(context, node, options),
    logLevels: (options) => readLogLevels(context, options),
    repairCoordinator: (partition, options) => repairCoordinator(context, partition, options),
    setLogLevel: (level, options) => setLogLevel(context, level, options),
    drainBroker: (node, options) => cluster.drain(node, options),
    removeBroker: (node, options) => cluster.remove(node, options),
    decommissionProgress: (node, options) => getDecommissionProgress(context, node, options),
    electLeader: (target, options) => cluster.elect(target, options),
    reassignPartition: (target, replicas, options) => cluster.reassign(target, replicas, options),
    listReassignments: (options) => listReassignments(context, options),
    planSpread: (options) => fetchSpreadPlan(context, options),
    laggingReplicas: (node, options) => listLaggingReplicas(context, node, options),
    addVoter: (node, options) => cluster.addVoter(node, options),
    removeVoter: (node, options) => cluster.removeVoter(node, options),
    transferController: (node, options) => cluster.transferController(node, options),
    finalizeFeatures: (level, options) => cluster.finalizeFeatures(level, options),
    events: (options) => clusterEvents(context, options),
  };
}
