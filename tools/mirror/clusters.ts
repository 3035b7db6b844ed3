/** The source and this cluster, as every mirror command sees them. */

import type { Client } from '../../client/client.ts';
import { CopyWriter } from '../../client/copy-writer.ts';
import { adminService } from '../../proto/generated/highwater/v1/admin.ts';
import { metadataService } from '../../proto/generated/highwater/v1/metadata.ts';
import { offsetDeleteApi } from '../../proto/kafka/messages/groups.ts';
import { targetReplicas } from '../../proto/metadata/eligibility.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import { partitionNumber } from '../../proto/model/ids.ts';
import { leaderEpoch, offset } from '../../proto/model/offset.ts';
import { noDefaults } from '../../proto/model/settings/topic-defaults.ts';
import { guardLockFor, type MirrorPhase } from '../../proto/model/settings/topic-state.ts';
import type { Clock } from '../../proto/runtime/clock.ts';
import { forEachConcurrent } from '../../proto/runtime/concurrency.ts';
import { retry } from '../../proto/runtime/retry.ts';
import { checkKafkaResult, isKafkaError } from '../lib/kafka-client/errors.ts';
import { type KafkaClient, kafkaTimeoutMs } from '../lib/kafka-client/kafka-client.ts';
import { type GroupOffset, type GroupState, planCommits, planRemovals } from './core/progress.ts';
import {
  type CopyChoices,
  formatMark,
  type LocalTopic,
  type MirroredTopic,
  pairTopics,
  planSettings,
  type SettingsPlan,
  type SourceSetting,
  type SourceTopic,
  type TopicPair,
} from './core/topics.ts';
import {
  type CoordinatedGroup,
  type GroupQuery,
  readGroups,
  readSettings,
  readTopics,
  requireVisible,
  settingsOf,
} from './kafka-admin.ts';
import { KafkaLogs } from './kafka-logs.ts';
import { PartitionPair } from './partition-pair.ts';

export interface ClustersOptions {
  readonly source: KafkaClient;
  /** This cluster, over Kafka's protocol. Reading both sides in the same way makes them comparable. */
  readonly local: KafkaClient;
  readonly client: Client;
  readonly selectsTopic: (name: string) => boolean;
  readonly selectsGroup: (name: string) => boolean;
  readonly signal: AbortSignal;
}

/** The operator's choices for new topics. */
export interface TopicChoices extends Pick<CopyChoices, 'overrides'> {
  readonly replicationFactor: number | undefined;
}

export interface NewTopic extends SettingsPlan {
  readonly source: SourceTopic;
  readonly replicas: number;
}

/** Outlasts a failover. A partition that is down for longer must free its share of the memory. */
const writeTimeoutMs = 20_000;
/** A broker that is down for longer has been fenced by the next attempt. */
const brokerTimeoutMs = 5_000;
const concurrentCalls = 16;

export class Clusters {
  readonly source: KafkaClient;
  readonly local: KafkaClient;
  readonly client: Client;
  readonly signal: AbortSignal;
  readonly clock: Clock;
  readonly writer: CopyWriter;
  readonly sourceLogs: KafkaLogs;
  readonly localLogs: KafkaLogs;
  readonly #options: ClustersOptions;

  constructor(options: ClustersOptions) {
    const { source, local, client, signal } = options;
    this.#options = options;
    this.source = source;
    this.local = local;
    this.client = client;
    this.signal = signal;
    this.clock = source.clock;
    this.writer = new CopyWriter(client.context, { signal, timeoutMs: writeTimeoutMs });
    this.sourceLogs = new KafkaLogs(source);
    this.localLogs = new KafkaLogs(local);
  }

  /** Resolves to the source's cluster ID. Fails at once if it is unreachable, or is this cluster. */
  async identify(): Promise<string> {
    const { clusterId } = await this.source.metadata().catch(blameSource);
    if (clusterId === (await this.local.metadata()).clusterId)
      throw new HighwaterError(
        'INVALID_REQUEST',
        '--from names this very cluster; give the source there, and this cluster in --brokers',
      );
    return clusterId ?? 'unknown';
  }

  /** The selected topics of both clusters. */
  async survey(): Promise<TopicPair[]> {
    const { topics } = await readTopics(this.source);
    const selected = topics.filter(({ name }) => this.#options.selectsTopic(name));
    return pairTopics(selected, await this.localTopics());
  }

  async localTopics(): Promise<LocalTopic[]> {
    return (await this.allLocalTopics()).filter(({ name }) => this.#options.selectsTopic(name));
  }

  /** Includes those that are not selected. */
  async allLocalTopics(): Promise<LocalTopic[]> {
    const { calls, metadata } = this.client.context;
    await calls.catchUp({ signal: this.signal });
    return [...metadata.view.topicsById.values()]
      .filter(({ isInternal }) => !isInternal)
      .map(({ name, topicId, config, defaults = noDefaults, partitions }) => {
        const replicas = partitions[0] === undefined ? 1 : targetReplicas(partitions[0]).length;
        return { name, topicId, config, defaults, partitions: partitions.length, replicas };
      });
  }

  /** Resolves once every live broker here has applied the changes of metadata so far. */
  async awaitBrokers(): Promise<void> {
    const { calls, metadata } = this.client.context;
    const limits = { signal: this.signal, timeoutMs: brokerTimeoutMs };
    await calls.catchUp({ signal: this.signal });
    const { brokers, revision } = metadata.view;
    const request = { topics: ['-'], minRevision: revision, linearizable: false };
    const live = [...brokers.values()].filter(({ fenced }) => !fenced);
    await Promise.all(
      live.map(({ nodeId }) =>
        calls.callBroker(nodeId, metadataService.getMetadata, request, limits),
      ),
    );
  }

  openPair(topic: MirroredTopic, partition: number, signal = this.signal): Promise<PartitionPair> {
    const { sourceLogs, localLogs, clock } = this;
    return PartitionPair.open(
      { sourceLogs, localLogs, signal, nowMs: clock.wall() },
      topic,
      partition,
    );
  }

  groupQuery(topics: readonly { readonly name: string }[]): GroupQuery {
    return { selects: this.#options.selectsGroup, topics: new Set(topics.map(({ name }) => name)) };
  }

  /** Resolves to a function that plans a new topic. It gets no fewer replicas than it had, or than is usual here. */
  async topicPlanner({ overrides, replicationFactor }: TopicChoices) {
    const { admin } = this.client;
    const limits = { signal: this.signal };
    const [described, { brokers, clusterId }] = await Promise.all([
      admin.describeTopicDefaults(limits),
      admin.describeCluster(limits),
    ]);
    const defaults = new Map(
      described
        .filter(({ isClusterDefault }) => isClusterDefault)
        .map(({ name, value }) => [name, value]),
    );
    const usual = Number(
      described.find(({ name }) => name === 'default.replication.factor')?.value,
    );
    const machines = new Set(brokers.map(({ nodeId, machine }) => machine ?? nodeId)).size;
    const copiesTiering = (await this.writer.bucketOwner()) === clusterId;
    return (source: SourceTopic, settings: readonly SourceSetting[]): NewTopic => {
      const replicas = replicationFactor ?? Math.min(Math.max(source.replicas, usual), machines);
      const plan = planSettings(
        settings,
        { config: new Map(), defaults, replicas },
        { overrides, copiesTiering },
      );
      return { ...plan, source, replicas };
    };
  }

  /** Throws if the topic, as it would be after its promotion, is not valid here. */
  async validateTopic(plan: NewTopic): Promise<void> {
    requireAccepted(plan);
    await this.#createTopic(plan, plan.changes, true);
  }

  async createTopic(plan: NewTopic, choices: CopyChoices): Promise<void> {
    await this.validateTopic(plan);
    const marks = [
      ['guard.lock', guardLockFor({ kind: 'mirroring', phase: 'copying' })],
      ['mirrored.from', formatMark(plan.source.origin, choices)],
    ] as const;
    await this.#createTopic(plan, new Map([...plan.changes, ...marks]), false);
  }

  /** Resolves to the failures. */
  async copySettings(
    topics: readonly MirroredTopic[],
    choicesOf: (topic: LocalTopic) => CopyChoices,
  ): Promise<string[]> {
    const names = topics.map(({ name }) => name);
    const settings = await this.persist(() => readSettings(this.source, names));
    const failures: string[] = [];
    await forEachConcurrent(topics, concurrentCalls, async (topic) => {
      try {
        await this.#applySettings(topic, settingsOf(settings, topic.name), choicesOf(topic.local));
      } catch (caught) {
        const { message } = HighwaterError.from(caught);
        failures.push(`the settings of topic "${topic.name}" cannot be copied: ${message}`);
      }
    });
    return failures;
  }

  /**
   * Removes the offsets that the source no longer has. No guard fences this, so only a promotion may do it.
   * Resolves to the groups that lost offsets, and to the failures.
   */
  async removeStaleOffsets(groups: readonly GroupState[], topics: readonly MirroredTopic[]) {
    const sources = new Map(groups.map((state) => [state.group, state]));
    const [cleared, failures]: [string[], string[]] = [[], []];
    // Until a coordinator has seen the promotion's guard, a mirror could commit them again.
    await this.awaitBrokers();
    for (const local of await readGroups(this.local, this.groupQuery(topics))) {
      const stale = planRemovals(sources.get(local.group), local);
      if (stale.length === 0) continue;
      try {
        await requireVisible(this.source, local.group);
        await this.#removeOffsets(local, stale);
        cleared.push(local.group);
      } catch (caught) {
        const { message, retriable } = HighwaterError.from(caught);
        if (retriable) throw caught;
        failures.push(describeRefusedGroup(local.group, message));
      }
    }
    return { cleared, failures };
  }

  /**
   * Commits the source's offsets here, for as long as the topics are in this phase. Resolves to the state of the
   * local groups before, to those that refused because they have members, and to other failures.
   */
  async copyOffsets(
    groups: readonly GroupState[],
    topics: readonly MirroredTopic[],
    ends: ReadonlyMap<string, number>,
    phase: MirrorPhase,
  ) {
    const topicIds = new Map(topics.map(({ name, local }) => [name, local.topicId]));
    const wanted = new Set(
      groups.filter(({ offsets }) => offsets.length > 0).map(({ group }) => group),
    );
    const query = { ...this.groupQuery(topics), selects: (group: string) => wanted.has(group) };
    const locals = new Map(
      (await this.persist(() => readGroups(this.local, query))).map((state) => [
        state.group,
        state,
      ]),
    );
    const [refusing, failures]: [string[], string[]] = [[], []];
    await forEachConcurrent(groups, concurrentCalls, async (state) => {
      // A promotion commits all, so that each coordinator has seen its phase, and refuses a late mirror.
      const planned = planCommits(state, locals.get(state.group), ends, phase === 'promoting');
      const copies = planned.flatMap((entry) => {
        const topicId = topicIds.get(entry.topic);
        const position = {
          offset: offset(Math.max(0, entry.offset)),
          negativeOffset: entry.offset < 0 ? entry.offset : undefined,
          leaderEpoch: leaderEpoch(0),
        };
        return topicId === undefined
          ? []
          : {
              ...position,
              topicId,
              partition: partitionNumber(entry.partition),
              metadata: entry.metadata,
            };
      });
      try {
        if (!(await this.writer.commitOffsets(state.group, copies, phase)))
          refusing.push(state.group);
      } catch (caught) {
        const { code, message, retriable } = HighwaterError.from(caught);
        if (retriable || code === 'GUARD_REQUIRED' || code === 'CANCELLED') throw caught;
        failures.push(describeRefusedGroup(state.group, message));
      }
    });
    return { locals, refusing, failures };
  }

  /** Repeats a step across leader changes. Retention can move the start of a log during any read. */
  persist<Result>(
    attempt: () => Promise<Result>,
    alsoOn?: HighwaterError['code'],
  ): Promise<Result> {
    const { clock, signal } = this;
    return retry(attempt, {
      clock,
      signal,
      deadlineMs: clock.now() + kafkaTimeoutMs,
      backoff: { minMs: 100, maxMs: 1_000 },
      isRetriable: (error) =>
        error.retriable || error.code === alsoOn || isKafkaError(error, 'OFFSET_OUT_OF_RANGE'),
    });
  }

  async #applySettings(
    { name, source, local }: MirroredTopic,
    settings: readonly SourceSetting[],
    choices: CopyChoices,
  ): Promise<void> {
    const plan = planSettings(settings, local, { ...choices, copiesTiering: false });
    const changes = new Map(plan.changes);
    const mark = formatMark(source.origin, choices);
    if (mark !== local.config.get('mirrored.from')) changes.set('mirrored.from', mark);
    const { signal } = this;
    if (changes.size > 0)
      await this.client.admin.alterTopic(name, Object.fromEntries(changes), { signal });
    requireAccepted(plan);
  }

  async #removeOffsets(
    { group: groupId, coordinator }: CoordinatedGroup,
    offsets: readonly GroupOffset[],
  ): Promise<void> {
    const topics = Array.from(
      Map.groupBy(offsets, ({ topic }) => topic),
      ([name, own]) => ({
        name,
        partitions: own.map(({ partition }) => ({ partitionIndex: partition })),
      }),
    );
    const response = await this.local.send(coordinator, offsetDeleteApi, { groupId, topics });
    for (const result of [response, ...response.topics.flatMap(({ partitions }) => partitions)])
      checkKafkaResult('removing its offsets here', result);
  }

  async #createTopic(
    { source, replicas }: NewTopic,
    config: ReadonlyMap<string, string>,
    validateOnly: boolean,
  ): Promise<void> {
    const { calls } = this.client.context;
    const { name, partitions } = source;
    const request = {
      name,
      partitions,
      replicationFactor: replicas,
      config,
      assignment: [],
      validateOnly,
    };
    await calls.change(
      adminService.createTopic,
      { ...request, requestId: calls.requestId() },
      { signal: this.signal },
    );
  }
}

function requireAccepted({ refused }: SettingsPlan): void {
  if (refused.length === 0) return;
  const advice = 'choose a value with --config in "highwater mirror run"';
  throw new HighwaterError('INVALID_CONFIG', `${refused.join('; ')}; ${advice}`);
}

export function describeRefusedGroup(group: string, reason: string): string {
  return `group ${JSON.stringify(group)} cannot be copied: ${reason}; leave it out with --groups`;
}

/** Says which of the two clusters has failed, and names the option that is most often missing. */
function blameSource(caught: unknown): never {
  const { code, message, details } = HighwaterError.from(caught);
  const isClosed = code === 'CONNECTION_LOST' && message.endsWith('closed');
  const hint = isKafkaError(caught, 'UNSUPPORTED_SASL_MECHANISM')
    ? '; choose one with --from-mechanism'
    : isClosed
      ? '; it may need --from-tls or --from-user'
      : '';
  throw new HighwaterError(code, `cannot use the source (--from): ${message}${hint}`, {
    details: { ...details, cluster: 'source' },
  });
}
