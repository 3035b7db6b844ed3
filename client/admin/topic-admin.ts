/** Topics: create, describe, change, delete. */
import { adminService } from '../../proto/generated/highwater/v1/admin.ts';
import { stayingReplicas } from '../../proto/metadata/eligibility.ts';
import { isUnderReplicated } from '../../proto/metadata/partition-fault.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import type { TopicId } from '../../proto/model/ids.ts';
import { withJson } from '../json.ts';
import { addressOf, leaderOf, type TopicView } from '../metadata/cluster-view.ts';
import type { MetadataWatcher } from '../metadata/metadata-watcher.ts';
import { selectPartitions } from '../reader/start-offsets.ts';
import {
  invalidRequest,
  rejectUnknownOptions,
  validateCount,
  validateNodeId,
  validateOffset,
  validateOptions,
  validatePartition,
} from '../validation.ts';
import type { AdminCalls, CallLimits } from './admin-calls.ts';

/** A setting as it is given; it travels and is kept as a text. */
export type SettingValue = string | number | boolean;

/** A topic to create. */
export interface TopicSpec {
  readonly name: string;
  /** 1 by default. */
  readonly partitions?: number;
  /** 3 by default, or as many brokers as there are. */
  readonly replicationFactor?: number;
  /** Settings by name, see docs/configuration.md. */
  readonly config?: Readonly<Record<string, SettingValue>>;
  /** Explicit placement, one list of nodes for each partition, instead of the counts. */
  readonly assignment?: readonly (readonly number[])[];
  /** Check everything and change nothing. */
  readonly validateOnly?: boolean;
}

const specNames: Readonly<Record<keyof TopicSpec, true>> = {
  name: true,
  partitions: true,
  replicationFactor: true,
  config: true,
  assignment: true,
  validateOnly: true,
};

/** What the leader knows of one replica. */
export interface ReplicaProgressInfo {
  readonly node: number;
  readonly logEnd: bigint;
  readonly storedEnd: bigint;
  readonly highWatermark: bigint;
  /** Undefined where the leader's log could not tell, or not in time. */
  readonly lagBytes: number | undefined;
  readonly lagMs: number;
}

export interface PartitionInfo {
  readonly partition: number;
  readonly leader: number | undefined;
  readonly leaderEpoch: number;
  readonly replicas: readonly number[];
  readonly isr: readonly number[];
  readonly elr: readonly number[];
  readonly semiSyncMembers: readonly number[];
  /** Of the broker that answered, if it has a replica; of the followers too, if it leads the partition. */
  readonly progress: readonly ReplicaProgressInfo[];
  /** Why it waits, while it has no leader or a move needs a replica to catch up or to lead. */
  readonly waitingFor: string;
}

export interface SettingInfo {
  readonly name: string;
  readonly value: string;
  readonly isDefault: boolean;
  readonly meaning: string;
}

export interface TopicInfo {
  readonly topicId: string;
  readonly name: string;
  readonly partitions: readonly PartitionInfo[];
  readonly settings: readonly SettingInfo[];
}

export interface ListOptions extends CallLimits {
  /** As this client was told last, which may be old; nobody is asked. */
  readonly asTold?: boolean;
}

/** One line of a list of topics. */
export interface TopicSummary {
  readonly topicId: string;
  readonly name: string;
  readonly partitions: number;
  readonly replicationFactor: number;
  readonly isInternal: boolean;
  /** Partitions without a leader. */
  readonly offline: number;
  /** Partitions whose in-sync set is not complete. */
  readonly underReplicated: number;
  readonly config: Readonly<Record<string, string>>;
}

export class TopicAdmin {
  readonly #calls: AdminCalls;
  readonly #metadata: MetadataWatcher;

  constructor(calls: AdminCalls, metadata: MetadataWatcher) {
    this.#calls = calls;
    this.#metadata = metadata;
  }

  /** Returns the topic's id once this client sees the topic. */
  async create(spec: TopicSpec, limits?: CallLimits): Promise<{ readonly topicId: string }> {
    const { assignment, name } = validateOptions(spec, 'topic');
    rejectUnknownOptions(spec, specNames, 'topic');
    if (typeof name !== 'string') throw invalidRequest('a topic has a name');
    const { replicationFactor: factor } = spec;
    const { topicId } = await this.#calls.change(
      adminService.createTopic,
      {
        requestId: this.#calls.requestId(),
        name,
        partitions:
          assignment === undefined ? validateCount(spec.partitions ?? 1, 1, 'partitions') : 0,
        // 0 leaves it to the controller, which knows how many brokers there are and stay.
        replicationFactor:
          assignment === undefined && factor !== undefined
            ? validateCount(factor, 1, 'replicationFactor')
            : 0,
        config: new Map(
          Object.entries(spec.config ?? {}).map(([key, value]) => [key, String(value)]),
        ),
        assignment: (assignment ?? []).map((nodes) => ({ replicas: nodes.map(validateNodeId) })),
        validateOnly: spec.validateOnly ?? false,
      },
      limits,
    );
    return { topicId };
  }

  async delete(name: string, limits?: CallLimits): Promise<void> {
    await this.#calls.change(
      adminService.deleteTopic,
      { requestId: this.#calls.requestId(), name },
      limits,
    );
  }

  /** Sets settings; `undefined` puts one back to its default. */
  async alter(
    name: string,
    config: Readonly<Record<string, SettingValue | undefined>>,
    limits?: CallLimits,
  ): Promise<void> {
    const set = new Map<string, string>();
    const reset: string[] = [];
    for (const [key, value] of Object.entries(config)) {
      if (value === undefined) reset.push(key);
      else set.set(key, String(value));
    }
    await this.#calls.change(
      adminService.alterTopic,
      { requestId: this.#calls.requestId(), name, set, reset },
      limits,
    );
  }

  /** `partitions` is the new total. */
  async addPartitions(name: string, partitions: number, limits?: CallLimits): Promise<void> {
    await this.#calls.change(
      adminService.addPartitions,
      {
        requestId: this.#calls.requestId(),
        name,
        partitions: validateCount(partitions, 1, 'partitions'),
      },
      limits,
    );
  }

  async describe(name: string, limits?: CallLimits): Promise<TopicInfo> {
    const answer = await this.#calls.call(adminService.describeTopic, { name }, limits);
    return {
      ...answer,
      partitions: answer.partitions.map((one) => ({
        ...one,
        leader: one.leader,
        progress: one.progress.map(({ nodeId, logEnd, storedEnd, highWatermark, ...lag }) =>
          withJson({
            node: nodeId,
            logEnd: BigInt(logEnd),
            storedEnd: BigInt(storedEnd),
            highWatermark: BigInt(highWatermark),
            lagBytes: lag.lagBytes,
            lagMs: lag.lagMs,
          }),
        ),
      })),
    };
  }

  /** Every topic that the cluster knows, as of this call. */
  async list(options: ListOptions = {}): Promise<readonly TopicSummary[]> {
    if (options.asTold !== true) await this.#calls.catchUp(options);
    return Array.from(this.#metadata.view.topicsById.values(), summaryOf).toSorted((a, b) =>
      a.name < b.name ? -1 : 1,
    );
  }

  /** Deletes all records below an offset; returns where the log starts then at least, whoever leads. */
  async deleteRecords(
    target: { readonly topic: string; readonly partition: number; readonly before: bigint },
    limits?: CallLimits,
  ): Promise<{ readonly logStartOffset: bigint }> {
    const partition = validatePartition(target.partition);
    const topicId = await this.#idOf(target, limits);
    const answer = await this.#calls.call(
      adminService.deleteRecords,
      { topic: target.topic, topicId, partition, beforeOffset: validateOffset(target.before) },
      limits,
      () => {
        const { view } = this.#metadata;
        const leader = leaderOf(view, topicId, partition);
        if (leader !== undefined) return addressOf(leader.broker);
        // One of the same name that was made since is another.
        if (!view.topicsById.has(topicId))
          throw new HighwaterError('UNKNOWN_TOPIC', `${target.topic} was deleted`);
        const text = `${target.topic}/${partition} has no leader`;
        throw new HighwaterError('LEADER_NOT_AVAILABLE', text);
      },
    );
    return withJson({ logStartOffset: BigInt(answer.logStartOffset) });
  }

  /** The topic of a partition that there is. What this client does not know yet may just have been made. */
  async #idOf(
    { topic: name, partition }: { readonly topic: string; readonly partition: number },
    limits?: CallLimits,
  ): Promise<TopicId> {
    const find = (): TopicView | undefined => this.#metadata.view.topicsByName.get(name);
    if (find()?.partitions[partition] === undefined) await this.#calls.catchUp(limits);
    const topic = find();
    if (topic === undefined)
      throw new HighwaterError('UNKNOWN_TOPIC', `no topic ${JSON.stringify(name)}`);
    selectPartitions(topic, partition);
    return topic.topicId;
  }
}

function summaryOf(topic: TopicView): TopicSummary {
  const { topicId, name, isInternal, partitions } = topic;
  const [first] = partitions;
  return {
    topicId,
    name,
    isInternal,
    partitions: partitions.length,
    replicationFactor: first === undefined ? 0 : stayingReplicas(first).length,
    offline: partitions.filter((one) => one.leader === undefined).length,
    underReplicated: partitions.filter(isUnderReplicated).length,
    config: Object.fromEntries(topic.config),
  };
}
