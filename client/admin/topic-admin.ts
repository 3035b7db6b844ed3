/** Admin operations on topics. */
import { adminService } from '../../proto/generated/highwater/v1/admin.ts';
import { isUnderReplicated, targetReplicas } from '../../proto/metadata/eligibility.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import type { TopicId, TopicPartition } from '../../proto/model/ids.ts';
import {
  decodeTopicConfig,
  type EffectiveTopicConfig,
  type ExplicitTopicConfig,
  encodeTopicConfig,
  type TopicConfig,
  type TopicDefaults,
} from '../../proto/model/settings/topic-config.ts';
import { brokerSettingName } from '../../proto/model/settings/topic-defaults.ts';
import type { TopicSettingName } from '../../proto/model/settings/topic-settings.ts';
import type { AdminCalls, RequestOptions } from '../context/admin-calls.ts';
import type { ClientContext } from '../context/client-context.ts';
import { withJson } from '../json.ts';
import { addressOf, leaderOf, type TopicView } from '../metadata/cluster-view.ts';
import type { MetadataWatcher } from '../metadata/metadata-watcher.ts';
import { selectPartitions } from '../reader/offset-resolver.ts';
import { isTopic, type TopicOptions } from '../typed/topic.ts';
import {
  formatValue,
  invalidRequest,
  rejectUnknownOptions,
  validateCount,
  validateNodeId,
  validateOffset,
  validateOptions,
  validatePartition,
} from '../validation.ts';
import { topicDifferences } from './differences.ts';
import { findTopic, warnIfDifferent } from './existing.ts';

/** A topic to create. A result of {@link defineTopic} is one too. */
export interface TopicSpec extends TopicOptions {
  /** Topic name, unique within the cluster. */
  readonly name: string;
  /**
   * The node IDs for each partition, preferred leader first. Overrides `partitions` and
   * `replicationFactor`.
   *
   * @defaultValue Automatic placement.
   */
  readonly assignment?: readonly (readonly number[])[];
  /**
   * Validates the request without creating the topic.
   *
   * @defaultValue false
   */
  readonly validateOnly?: boolean;
  /**
   * Returns the existing topic's ID instead of failing with `TOPIC_EXISTS`. That topic keeps its
   * partitions and settings, and the client warns if they differ from these.
   *
   * @defaultValue false
   */
  readonly ifNotExists?: boolean;
}

const specNames: Readonly<Record<keyof TopicSpec, true>> = {
  name: true,
  partitions: true,
  replicationFactor: true,
  config: true,
  assignment: true,
  validateOnly: true,
  ifNotExists: true,
};

/** The replication progress of one replica. */
export interface ReplicaProgressInfo {
  /** Node ID. */
  readonly nodeId: number;
  /** The replica's log end offset. */
  readonly logEndOffset: bigint;
  /** The offset up to which the replica's log is durable under the topic's flush policy. */
  readonly storedEnd: bigint;
  /** The high watermark reported for the replica. */
  readonly highWatermark: bigint;
  /** Bytes behind the leader, or undefined if that could not be measured in time. */
  readonly lagBytes: number | undefined;
  /** Milliseconds behind the leader. */
  readonly lagMs: number;
}

/** The state of one partition. Replicas are given as node IDs. */
export interface PartitionInfo {
  /** Partition number. */
  readonly partition: number;
  /** The leader, or undefined if there is none. */
  readonly leader: number | undefined;
  /** Increases with each change of leader. */
  readonly leaderEpoch: number;
  /** The assigned replicas, preferred leader first. */
  readonly replicas: readonly number[];
  /** The in-sync replicas. */
  readonly isr: readonly number[];
  /** Eligible leader replicas: outside the ISR, but known to hold all committed records. */
  readonly elr: readonly number[];
  /** The replicas whose acknowledgements count for `semi-sync` writes. */
  readonly semiSyncMembers: readonly number[];
  /**
   * The responding broker's own replica, if any, and the followers if that broker is the leader.
   */
  readonly progress: readonly ReplicaProgressInfo[];
  /** Describes what an election or reassignment is waiting for. Empty otherwise. */
  readonly waitingFor: string;
}

/** A setting of a topic or broker. */
export interface SettingInfo<Name extends string = string> {
  /** Setting name, such as `retention.ms`. */
  readonly name: Name;
  /** The value that was set, or else the default. */
  readonly value: string;
  /** False if the value was set explicitly. */
  readonly isDefault: boolean;
  /** True if the default was set for the whole cluster, with {@link Admin.alterTopicDefaults}. */
  readonly isClusterDefault?: boolean | undefined;
  /** How the effect differs from the value, if it does: `not applied`, or `effective value 10485760`. */
  readonly caveat?: string | undefined;
  /** A description of the setting. */
  readonly description: string;
}

/** The result of {@link Admin.describeTopic}. */
export interface TopicInfo {
  /** Unique ID. A topic that is deleted and recreated gets a new one. */
  readonly topicId: string;
  /** Topic name. */
  readonly name: string;
  /** The partitions, indexed by partition number. */
  readonly partitions: readonly PartitionInfo[];
  /** The value of each setting, including those left at their default. */
  readonly config: EffectiveTopicConfig;
  /** The same settings as text, with their descriptions and whether they are defaults. */
  readonly settings: readonly SettingInfo<TopicSettingName>[];
}

/** Options for {@link Admin.listTopics}. */
export interface ListOptions extends RequestOptions {
  /**
   * Returns the client's cached metadata, which may be stale, without contacting a broker.
   *
   * @defaultValue false
   */
  readonly cached?: boolean;
}

/** An entry returned by {@link Admin.listTopics}. */
export interface TopicSummary {
  /** Unique ID. A topic that is deleted and recreated gets a new one. */
  readonly topicId: string;
  /** Topic name. */
  readonly name: string;
  /** Number of partitions. */
  readonly partitions: number;
  /** Replica count of partition 0, or its target count during a reassignment. */
  readonly replicationFactor: number;
  /** Whether the cluster itself uses the topic, as with `__groups`. */
  readonly isInternal: boolean;
  /** Number of partitions without a leader. */
  readonly offline: number;
  /** Number of partitions with replicas missing from the ISR. */
  readonly underReplicated: number;
  /** The settings stored for the topic. */
  readonly config: ExplicitTopicConfig;
}

/** Implements the topic methods of `Admin`, which documents them. */
export class TopicAdmin {
  readonly #context: ClientContext;
  readonly #calls: AdminCalls;
  readonly #metadata: MetadataWatcher;

  constructor(context: ClientContext) {
    this.#context = context;
    this.#calls = context.calls;
    this.#metadata = context.metadata;
  }

  async create(spec: TopicSpec, options?: RequestOptions): Promise<{ readonly topicId: string }> {
    const { name, ifNotExists = false } = validateOptions(spec, 'topic');
    // A definition also has its codecs, and may have been spread to add an option.
    const codecNames = isTopic(spec) && { key: true, value: true, showValuesInErrors: true };
    rejectUnknownOptions<TopicSpec>(spec, { ...specNames, ...codecNames }, 'topic');
    if (typeof ifNotExists !== 'boolean')
      throw invalidRequest(`ifNotExists ${formatValue(ifNotExists)}: expected true or false`);
    try {
      return await this.#create(spec, options);
    } catch (caught) {
      if (!ifNotExists || HighwaterError.from(caught).code !== 'TOPIC_EXISTS') throw caught;
      const existing = await findTopic(this.#context, name, options);
      // The topic is missing only if it has been deleted since.
      if (existing === undefined) return this.#create(spec, options);
      const { assignment: given } = spec;
      const counts = given && { partitions: given.length, replicationFactor: given[0]?.length };
      const differences = topicDifferences({ ...spec, ...counts }, existing);
      warnIfDifferent(this.#context, `Topic "${name}"`, differences);
      return { topicId: existing.topicId };
    }
  }

  async #create(spec: TopicSpec, options?: RequestOptions): Promise<{ readonly topicId: string }> {
    const { assignment, name } = spec;
    checkTopicName(name);
    const { replicationFactor: factor } = spec;
    const { topicId } = await this.#calls.change(
      adminService.createTopic,
      {
        requestId: this.#calls.requestId(),
        name,
        partitions:
          assignment === undefined && spec.partitions !== undefined
            ? validateCount(spec.partitions, 1, 'partitions')
            : 0,
        // 0 lets the controller choose, based on the number of available brokers.
        replicationFactor:
          assignment === undefined && factor !== undefined
            ? validateCount(factor, 1, 'replicationFactor')
            : 0,
        config: encodeTopicConfig(spec.config ?? {}),
        assignment: (assignment ?? []).map((nodes) => ({ replicas: nodes.map(validateNodeId) })),
        validateOnly: spec.validateOnly ?? false,
      },
      options,
    );
    return { topicId };
  }

  async delete(name: string, options?: RequestOptions): Promise<void> {
    checkTopicName(name);
    await this.#calls.change(
      adminService.deleteTopic,
      { requestId: this.#calls.requestId(), name },
      options,
    );
  }

  async alter(name: string, config: TopicConfig, options?: RequestOptions): Promise<void> {
    checkTopicName(name);
    const set = encodeTopicConfig(config);
    const reset = Object.keys(config).filter((setting) => !set.has(setting));
    await this.#calls.change(
      adminService.alterTopic,
      { requestId: this.#calls.requestId(), name, set, reset },
      options,
    );
  }

  async alterDefaults(defaults: TopicDefaults, options?: RequestOptions): Promise<void> {
    const given = encodeTopicConfig(validateOptions(defaults, 'defaults'));
    const set = new Map(Array.from(given, ([name, value]) => [brokerSettingName(name), value]));
    const reset = Object.keys(defaults)
      .filter((name) => !given.has(name))
      .map(brokerSettingName);
    await this.#calls.change(
      adminService.alterBroker,
      { requestId: this.#calls.requestId(), set, reset },
      options,
    );
  }

  async describeDefaults(options?: RequestOptions): Promise<readonly SettingInfo[]> {
    return (await this.#calls.call(adminService.describeTopicDefaults, {}, options)).settings;
  }

  async addPartitions(name: string, partitions: number, options?: RequestOptions): Promise<void> {
    checkTopicName(name);
    await this.#calls.change(
      adminService.addPartitions,
      {
        requestId: this.#calls.requestId(),
        name,
        partitions: validateCount(partitions, 1, 'partitions'),
      },
      options,
    );
  }

  async describe(name: string, options?: RequestOptions): Promise<TopicInfo> {
    checkTopicName(name);
    const response = await this.#calls.call(adminService.describeTopic, { name }, options);
    const settings = response.settings as TopicInfo['settings'];
    const config = decodeTopicConfig(settings.map((setting) => [setting.name, setting.value]));
    return {
      ...response,
      settings,
      config: config as EffectiveTopicConfig,
      partitions: response.partitions.map((partition) => ({
        ...partition,
        leader: partition.leader,
        progress: partition.progress.map(
          ({ nodeId, logEndOffset, storedEnd, highWatermark, ...lag }) =>
            withJson({
              nodeId,
              logEndOffset: BigInt(logEndOffset),
              storedEnd: BigInt(storedEnd),
              highWatermark: BigInt(highWatermark),
              lagBytes: lag.lagBytes,
              lagMs: lag.lagMs,
            }),
        ),
      })),
    };
  }

  async list(options: ListOptions = {}): Promise<readonly TopicSummary[]> {
    if (options.cached !== true) await this.#calls.catchUp(options);
    return Array.from(this.#metadata.view.topicsById.values(), toSummary).toSorted((a, b) =>
      a.name < b.name ? -1 : 1,
    );
  }

  async deleteRecords(
    target: { readonly topic: string; readonly partition: number; readonly before: bigint },
    options?: RequestOptions,
  ): Promise<{ readonly logStartOffset: bigint }> {
    const partition = validatePartition(target.partition);
    const topicId = await this.#resolveTopicId(target, options);
    const response = await this.#calls.call(
      adminService.deleteRecords,
      { topic: target.topic, topicId, partition, beforeOffset: validateOffset(target.before) },
      options,
      () => {
        const { view } = this.#metadata;
        const leader = leaderOf(view, topicId, partition);
        if (leader !== undefined) return addressOf(leader.broker);
        // Compare by ID, because the topic may have been recreated under the same name.
        if (!view.topicsById.has(topicId))
          throw new HighwaterError('UNKNOWN_TOPIC', `topic "${target.topic}" was deleted`);
        const text = `${target.topic}/${partition} has no leader`;
        throw new HighwaterError('LEADER_NOT_AVAILABLE', text);
      },
    );
    return withJson({ logStartOffset: BigInt(response.logStartOffset) });
  }

  /** Checks that the partition exists, refreshing the metadata in case it was just created. */
  async #resolveTopicId(
    { topic: name, partition }: TopicPartition,
    options?: RequestOptions,
  ): Promise<TopicId> {
    const find = (): TopicView | undefined => this.#metadata.view.topicsByName.get(name);
    if (find()?.partitions[partition] === undefined) await this.#calls.catchUp(options);
    const topic = find();
    if (topic === undefined)
      throw new HighwaterError('UNKNOWN_TOPIC', `topic ${JSON.stringify(name)} does not exist`, {
        details: { topic: name },
      });
    selectPartitions(topic, partition);
    return topic.topicId;
  }
}

function checkTopicName(name: string): void {
  if (typeof name !== 'string')
    throw invalidRequest(
      `topic name ${formatValue(name)}: expected a string, such as the name of a defined topic`,
    );
}

function toSummary(topic: TopicView): TopicSummary {
  const { topicId, name, isInternal, partitions } = topic;
  const [first] = partitions;
  return {
    topicId,
    name,
    isInternal,
    partitions: partitions.length,
    replicationFactor: first === undefined ? 0 : targetReplicas(first).length,
    offline: partitions.filter((partition) => partition.leader === undefined).length,
    underReplicated: partitions.filter(isUnderReplicated).length,
    config: decodeTopicConfig(topic.config),
  };
}
