/** Consumer group administration: listing, lag, offset resets and deletion. */

import { adminService } from '../../proto/generated/highwater/v1/admin.ts';
import type { OffsetQuery } from '../../proto/generated/highwater/v1/fetch.ts';
import {
  type DescribeGroupResponse,
  type GroupLag,
  groupService,
  type ListGroupsResponse,
  type TopicPartitions,
} from '../../proto/generated/highwater/v1/group.ts';
import type { Broker } from '../../proto/generated/highwater/v1/metadata.ts';
import { groupsTopic } from '../../proto/metadata/topic-name.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import { failureToError } from '../../proto/model/failure.ts';
import { partitionNumber } from '../../proto/model/ids.ts';
import { leaderEpoch, type Offset, offset } from '../../proto/model/offset.ts';
import { groupSettings, readGroupSettings } from '../../proto/model/settings/group-settings.ts';
import { encodeSetting } from '../../proto/model/settings/units.ts';
import { forwardAbort } from '../../proto/runtime/abort.ts';
import { sleep } from '../../proto/runtime/sleep.ts';
import { formatCommitMetadata, parseInitialPartitionCounts } from '../consumer/offset-committer.ts';
import type { RequestOptions } from '../context/admin-calls.ts';
import type { ClientContext } from '../context/client-context.ts';
import { GroupCoordinatorClient } from '../context/group-coordinator-client.ts';
import { awaitTopic } from '../context/topic-lookup.ts';
import { withJson } from '../json.ts';
import { addressOf, type ClusterView, leaderOf } from '../metadata/cluster-view.ts';
import { resolveStartInRange, selectPartitions } from '../reader/offset-resolver.ts';
import type { ReadStart } from '../reader/reader-options.ts';
import {
  invalidRequest,
  rejectUnknownOptions,
  validateOptions,
  withDurations,
} from '../validation.ts';
import { type WaitOptions, waitForCallback } from '../waiting.ts';

/** An entry returned by {@link GroupAdmin.list}. */
export interface GroupSummaryInfo {
  /** Group name. */
  readonly group: string;
  /**
   * `consumer` if the coordinator assigns partitions, as it does for this client and for Kafka's
   * KIP-848 consumers. `classic` if all members use Kafka's classic protocol.
   */
  readonly type: string;
  /** `empty`, `reconciling` or `stable`. */
  readonly state: string;
  /** Number of members. */
  readonly members: number;
}

/** The result of {@link GroupAdmin.describe}. */
export interface GroupInfo extends Omit<GroupSummaryInfo, 'members'> {
  /** What the members coordinate, such as `consumer` or `connect`. Empty if none has ever joined. */
  readonly protocolType: string;
  /** The group's current generation. */
  readonly generation: bigint;
  /** Name of the partition assignment strategy. */
  readonly assignor: string;
  /** The current members and their assignments. */
  readonly members: readonly GroupMemberInfo[];
  /** Committed offset and lag per partition. */
  readonly partitions: readonly GroupPartitionInfo[];
}

/** A member of a consumer group. */
export interface GroupMemberInfo {
  /** Member ID. */
  readonly memberId: string;
  /** Static instance ID, or empty for a dynamic member. */
  readonly instanceId: string;
  /** The `clientId` that the member connected with, or empty. */
  readonly clientId: string;
  /** The IP address that the member connects from. Empty while it is disconnected. */
  readonly clientHost: string;
  /** `native` for this client, or Kafka's `classic` or `consumer` (KIP-848). A group can mix them. */
  readonly protocol: string;
  /** Partitions that the member currently owns, as `topic/partition`. */
  readonly owned: readonly string[];
  /** Partitions that the member will own once the rebalance completes. */
  readonly assigned: readonly string[];
}

/** A group's progress in one partition. */
export interface GroupPartitionInfo {
  /** Topic name, or the topic ID if the name is unknown. */
  readonly topic: string;
  /** Partition number. */
  readonly partition: number;
  /** ID of the owning member, or empty. */
  readonly memberId: string;
  /** The committed offset, or undefined if there is none. */
  readonly committedOffset: bigint | undefined;
  /** Undefined if neither the coordinator nor the leader could report it in time. */
  readonly highWatermark: bigint | undefined;
  /** Number of offsets left to consume, or undefined if the high watermark is unknown. */
  readonly lagRecords: bigint | undefined;
  /**
   * Size of the batches left to consume. Available only if the coordinator has an in-sync replica
   * of the partition and could read it in time.
   */
  readonly lagBytes: number | undefined;
  /**
   * Age of the oldest unconsumed record. Has the same conditions as `lagBytes`, but either can be
   * missing independently.
   */
  readonly lagMs: number | undefined;
}

/** The offsets to set with {@link GroupAdmin.reset}. */
export interface GroupReset {
  /** Topic name. */
  readonly topic: string;
  /**
   * The partition to reset.
   *
   * @defaultValue All partitions of the topic.
   */
  readonly partition?: number;
  /** The position from which the group will resume. */
  readonly to: ReadStart;
  /**
   * Returns the changes without committing them. Works even while the group has members.
   *
   * @defaultValue false
   */
  readonly dryRun?: boolean;
}

/** The effect of a reset on one partition. */
export interface GroupResetStep {
  /** Topic name. */
  readonly topic: string;
  /** Partition number. */
  readonly partition: number;
  /** The previously committed offset, if any. */
  readonly from: bigint | undefined;
  /** The new offset. */
  readonly to: bigint;
}

/** A setting returned by {@link GroupAdmin.config}. */
export interface GroupSettingInfo {
  /** The setting's name, such as `consumer.session.timeout.ms`. */
  readonly name: string;
  /** The group's own value, or else the default. */
  readonly value: string;
  /** Whether the group has no value of its own. */
  readonly isDefault: boolean;
  /** How the effect differs from the value, if it does: `not applied`, or `effective value 15000`. */
  readonly caveat?: string | undefined;
}

interface PageRequest {
  readonly after: string;
  readonly deadlineMs: number;
  readonly signal: AbortSignal | undefined;
}

const defaultTimeoutMs = 30_000;
/** A live broker responds immediately, and a dead one is fenced within this time. */
const defaultListTimeoutMs = 10_000;
/** Delay before listing again while a coordinator is moving between brokers. */
const listRetryMs = 100;
/** Keeps a page under 3 MB even with the longest group names. */
const pageSize = 10_000;

/** Consumer group administration, available as `client.groups`. */
export class GroupAdmin {
  readonly #context: ClientContext;

  /** @internal */
  constructor(context: ClientContext) {
    this.#context = context;
  }

  /**
   * Lists all groups, sorted by name.
   *
   * @throws `LEADER_NOT_AVAILABLE` if some groups still have no coordinator at the timeout.
   */
  async list(options: RequestOptions = {}): Promise<GroupSummaryInfo[]> {
    const { runtime: machine, metadata } = this.#context;
    const { timeoutMs = defaultListTimeoutMs } = withDurations(validateOptions(options, 'options'));
    const deadlineMs = machine.clock.now() + timeoutMs;
    const groups = new Map<string, GroupSummaryInfo>();
    let after: string | undefined = '';
    while (after !== undefined) {
      const request: PageRequest = { after, deadlineMs, signal: options.signal };
      const isAvailable = await metadata.waitFor(hasAllCoordinators, deadlineMs, options.signal);
      if (!isAvailable) throw noCoordinatorError();
      // Query every broker for every page: a group may move to a broker that had no more to list.
      const brokers = [...metadata.view.brokers.values()].filter((broker) => !broker.fenced);
      const pages = await Promise.all(brokers.map((broker) => this.#fetchPage(broker, request)));
      // A broker was fenced, so its groups have new coordinators. Request the page again.
      if (!pages.every((page) => page !== undefined)) continue;
      if (haveGap(pages)) {
        await this.#awaitCoordinator(request);
        continue;
      }
      for (const page of pages)
        for (const summary of page.groups) groups.set(summary.group, summary);
      after = nextCursor(pages);
    }
    return [...groups.values()].sort((a, b) => (a.group < b.group ? -1 : 1));
  }

  /**
   * Returns a group's members, committed offsets and lag.
   *
   * @throws `UNKNOWN_GROUP` if the group does not exist.
   */
  describe(group: string, options: RequestOptions = {}): Promise<GroupInfo> {
    const { clock } = this.#context.runtime;
    return withGroupCoordinator(this.#context, group, options, async (coordinator, ms, signal) => {
      const bounds = { clock, deadlineMs: clock.now() + ms, signal };
      const response = await coordinator.call(groupService.describeGroup, { group }, ms);
      return toGroupInfo(response, await completeLags(this.#context, response.lags, bounds));
    });
  }

  /** Returns a group's settings, which apply to Kafka's KIP-848 consumers. The group need not exist. */
  async config(group: string, options?: RequestOptions): Promise<GroupSettingInfo[]> {
    const { config, defaults } = await this.#context.calls.call(
      adminService.describeGroupConfig,
      { group },
      options,
    );
    const { heartbeatIntervalMs } = readGroupSettings(config, defaults);
    return groupSettings.map(({ name, default: builtIn = '', isIgnored }) => {
      const value = config.get(name) ?? defaults.get(name) ?? builtIn;
      const isLimited =
        name === 'consumer.heartbeat.interval.ms' && Number(value) > heartbeatIntervalMs;
      const limitCaveat = isLimited ? `effective value ${heartbeatIntervalMs}` : undefined;
      const caveat = isIgnored ? 'not applied' : limitCaveat;
      return { name, value, isDefault: !config.has(name), caveat };
    });
  }

  /**
   * Changes a group's settings. Members adopt them with their next heartbeat. They can be set before
   * the group exists, and remain after it is deleted.
   *
   * @param changes - Values by setting name. `undefined` resets a setting to its default.
   * @throws `INVALID_CONFIG` if a name or a value is invalid.
   */
  async alter(
    group: string,
    changes: Readonly<Record<string, string | number | undefined>>,
    options?: RequestOptions,
  ): Promise<void> {
    const { calls } = this.#context;
    const set = new Map<string, string>();
    const reset: string[] = [];
    for (const [name, value] of Object.entries(validateOptions(changes, 'changes')))
      if (value === undefined) reset.push(name);
      else set.set(name, encodeSetting(name, value));
    await calls.change(
      adminService.alterGroup,
      { requestId: calls.requestId(), group, set, reset },
      options,
    );
  }

  /** Deletes a group and its committed offsets. The group must have no members. */
  async delete(group: string, options: RequestOptions = {}): Promise<void> {
    const request = { group, requestId: this.#context.calls.requestId() };
    try {
      await withGroupCoordinator(this.#context, group, options, (coordinator, ms) =>
        coordinator.call(groupService.deleteGroup, request, ms),
      );
    } catch (caught) {
      const { code, mayHaveBeenApplied } = HighwaterError.from(caught);
      // An earlier attempt may have deleted the group and lost its response.
      if (code !== 'UNKNOWN_GROUP' || !mayHaveBeenApplied) throw caught;
    }
  }

  /**
   * Sets a group's committed offsets for one topic. The group must have no members.
   *
   * @returns The old and new offset of each partition.
   */
  reset(group: string, reset: GroupReset, options: RequestOptions = {}): Promise<GroupResetStep[]> {
    return withGroupCoordinator(this.#context, group, options, (coordinator, timeoutMs, signal) =>
      resetGroup(this.#context, coordinator, { group, reset, timeoutMs, signal }),
    );
  }

  /** Waits for a coordinator that is moving, or is on a broker this client believes is fenced. */
  async #awaitCoordinator({ deadlineMs, signal }: PageRequest): Promise<void> {
    const { runtime: machine, metadata } = this.#context;
    if (machine.clock.now() + listRetryMs >= deadlineMs) throw noCoordinatorError();
    metadata.requestUpdate();
    await sleep(machine.clock, listRetryMs, signal);
  }

  /** Fetches one page from a broker. Returns undefined as soon as that broker is fenced. */
  async #fetchPage(
    broker: Broker,
    { after, deadlineMs, signal }: PageRequest,
  ): Promise<ListGroupsResponse | undefined> {
    const { calls, runtime: machine, metadata } = this.#context;
    const isFenced = (): boolean => metadata.view.brokers.get(broker.nodeId)?.fenced !== false;
    const cancel = new AbortController();
    const stopWatching = metadata.onChange(() => {
      if (isFenced()) cancel.abort();
    });
    const stopListening = forwardAbort(cancel, signal);
    try {
      return await calls.call(
        groupService.listGroups,
        { after, maxGroups: pageSize },
        { timeoutMs: deadlineMs - machine.clock.now(), signal: cancel.signal },
        () => addressOf(broker),
      );
    } catch (caught) {
      if (isFenced() && signal?.aborted !== true) return undefined;
      const { code, message } = HighwaterError.from(caught);
      const text = `cannot list the groups coordinated by node ${broker.nodeId}: ${message}`;
      throw new HighwaterError(code, text, { cause: caught });
    } finally {
      stopWatching();
      stopListening();
    }
  }
}

/** Runs an admin operation with a connection to the coordinator of a group or queue. */
export async function withGroupCoordinator<Result>(
  context: ClientContext,
  group: string,
  options: RequestOptions,
  run: (
    coordinator: GroupCoordinatorClient,
    timeoutMs: number,
    signal: AbortSignal,
  ) => Promise<Result>,
): Promise<Result> {
  const { signal = new AbortController().signal, timeoutMs = defaultTimeoutMs } = withDurations(
    validateLimits(options),
  );
  const coordinator = new GroupCoordinatorClient(context, group, signal);
  try {
    return await run(coordinator, timeoutMs, signal);
  } finally {
    coordinator.close();
  }
}

/** Rejects unknown keys, so that a misplaced `dryRun` cannot cause a real reset. */
function validateLimits(options: RequestOptions): RequestOptions {
  rejectUnknownOptions(
    validateOptions(options, 'options'),
    { timeoutMs: true, signal: true },
    'options',
  );
  return options;
}

/** Whether every partition of the groups topic has a leader. */
function hasAllCoordinators({ topicsByName }: ClusterView): boolean {
  const partitions = topicsByName.get(groupsTopic)?.partitions ?? [];
  return partitions.every(({ leader }) => leader !== undefined);
}

function noCoordinatorError(): HighwaterError {
  return new HighwaterError(
    'LEADER_NOT_AVAILABLE',
    'cannot list all groups: some groups have no coordinator',
  );
}

/** Whether some partition of the groups topic was covered by no broker's response. */
function haveGap([first, ...others]: readonly ListGroupsResponse[]): boolean {
  const isLeftOut = (partition: number): boolean =>
    others.every(({ omittedPartitions }) => omittedPartitions.includes(partition));
  return first?.omittedPartitions.some(isLeftOut) === true;
}

/** Returns the name up to which all pages are complete, or undefined if no broker has more. */
function nextCursor(pages: readonly ListGroupsResponse[]): string | undefined {
  const ends = pages.flatMap(({ groups, hasMore }) => (hasMore ? groups.slice(-1) : []));
  return ends.map(({ group }) => group).sort()[0];
}

function toGroupInfo(response: DescribeGroupResponse, lags: readonly GroupLag[]): GroupInfo {
  const { group, state, generation, assignor, members } = response;
  return withJson({
    group,
    type: response.type,
    protocolType: response.protocolType,
    state,
    generation: BigInt(generation),
    assignor,
    members: members.map(
      ({ memberId, instanceId, clientId, clientHost, protocol, owned, assigned }) => ({
        memberId,
        instanceId,
        clientId,
        clientHost,
        protocol,
        owned: partitionNames(owned),
        assigned: partitionNames(assigned),
      }),
    ),
    partitions: lags.map(toPartitionInfo),
  });
}

function toPartitionInfo(lag: GroupLag): GroupPartitionInfo {
  const { topic, topicId, partition, memberId, lagMs } = lag;
  return withJson({
    topic: topic === '' ? topicId : topic,
    partition,
    memberId,
    committedOffset: toBigInt(lag.committedOffset),
    highWatermark: toBigInt(lag.highWatermark),
    lagRecords: toBigInt(lag.lagRecords),
    lagBytes: lag.lagBytes,
    lagMs,
  });
}

export function partitionNames(topics: readonly TopicPartitions[]): string[] {
  return topics.flatMap(({ topic, partitions }) =>
    partitions.map((partition) => `${topic}/${partition}`),
  );
}

function toBigInt(value: number | undefined): bigint | undefined {
  return value === undefined ? undefined : BigInt(value);
}

/**
 * Fills in the lag of partitions for which the coordinator has no in-sync replica, by querying each
 * leader once. The lag stays unknown if the leader does not respond in time.
 */
async function completeLags(
  context: ClientContext,
  lags: readonly GroupLag[],
  bounds: WaitOptions,
): Promise<readonly GroupLag[]> {
  const results = [...lags];
  const queries = lags.map(async (lag, index) => {
    if (lag.highWatermark === undefined) results[index] = await fetchLag(context, lag);
  });
  const settled = Promise.allSettled(queries);
  await waitForCallback(bounds, (end) => {
    void settled.then(end);
    return () => undefined;
  });
  return results;
}

async function fetchLag({ metadata, offsets }: ClientContext, lag: GroupLag): Promise<GroupLag> {
  const { topicId, partition, committedOffset = 0 } = lag;
  const leader = leaderOf(metadata.view, topicId, partition);
  if (leader === undefined) return lag;
  const offsetAt = async (at: OffsetQuery['at'], readUncommitted?: boolean): Promise<Offset> => {
    const query = { topicId, topic: '', partition, at, readUncommitted };
    const { position, failure } = await offsets.query(addressOf(leader.broker), query, {
      level: 'leader',
    });
    if (failure !== undefined) throw failureToError(failure);
    return position?.offset ?? offset(0);
  };
  const [start, stableEnd, highWatermark] = await Promise.all([
    offsetAt({ kind: 'earliest', value: true }),
    offsetAt({ kind: 'latest', value: true }),
    offsetAt({ kind: 'latest', value: true }, true),
  ]);
  const lagRecords = Math.max(0, stableEnd - Math.max(start, committedOffset));
  return { ...lag, highWatermark, lagRecords };
}

const resetOptionNames: Readonly<Record<keyof GroupReset, true>> = {
  topic: true,
  partition: true,
  to: true,
  dryRun: true,
};

interface GroupResetRequest {
  readonly group: string;
  readonly reset: GroupReset;
  readonly timeoutMs: number;
  readonly signal: AbortSignal;
}

/** Finds the offset that `reset.to` means in each of the selected partitions. */
export async function resolveReset(
  context: ClientContext,
  { reset, timeoutMs, signal }: Omit<GroupResetRequest, 'group'>,
) {
  rejectUnknownOptions(validateOptions(reset, 'reset'), resetOptionNames, 'reset');
  const { clock } = context.runtime;
  const deadlineMs = clock.now() + timeoutMs;
  await awaitTopic(context, reset.topic, { partition: reset.partition, signal, timeoutMs });
  const topic = context.metadata.view.topicsByName.get(reset.topic);
  if (topic === undefined) throw invalidRequest(`topic "${reset.topic}" does not exist`);
  const positions = await Promise.all(
    selectPartitions(topic, reset.partition).map(async (number) => {
      const partition = partitionNumber(number);
      const target = { context, topic, partition, signal, deadlineMs };
      return { partition, start: await resolveStartInRange(target, reset.to) };
    }),
  );
  return { topic, positions };
}

async function resetGroup(
  context: ClientContext,
  coordinator: GroupCoordinatorClient,
  { group, reset, timeoutMs, signal }: GroupResetRequest,
): Promise<GroupResetStep[]> {
  const { clock } = context.runtime;
  const deadlineMs = clock.now() + timeoutMs;
  const { topic, positions } = await resolveReset(context, { reset, timeoutMs, signal });
  const request = { group, generation: 0, partitions: [], allowUnstable: true };
  const { offsets } = await coordinator.call(
    groupService.fetchOffsets,
    request,
    deadlineMs - clock.now(),
  );
  const before = new Map(
    offsets
      .filter((entry) => entry.topicId === topic.topicId)
      .map((entry) => [entry.partition, entry.position?.offset]),
  );
  const initialPartitionCount =
    parseInitialPartitionCounts(offsets).get(topic.topicId) ?? topic.partitions.length;
  if (reset.dryRun !== true) {
    const commits = positions.map(({ partition, start }) => ({
      topicId: topic.topicId,
      topic: '',
      partition,
      position: { offset: start.offset, leaderEpoch: start.epoch ?? leaderEpoch(0) },
      metadata: formatCommitMetadata(initialPartitionCount),
    }));
    const errors = await coordinator.commit(
      {
        group,
        memberId: '',
        generation: 0,
        offsets: commits,
        requestId: context.calls.requestId(),
      },
      deadlineMs - clock.now(),
    );
    const error = errors.find((entry) => entry !== undefined);
    if (error !== undefined) throw error;
  }
  return positions.map(({ partition, start }) => {
    const from = before.get(partition);
    return withJson({
      topic: topic.name,
      partition,
      from: from === undefined ? undefined : BigInt(from),
      to: BigInt(start.offset),
    });
  });
}
