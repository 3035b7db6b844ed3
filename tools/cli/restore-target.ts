/** Connects a restore to the cluster that it rebuilds, through a client. */

import type { RestoreReport, RestoreTarget, TargetPartition } from '../../broker/backup/restore.ts';
import type { ExistingTopic, NewTopic } from '../../broker/backup/restore-plan.ts';
import type { RestoredProgress } from '../../broker/queue/core/restored-progress.ts';
import type { BrokerInfo, ClusterInfo } from '../../client/admin/cluster-admin.ts';
import { ignoreUnavailable } from '../../client/admin/statistics.ts';
import type { Client } from '../../client/client.ts';
import type { RequestOptions } from '../../client/context/admin-calls.ts';
import { GroupCoordinatorClient } from '../../client/context/group-coordinator-client.ts';
import { CopyWriter, topicGone } from '../../client/copy-writer.ts';
import { resolveStartInRange } from '../../client/reader/offset-resolver.ts';
import { adminService } from '../../proto/generated/highwater/v1/admin.ts';
import { queueService } from '../../proto/generated/highwater/v1/queue.ts';
import type { MetadataRecord, RecordValue } from '../../proto/metadata/records.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import type { ClusterId, TopicId } from '../../proto/model/ids.ts';
import { isOverStateQuota } from '../../proto/model/limits/client-state.ts';
import type { Revision } from '../../proto/model/offset.ts';
import { lockEpochSetting, stateHeapSetting } from '../../proto/model/settings/broker-settings.ts';
import {
  brokerSettingName,
  preserveSettings,
  topicDefaultSettings,
} from '../../proto/model/settings/topic-defaults.ts';
import { topicState } from '../../proto/model/settings/topic-state.ts';
import type { UnaryMethod } from '../../proto/runtime/rpc.ts';
import { sleep } from '../../proto/runtime/sleep.ts';

/** Long enough to outlast a broker's restart, or a disk that waits for uploads. */
const timeoutMs = 120_000;
const aclsPerRequest = 500;

export class ClientRestoreTarget extends CopyWriter implements RestoreTarget {
  readonly clusterId: ClusterId;
  readonly machineCount: number;
  readonly #client: Client;
  readonly #limits: Required<RequestOptions>;

  constructor(client: Client, cluster: ClusterInfo, signal: AbortSignal) {
    super(client.context, { signal, timeoutMs });
    this.machineCount = new Set(
      cluster.brokers.map(({ nodeId, machine }) => machine ?? nodeId),
    ).size;
    this.clusterId = cluster.clusterId as ClusterId;
    this.#client = client;
    this.#limits = { signal, timeoutMs };
  }

  async listTopics(): Promise<ExistingTopic[]> {
    await this.#client.context.calls.catchUp(this.#limits);
    return (await this.#client.admin.listTopics(this.#limits)).map(({ topicId, name, config }) => ({
      topicId: topicId as TopicId,
      name,
      state: topicState(config['guard.lock']),
      origin: config['restored.from'] ?? '',
    }));
  }

  async createTopic(topic: NewTopic, validateOnly: boolean): Promise<TopicId> {
    try {
      const config = preserveSettings(
        { ...topic, replicas: topic.replicationFactor },
        await this.#topicDefaults(),
      );
      return (
        await this.#change(adminService.createTopic, {
          ...topic,
          config,
          assignment: [],
          validateOnly,
        })
      ).topicId;
    } catch (cause) {
      const { code, message, outcome } = HighwaterError.from(cause);
      throw new HighwaterError(code, `cannot restore topic "${topic.name}": ${message}`, {
        cause,
        outcome,
      });
    }
  }

  setGuard(topic: string, guard: string | undefined): Promise<void> {
    return this.#client.admin.alterTopic(topic, { 'guard.lock': guard }, this.#limits);
  }

  async highWatermark({ topic: name, topicId, partition }: TargetPartition): Promise<number> {
    const { context } = this.#client;
    const topic = context.metadata.view.topicsById.get(topicId);
    if (topic === undefined) throw topicGone(name);
    const deadlineMs = context.runtime.clock.now() + timeoutMs;
    return (
      await resolveStartInRange(
        { context, topic, partition, deadlineMs, signal: this.#limits.signal },
        'latest',
      )
    ).offset;
  }

  async restoreQueue(
    name: string,
    { topic, partition }: TargetPartition,
    part: RestoredProgress,
  ): Promise<void> {
    const coordinator = new GroupCoordinatorClient(this.#client.context, name, this.#limits.signal);
    await coordinator
      .call(queueService.restoreQueue, { ...part, name, topic, partition }, timeoutMs)
      .finally(() => coordinator.close());
  }

  async raiseLockEpoch(epoch: number): Promise<void> {
    const { admin, context } = this.#client;
    const { signal } = this.#limits;
    const set = new Map([[lockEpochSetting, String(epoch)]]);
    const { revision } = await this.#change(adminService.alterBroker, { set, reset: [] });
    // A broker that is not active learns of it before it coordinates a lock again.
    const isBehind = async ({ nodeId, state }: BrokerInfo): Promise<boolean> => {
      if (state === 'fenced') return false;
      const limits = { signal, timeoutMs: context.calls.withDistance(2_000) };
      const seen = await context.calls
        .callBroker(nodeId, adminService.describeCluster, {}, limits)
        .catch(ignoreUnavailable);
      return (seen?.revision ?? 0) < revision;
    };
    for (;;) {
      const { brokers } = await admin.describeCluster(this.#limits);
      if (!(await Promise.all(brokers.map(isBehind))).includes(true)) return;
      await sleep(context.runtime.clock, 50, signal);
    }
  }

  /**
   * Adopts the backup's topic defaults, except those that the cluster has set itself. A cluster that
   * already has topics adopts none, because a shorter retention would delete their records.
   */
  async restoreTopicDefaults(
    records: readonly MetadataRecord[],
    { warn }: RestoreReport,
  ): Promise<void> {
    const [saved, current] = [sharedSettings(records), await this.#topicDefaults()];
    const topics = await this.#client.admin.listTopics(this.#limits);
    const isEmpty = topics.every(({ isInternal }) => isInternal);
    const set = new Map<string, string>();
    for (const { name } of topicDefaultSettings) {
      const value = saved.get(brokerSettingName(name));
      if (value === undefined || value === current.get(name)) continue;
      if (name === 'default.replication.factor' && Number(value) > this.machineCount)
        warn(
          `the topic default ${name}=${value} is left out, because this cluster has too few machines`,
        );
      else if (isEmpty && !current.has(name)) set.set(brokerSettingName(name), value);
      else
        warn(
          `the topic default ${name}=${value} is left out, because this cluster has its own topics or default; restored topics keep their values, and "highwater topic defaults" sets it for all`,
        );
    }
    if (set.size > 0) await this.#change(adminService.alterBroker, { set, reset: [] });
  }

  /** Users, quotas and queues that already exist are kept. */
  async restoreSettings(
    records: readonly MetadataRecord[],
    { miss }: RestoreReport,
  ): Promise<void> {
    const { calls } = this.#client.context;
    const { users } = await calls.call(adminService.listUsers, {}, this.#limits);
    const { quotas } = await calls.call(adminService.listQuotas, {}, this.#limits);
    const userNames = new Set(users.map(({ name }) => name));
    const limited = new Set(quotas.map(({ principal }) => principal));
    // Queues need the room that they had. Their owners' quotas precede them among the records.
    const capacity = sharedSettings(records).get(stateHeapSetting);
    if (capacity !== undefined)
      await this.#client.admin.quotas.setCapacity(Number(capacity), this.#limits);
    for (const { body } of records) {
      if (body?.kind === 'quotaChanged' && !limited.has(body.value.principal))
        await this.#change(adminService.alterQuota, { ...body.value, validateOnly: false });
      if (body?.kind === 'userChanged' && !userNames.has(body.value.name))
        await this.#change(adminService.alterUser, {
          name: body.value.name,
          set: body.value.credentials,
          remove: [],
        });
      if (body?.kind === 'groupConfigChanged')
        await this.#configureGroup(body.value).catch((caught: unknown) => {
          if (!isOverStateQuota(caught)) throw caught;
          miss(`the settings of group "${body.value.group}": ${caught.message}`);
        });
      if (body?.kind === 'queueChanged')
        await this.#createQueue(body.value).catch((caught: unknown) => {
          if (!isOverStateQuota(caught)) throw caught;
          miss(`queue "${body.value.name}": ${caught.message}`);
        });
    }
    // These follow the queues, which may be older than the rule for naming dead-letter topics.
    const set = sharedSettings(records);
    for (const { name } of topicDefaultSettings) set.delete(brokerSettingName(name));
    if (set.size > 0) await this.#change(adminService.alterBroker, { set, reset: [] });
  }

  /** Denials come before what they override. */
  async restoreAcls(records: readonly MetadataRecord[]): Promise<void> {
    const acls = records.flatMap(({ body }) => (body?.kind === 'aclAdded' ? body.value : []));
    acls.sort((a, b) => Number(b.permission === 'deny') - Number(a.permission === 'deny'));
    while (acls.length > 0)
      await this.#change(adminService.alterAcls, {
        add: acls.splice(0, aclsPerRequest),
        remove: [],
      });
  }

  /** Keeps the settings of a group that already has some. */
  async #configureGroup({
    group,
    config,
    owner,
  }: RecordValue<'groupConfigChanged'>): Promise<void> {
    const { calls } = this.#client.context;
    const current = await calls.call(adminService.describeGroupConfig, { group }, this.#limits);
    if (current.config.size === 0)
      await this.#change(adminService.alterGroup, { group, set: config, owner, reset: [] });
  }

  async #topicDefaults(): Promise<Map<string, string>> {
    const settings = await this.#client.admin.describeTopicDefaults(this.#limits);
    return new Map(
      settings
        .filter(({ isClusterDefault }) => isClusterDefault)
        .map(({ name, value }) => [name, value]),
    );
  }

  /** Unlike CreateQueue, this adds no default settings. */
  async #createQueue({
    name,
    config,
    routeOwner,
    owner,
  }: RecordValue<'queueChanged'>): Promise<void> {
    const unchanged = { name, set: new Map<string, string>(), reset: [] };
    await this.#change(queueService.alterQueue, unchanged).catch((error: unknown) => {
      if (HighwaterError.from(error).code !== 'UNKNOWN_QUEUE') throw error;
      return this.#change(queueService.alterQueue, {
        ...unchanged,
        set: config,
        createIfMissing: true,
        allowMissingTopics: true,
        routeOwner,
        owner,
      });
    });
  }

  #change<
    Request extends { readonly requestId: string },
    Response extends { readonly revision: Revision },
  >(
    method: UnaryMethod<Request, Response>,
    request: NoInfer<Omit<Request, 'requestId'>>,
  ): Promise<Response> {
    const { calls } = this.#client.context;
    return calls.change(
      method,
      { ...request, requestId: calls.requestId() } as Request,
      this.#limits,
    );
  }
}

/** The settings that the backed-up cluster had for all brokers. */
function sharedSettings(records: readonly MetadataRecord[]): Map<string, string> {
  return new Map(
    records.flatMap(({ body }) =>
      body?.kind === 'brokerConfigChanged' ? [...body.value.config] : [],
    ),
  );
}
