/**
 * Consumer group operations. They validate and authorize a request, then call the group's coordinator.
 */

import type { MetadataImage } from '../../../proto/metadata/image.ts';
import { isRedriveGroup } from '../../../proto/model/coordination/delivery.ts';
import { type ErrorCode, HighwaterError } from '../../../proto/model/errors.ts';
import { createFailure, type Failure, failureToError } from '../../../proto/model/failure.ts';
import {
  type PartitionKey,
  type PartitionRef,
  parsePartitionKey,
  partitionKey,
  partitionNumber,
  type TopicIdPartition,
  type TopicRef,
} from '../../../proto/model/ids.ts';
import { limits } from '../../../proto/model/limits/limits.ts';
import { responseDeadline } from '../../../proto/runtime/clock.ts';
import { FairSemaphore } from '../../../proto/runtime/concurrency.ts';
import { waitUntil } from '../../../proto/runtime/wait-until.ts';
import { waitForLatestMetadata } from '../../cluster/metadata-source.ts';
import { emptyGroup, type GroupState } from '../../coordinator/group/core/group-state.ts';
import type { Commit } from '../../coordinator/group/core/offsets.ts';
import { unstablePartitions } from '../../coordinator/group/core/pending-offsets.ts';
import type { GroupCoordinator } from '../../coordinator/group/group-coordinator.ts';
import type { GroupCoordinators } from '../../coordinator/group/group-coordinators.ts';
import type { CoordinatorAddress } from '../../coordinator/runtime/coordinator-runtime.ts';
import type { TransactionClaim } from '../../coordinator/transaction/participant-guard.ts';
import type { TransactionCoordinators } from '../../coordinator/transaction/transaction-coordinators.ts';
import { measurementDeadline } from '../../replication/lag-measurement.ts';
import type { Operation } from '../../security/authorizer.ts';
import { type ApiDependencies, checkGroupName, scopeRequestId } from '../admission.ts';
import type { OffsetAndEpoch } from '../fetch/partition-reader.ts';
import { type HostedPartitions, noTopicId } from '../hosted-partitions.ts';
import { refuseOtherGuard } from '../produce/closed-topics.ts';
import {
  type ClientStream,
  itemsPerStep,
  nextTurn,
  type RequestContext,
  remoteHostOf,
  type StreamSession,
  serveItems,
} from '../request.ts';
import { authorizeTransaction } from '../transaction/transaction-api.ts';
import {
  type GroupRoster,
  type GroupSummary,
  groupRoster,
  restrictRoster,
  summarizeGroup,
} from './group-description.ts';
import { measureGroupLag, type PartitionLag, snapshotPositions } from './group-lag.ts';
import {
  type MemberRequest,
  type MemberResponse,
  MemberStream,
  subscriberOf,
} from './member-stream.ts';
import {
  checkPartitionTotal,
  resolveTopicId,
  type TopicPartitions,
  toPartitionKeys,
} from './topic-partitions.ts';

export interface GroupApiOptions extends ApiDependencies {
  readonly groupCoordinators: GroupCoordinators;
  readonly transactions: TransactionCoordinators;
  readonly partitions: HostedPartitions;
}

export interface GroupChange {
  readonly group: string;
  /** If set, another attempt with the same ID is ignored once one has completed. */
  readonly requestId?: string | undefined;
}

export interface CommitOffsetsRequest extends GroupChange, Omit<Commit, 'offsets' | 'isRestore'> {
  /** In a restore, the principal that was charged for the group. */
  readonly owner?: string | undefined;
  /** If set, each offset's topic must have this `guard.lock`. */
  readonly topicGuard?: string | undefined;
  readonly offsets: readonly GroupOffset[];
  /** Keeps the offsets for at least this long, even if `offsets-retention-ms` is shorter. */
  readonly retentionMs?: number | undefined;
  readonly transaction?: TransactionClaim | undefined;
}

export interface GroupOffset extends PartitionRef {
  /** The next record to process. A commit without it fails for this partition. */
  readonly position?: OffsetAndEpoch | undefined;
  /** Free-form text that is stored with the offset. */
  readonly metadata: string;
  /** Replaces the offset of `position`. Only Kafka's clients commit and read such offsets. */
  readonly negativeOffset?: number | undefined;
  /** In a fetch with `requireStable`, replaces `position` while a transaction may still change it. */
  readonly isUnstable?: boolean;
}

export interface CommitResult extends TopicIdPartition {
  readonly failure?: Failure | undefined;
}

/** An offset of a commit. Without an `entry` for the coordinator, its result has a failure. */
interface CheckedOffset {
  readonly result: CommitResult;
  readonly entry?: Commit['offsets'][number];
}

export interface FetchOffsetsRequest {
  readonly group: string;
  /** Undefined selects all committed offsets. */
  readonly partitions: readonly TopicPartitions[] | undefined;
  /** The latest generation that the client has seen, which detects a deposed coordinator. */
  readonly generation: number;
  /** Reports offsets that an unfinished transaction commits as unstable (KIP-447). */
  readonly requireStable?: boolean;
}

export interface GroupPageRequest {
  /** Lists the groups whose names sort after this one. */
  readonly after: string;
  /** 0 means no limit. */
  readonly maxGroups: number;
}

export interface GroupList {
  readonly groups: readonly GroupSummary[];
  readonly hasMore: boolean;
  /** The `__groups` partitions that other brokers coordinate. */
  readonly omittedPartitions: readonly number[];
}

export interface GroupDescription extends GroupRoster {
  readonly lags: readonly PartitionLag[];
}

export const maxOffsetMetadataLength = 4_096;
/** The feature level from which `__groups` can hold a negative offset and a commit's retention time. */
const kafkaCommitsLevel = 3;
/** A decided transaction's marker is a few round trips away. After this wait, the client retries. */
const markerWaitMs = 2_000;

export class GroupApi {
  readonly #options: GroupApiOptions;
  readonly #completed = new CompletedRequests();
  /**
   * A description holds a row per partition while it waits for the disk, so few may run at once.
   */
  readonly #descriptions: FairSemaphore<GroupCoordinator>;

  constructor(options: GroupApiOptions) {
    this.#options = options;
    this.#descriptions = new FairSemaphore(options.clock, { each: 2 });
  }

  async findCoordinator(context: RequestContext, group: string): Promise<CoordinatorAddress> {
    this.#authorize(context, 'describe', group);
    return this.#options.groupCoordinators.find(group, context.listener);
  }

  /** Opens the stream on which one member joins, heartbeats and receives its assignments. */
  openSession(
    context: RequestContext,
    stream: ClientStream<MemberResponse>,
  ): StreamSession<MemberRequest> {
    const authorize = (group: string, topics: readonly string[]): void => {
      this.#authorize(context, 'read', group);
      for (const name of topics)
        this.#options.admission.authorize(context, 'read', { kind: 'topic', name });
    };
    return new MemberStream(stream, {
      ...this.#options,
      authorize,
      clientHost: remoteHostOf(context),
      subscriber: subscriberOf(context),
      principal: context.principal.name,
    });
  }

  /** Resolves to one result per offset, in request order. */
  async commitOffsets(
    context: RequestContext,
    request: CommitOffsetsRequest,
  ): Promise<CommitResult[]> {
    const { metadata, transactions } = this.#options;
    this.#authorize(context, 'read', request.group);
    const isUnknown = (ref: PartitionRef): boolean =>
      lookupError(metadata.image, ref) !== undefined;
    // The partition may have just been created.
    if (!isCheckedByAssignment(request) && request.offsets.some(isUnknown)) {
      await waitForLatestMetadata(this.#options, context);
      // A client that has given up may have committed a newer offset since.
      context.signal.throwIfAborted();
    }
    if (this.#completed.has(context, request))
      return request.offsets.map(({ topicId, partition }) => ({ topicId, partition }));
    const { transaction } = request;
    if (transaction !== undefined)
      authorizeTransaction(this.#options, context, 'write', transaction.transactionalId);
    const checked = await serveItems(context, request.offsets, (entry) =>
      this.#checkOffset(context, request, entry),
    );
    const participant = { kind: 'group', key: request.group } as const;
    if (transaction !== undefined) {
      const { guard } = transactions;
      // The last check and the write are in one tick, so no marker can come between them.
      while (!guard.admits(participant, transaction)) {
        await guard.verify(participant, transaction);
        // The client may have lost its session meanwhile.
        context.signal.throwIfAborted();
      }
    }
    const commit = async (): Promise<CommitResult[]> => {
      const written = this.#commit(context, request, checked);
      const confirmed = transaction && transactions.guard.confirm(participant, transaction);
      return (await Promise.all([written, confirmed]))[0];
    };
    // Only an administrator's reset has a request ID.
    const action = request.requestId
      ? 'resetOffsets'
      : isRedriveGroup(request.group, metadata.image.queues) && 'settleDeadJobs';
    const results = await (action
      ? this.#options.admission.audited(context, action, request, commit)
      : commit());
    if (results.every(({ failure }) => failure === undefined))
      this.#completed.add(context, request);
    return results;
  }

  /** Partitions without a committed offset are omitted from the result. */
  async fetchOffsets(
    context: RequestContext,
    request: FetchOffsetsRequest,
  ): Promise<GroupOffset[]> {
    const { group } = request;
    this.#authorize(context, 'describe', group);
    checkPartitionTotal(request.partitions ?? []);
    // An unknown name would be reported as having no offsets, which resets the consumer.
    if (
      request.partitions?.some(
        (ref) => resolveTopicId(this.#options.metadata.image, ref) === undefined,
      )
    )
      await waitForLatestMetadata(this.#options, context);
    const { image } = this.#options.metadata;
    for (const ref of request.partitions ?? []) {
      const denial = this.#options.admission.topicDenial(context, 'describe', ref);
      if (denial !== undefined) throw failureToError(denial);
    }
    const requested = request.partitions && toPartitionKeys(image, request.partitions);
    return this.#options.groupCoordinators.of(group).read(group, (state = emptyGroup(group)) => {
      const { generation } = state;
      if (request.generation > generation) {
        const message = `another coordinator has taken over group "${group}": the client has seen generation ${request.generation}, but this broker is at ${generation}`;
        throw new HighwaterError('NOT_COORDINATOR', message, { details: { generation } });
      }
      const unstable = request.requireStable ? unstablePartitions(state) : new Set<PartitionKey>();
      return [
        ...(requested ?? new Set([...committedKeys(image, state), ...unstable])),
      ].flatMap<GroupOffset>((key) => {
        const { topicId, partition } = parsePartitionKey(key);
        const topic = image.topics.get(topicId)?.name ?? '';
        if (!this.#options.admission.maySeeTopic(context, topic)) return [];
        if (unstable.has(key)) return { topicId, topic, partition, metadata: '', isUnstable: true };
        const committed = state.offsets.get(key);
        if (committed === undefined) return [];
        const { offset, negativeOffset, leaderEpoch, metadata } = committed;
        const position = { offset, leaderEpoch };
        return { topicId, topic, partition, position, negativeOffset, metadata };
      });
    });
  }

  /** Lists the consumer groups that this broker coordinates and the client may describe. */
  async list(context: RequestContext, page: GroupPageRequest): Promise<GroupList> {
    const { admission, groupCoordinators } = this.#options;
    const omittedPartitions = groupCoordinators.ledElsewhere();
    const lists = await Promise.all(
      groupCoordinators.all().map((coordinator) => coordinator.readAll(summarizeGroup)),
    );
    const visible = lists
      .flat()
      .filter(({ type }) => type !== 'share')
      .filter(({ group }) => admission.allows(context, 'describe', { kind: 'group', name: group }));
    return { ...groupPage(visible, page), omittedPartitions };
  }

  /** Like `describe`, without the cost of measuring lag. */
  async roster(context: RequestContext, group: string): Promise<GroupRoster> {
    const { groupCoordinators, metadata } = this.#options;
    this.#authorize(context, 'describe', group);
    const coordinator = groupCoordinators.of(group);
    const isVisible = (topic: string) => this.#options.admission.maySeeTopic(context, topic);
    // All the work precedes the wait for the commit, which can end for many groups in one tick.
    const roster = await coordinator.read(
      group,
      (state) =>
        state && restrictRoster(groupRoster(coordinator, state, metadata.image), isVisible),
    );
    if (roster === undefined || roster.type === 'share') throw unknownGroup(group);
    return roster;
  }

  async describe(context: RequestContext, group: string): Promise<GroupDescription> {
    const { groupCoordinators, metadata, partitions, clock } = this.#options;
    this.#authorize(context, 'describe', group);
    const deadline = measurementDeadline(clock, context.deadlineMs - clock.now());
    const describe = async (): Promise<GroupDescription> => {
      await nextTurn(context);
      // The coordinator may have been reloaded while this request was queued.
      const coordinator = groupCoordinators.of(group);
      const snapshot = await coordinator.read(
        group,
        (state) =>
          state && {
            ...groupRoster(coordinator, state, metadata.image),
            positions: snapshotPositions(state, metadata.image),
          },
      );
      if (snapshot === undefined || snapshot.type === 'share') throw unknownGroup(group);
      const { positions, ...description } = snapshot;
      const isVisible = (topic: string): boolean =>
        this.#options.admission.maySeeTopic(context, topic);
      const lags = await measureGroupLag(positions, metadata.image, partitions, deadline);
      return {
        ...restrictRoster(description, isVisible),
        lags: lags.filter(({ topic }) => isVisible(topic)),
      };
    };
    return this.#descriptions.run(groupCoordinators.of(group), describe, context.signal);
  }

  async delete(context: RequestContext, request: GroupChange): Promise<void> {
    const { admission, groupCoordinators } = this.#options;
    const { group } = request;
    this.#authorize(context, 'delete', group);
    await this.#waitForMarkers(context, group);
    if (this.#completed.has(context, request)) return;
    const existed = await admission.audited(context, 'deleteGroup', request, () =>
      groupCoordinators.of(group).delete(group),
    );
    this.#completed.add(context, request);
    if (!existed) throw unknownGroup(group);
  }

  /** Deletes offsets of topics that the group no longer consumes. Resolves to one result per partition. */
  async deleteOffsets(
    context: RequestContext,
    group: string,
    partitions: readonly PartitionRef[],
  ): Promise<(Failure | undefined)[]> {
    const { groupCoordinators, metadata } = this.#options;
    this.#authorize(context, 'delete', group);
    const toFailure = (code: ErrorCode | undefined) => code && createFailure(code);
    const failures = partitions.map(
      (ref) => this.checkTopic(context, 'read', ref) ?? toFailure(lookupError(metadata.image, ref)),
    );
    const accepted = partitions.filter((_, index) => failures[index] === undefined);
    const keys = accepted.map((ref) =>
      partitionKey(resolveTopicId(metadata.image, ref) ?? noTopicId, ref.partition),
    );
    const errors = await this.#options.admission.audited(
      context,
      'deleteOffsets',
      { group, partitions: accepted },
      () => groupCoordinators.of(group).deleteOffsets(group, keys),
    );
    if (errors === undefined) throw unknownGroup(group);
    let next = 0;
    return failures.map((failure) => failure ?? toFailure(errors[next++]));
  }

  /** Returns a failure if the client may not use a topic's offsets, or if the topic is unknown. */
  checkTopic(context: RequestContext, operation: Operation, ref: TopicRef): Failure | undefined {
    const { admission, metadata } = this.#options;
    const topic = metadata.image.topics.get(resolveTopicId(metadata.image, ref) ?? noTopicId);
    return (
      admission.topicDenial(context, operation, ref) ??
      (topic === undefined ? createFailure('UNKNOWN_TOPIC') : undefined)
    );
  }

  /** Gives a stopped application's last transaction time to end: its commit precedes its markers. */
  async #waitForMarkers(context: RequestContext, group: string): Promise<void> {
    const { groupCoordinators, clock } = this.#options;
    await waitUntil(() => !groupCoordinators.of(group).awaitsOnlyMarkers(group), {
      clock,
      deadlineMs: Math.min(clock.now() + markerWaitMs, responseDeadline(context, clock)),
      signal: context.signal,
      pollMs: (elapsedMs) => 5 + elapsedMs / 4,
    });
  }

  #authorize(context: RequestContext, operation: Operation, group: string): void {
    checkGroupName(group);
    this.#options.admission.authorize(context, operation, { kind: 'group', name: group });
  }

  /** Authorizes and validates one offset of a commit. */
  #checkOffset(
    context: RequestContext,
    request: CommitOffsetsRequest,
    sent: GroupOffset,
  ): CheckedOffset {
    const { admission, metadata, clock } = this.#options;
    const { partition, position, negativeOffset } = sent;
    const refuse = (failure: Failure) => ({
      result: { topicId: sent.topicId, partition, failure },
    });
    const denial = admission.topicDenial(context, 'read', sent);
    if (denial !== undefined) return refuse(denial);
    const topicId = resolveTopicId(metadata.image, sent);
    const unknown = lookupError(metadata.image, sent);
    const code = isCheckedByAssignment(request) && topicId !== undefined ? undefined : unknown;
    if (topicId === undefined || code !== undefined || !isValidPosition(position))
      return refuse(code === undefined ? invalidPosition(position) : createFailure(code));
    if (negativeOffset !== undefined && negativeOffset >= 0)
      return refuse(notNegative(negativeOffset));
    const guardLock = metadata.image.topics.get(topicId)?.settings.guardLock;
    const refusal = refuseOtherGuard(request.topicGuard, guardLock);
    if (refusal !== undefined) return refuse(refusal);
    const isFormatKnown = metadata.image.featureLevel >= kafkaCommitsLevel;
    const entry = {
      partition: partitionKey(topicId, partitionNumber(partition)),
      offset: position.offset,
      negativeOffset,
      leaderEpoch: position.leaderEpoch,
      metadata: truncateMetadata(sent.metadata),
      committedAtMs: Math.max(0, clock.wall()),
      retentionMs: isFormatKnown ? request.retentionMs : undefined,
      // Refusing it instead would crash kafkajs, which commits one whenever it is out of range.
      isRemoval: negativeOffset !== undefined && !isFormatKnown,
      lookupError: unknown,
    };
    return { result: { topicId, partition }, entry };
  }

  async #commit(
    context: RequestContext,
    request: CommitOffsetsRequest,
    checked: readonly CheckedOffset[],
  ): Promise<CommitResult[]> {
    const { groupCoordinators, admission } = this.#options;
    const offsets = checked.map(({ entry }) => entry).filter((entry) => entry !== undefined);
    const errors = await groupCoordinators
      .of(request.group)
      .commit(
        request.group,
        { ...request, offsets, isRestore: request.owner !== undefined },
        admission.ownerOf(context, request),
      );
    if (checked.length > itemsPerStep) await context.lane.yield();
    let next = 0;
    return checked.map(({ result, entry }) => {
      const code = entry && errors[next++];
      return code === undefined ? result : { failure: createFailure(code), ...result };
    });
  }
}

/**
 * Remembers completed commits and deletions by request ID. An earlier attempt may still be in the
 * network, and must not be applied after its client has moved on (rule consumer-groups). Deadlines do not
 * help, since they start on arrival. Memory is enough, because that attempt is bound to this
 * process.
 */
class CompletedRequests {
  /** Oldest first. */
  readonly #keys = new Set<string>();

  /** Throws if the request ID is malformed. */
  has(context: RequestContext, request: GroupChange): boolean {
    return this.#keys.has(this.#key(context, request));
  }

  add(context: RequestContext, request: GroupChange): void {
    if (!request.requestId) return;
    this.#keys.add(this.#key(context, request));
    const [oldest = ''] = this.#keys;
    if (this.#keys.size > limits.maxRememberedRequests) this.#keys.delete(oldest);
  }

  #key(context: RequestContext, request: GroupChange): string {
    return scopeRequestId(context, `group ${request.group}`, request).requestId ?? '';
  }
}

/** Returns one page of groups in name order. All groups of a broker may not fit in one message. */
export function groupPage<Summary extends { readonly group: string }>(
  all: readonly Summary[],
  { after, maxGroups }: GroupPageRequest,
): { groups: Summary[]; hasMore: boolean } {
  const groups = all
    .filter(({ group }) => group > after)
    .sort((a, b) => (a.group < b.group ? -1 : 1));
  const hasMore = maxGroups > 0 && groups.length > maxGroups;
  return { groups: hasMore ? groups.slice(0, maxGroups) : groups, hasMore };
}

/**
 * A native member commits the partitions that it holds, even if their topic was just deleted, so the
 * coordinator decides. Kafka's commits, which always state an instance ID (if only an empty one),
 * need a lookup.
 */
function isCheckedByAssignment({ memberId, instanceId }: CommitOffsetsRequest): boolean {
  return memberId !== '' && instanceId === undefined;
}

/** A committed position must also fit in the response to a Kafka client. */
function isValidPosition(position: OffsetAndEpoch | undefined): position is OffsetAndEpoch {
  return position !== undefined && position.leaderEpoch <= limits.maxLeaderEpoch;
}

function invalidPosition(position: OffsetAndEpoch | undefined): Failure {
  const message =
    position === undefined
      ? 'the commit has no position; expected the offset of the next record to process'
      : `the commit has leader epoch ${position.leaderEpoch}; expected at most ${limits.maxLeaderEpoch}`;
  return createFailure('INVALID_REQUEST', { message });
}

function notNegative(negativeOffset: number): Failure {
  const message = `the commit has negative offset ${negativeOffset}; expected -1 or less, or leave it unset`;
  return createFailure('INVALID_REQUEST', { message });
}

function lookupError(image: MetadataImage, ref: PartitionRef): ErrorCode | undefined {
  const topic = image.topics.get(resolveTopicId(image, ref) ?? noTopicId);
  if (topic === undefined) return 'UNKNOWN_TOPIC';
  return topic.partitions.has(ref.partition) ? undefined : 'UNKNOWN_PARTITION';
}

/** Offsets of deleted topics accumulate. They are left out if the response would be too large. */
function committedKeys(image: MetadataImage, state: GroupState): PartitionKey[] {
  const keys = [...state.offsets.keys()];
  if (keys.length <= limits.maxReadPartitions) return keys;
  return keys.filter((key) => image.topics.has(parsePartitionKey(key).topicId));
}

/** Copies through a buffer, because a V8 string slice would retain the whole original. */
function truncateMetadata(metadata: string): string {
  return metadata.length > maxOffsetMetadataLength
    ? Buffer.from(metadata.slice(0, maxOffsetMetadataLength)).toString()
    : metadata;
}

function unknownGroup(group: string): HighwaterError {
  return new HighwaterError('UNKNOWN_GROUP', `group ${JSON.stringify(group)} does not exist`);
}
