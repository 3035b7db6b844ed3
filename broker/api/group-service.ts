/**
 * Consumer groups on the wire. A member's stream is its life; everything else is one question and one
 * answer, given by the broker that coordinates the group.
 */
import {
  type CommitOffsetsRequest,
  type CommitOffsetsResponse,
  type DescribeGroupResponse,
  type FetchOffsetsRequest,
  type FetchOffsetsResponse,
  groupService,
  type OffsetCommit,
  type OffsetCommitResult,
} from '../../proto/generated/highwater/v1/group.ts';
import type { MetadataImage } from '../../proto/metadata/image.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import type { TopicId } from '../../proto/model/ids.ts';
import { limits } from '../../proto/model/limits.ts';
import type { Clock } from '../../proto/runtime/clock.ts';
import { FairQueue } from '../../proto/runtime/concurrency.ts';
import type { RpcCallContext, RpcRegistry } from '../../proto/runtime/rpc.ts';
import {
  type GroupState,
  groupPhase,
  type PartitionKey,
  parsePartitionKey,
} from '../coordinator/group/core/group-state.ts';
import type { GroupCoordinator } from '../coordinator/group/group-coordinator.ts';
import { keyNamed, keysNamed, lagFacts, lagsOf } from '../coordinator/group/group-lag.ts';
import type { GroupShard } from '../coordinator/group/group-shard.ts';
import { type MeasurementDeadline, measurementDeadline } from '../replication/lag-measurement.ts';
import type { Partition } from '../replication/partition.ts';
import type { Authorizer, Operation } from '../security/authorizer.ts';
import { checkClientName } from './client-name.ts';
import { DoneRequests } from './done-requests.ts';
import { failureOf } from './failure.ts';
import { groupPage } from './group-page.ts';
import { MemberStream, topicPartitionsOf } from './member-stream.ts';

export interface GroupServiceOptions {
  readonly coordinator: GroupCoordinator;
  readonly authorizer: Authorizer;
  readonly clock: Clock;
  readonly image: () => MetadataImage;
  /** True while this broker is without its lease. */
  readonly isStale: () => boolean;
  /** Resolves once the image has everything that was committed before the call. */
  readonly caughtUp: (deadlineMs: number, signal: AbortSignal) => Promise<void>;
  /** The replica of a partition, if it is here: lags are measured on it. */
  readonly find: (topicId: TopicId, partition: number) => Partition | undefined;
}

/** Registers every method of the group service. */
export function registerGroups(registry: RpcRegistry, options: GroupServiceOptions): void {
  const { coordinator, authorizer } = options;
  const done = new DoneRequests();
  // One that measures lag holds a row for each partition while it waits for the disk (row F29).
  const descriptions = new FairQueue<GroupShard>();
  const allowed = (context: RpcCallContext, operation: Operation, group: string): void => {
    const principal = authorizer.authenticate(context);
    checkClientName('group name', group, 1);
    authorizer.authorize(principal, operation, { kind: 'group', name: group });
  };
  registry.unary(groupService.findCoordinator, async ({ group }, context) => {
    allowed(context, 'read', group);
    return coordinator.find(group);
  });
  registry.stream(groupService.join, (stream, context) => {
    authorizer.authenticate(context); // A stranger keeps no stream by not naming a group.
    const allow = (group: string): void => allowed(context, 'consume', group);
    return new MemberStream(stream, { ...options, allow }).handlers;
  });
  registry.unary(groupService.commitOffsets, async (request, context) => {
    allowed(context, 'consume', request.group);
    await knowsPlaces(options, request, context);
    if (done.has(request))
      return { results: request.offsets.map(({ topicId, partition }) => ({ topicId, partition })) };
    const response = await commitOffsets(options, request);
    if (response.results.every(({ failure }) => failure === undefined)) done.add(request);
    return response;
  });
  registry.unary(groupService.fetchOffsets, async (request, context) => {
    allowed(context, 'read', request.group);
    return fetchOffsets(options, request);
  });
  registry.unary(groupService.listGroups, async (request, context) => {
    authorizer.authorize(authorizer.authenticate(context), 'read', { kind: 'cluster' });
    const leftOut = coordinator.ledElsewhere();
    const lists = await Promise.all(
      coordinator.shards().map((shard) =>
        shard.readAll((state) => ({
          group: state.group,
          state: groupPhase(state),
          members: state.members.size,
        })),
      ),
    );
    return { ...groupPage(lists.flat(), request), leftOut };
  });
  registry.unary(groupService.describeGroup, async ({ group }, context) => {
    allowed(context, 'read', group);
    const shard = coordinator.shardFor(group);
    const time = measurementDeadline(options.clock, context.deadlineMs);
    return descriptions.run(shard, context, () => describeGroup(options, group, time));
  });
  registry.unary(groupService.deleteGroup, async (request, context) => {
    const { group } = request;
    allowed(context, 'consume', group);
    if (done.has(request)) return {};
    const wasThere = await coordinator.shardFor(group).delete(group);
    done.add(request);
    if (!wasThere) throw unknownGroup(group);
    return {};
  });
}

/** What is not known here may have been made a moment ago; of a member the group itself knows what it holds. */
async function knowsPlaces(
  { image, caughtUp }: GroupServiceOptions,
  { member, offsets }: CommitOffsetsRequest,
  { deadlineMs, signal }: RpcCallContext,
): Promise<void> {
  const isKnown = (one: OffsetCommit): boolean =>
    absenceOf(image(), keyNamed(image(), one)) === undefined;
  if (member !== '' || offsets.every(isKnown)) return;
  await caughtUp(deadlineMs, signal);
  // Who has given up meanwhile may have committed something else since.
  signal.throwIfAborted();
}

/** Why there is no such partition; undefined: there is. */
function absenceOf(
  image: MetadataImage,
  key: PartitionKey | undefined,
): 'UNKNOWN_TOPIC' | 'UNKNOWN_PARTITION' | undefined {
  if (key === undefined) return 'UNKNOWN_TOPIC';
  const { topicId, partition } = parsePartitionKey(key);
  const topic = image.topics.get(topicId);
  if (topic === undefined) return 'UNKNOWN_TOPIC';
  return topic.partitions.has(partition) ? undefined : 'UNKNOWN_PARTITION';
}

async function commitOffsets(
  { coordinator, clock, image }: GroupServiceOptions,
  request: CommitOffsetsRequest,
): Promise<CommitOffsetsResponse> {
  const { group, member, generation, sequence } = request;
  const results: OffsetCommitResult[] = [];
  const offsets = request.offsets.flatMap((one, index) => {
    const { topicId, partition } = one;
    const key = keyNamed(image(), one);
    const absence = member === '' || key === undefined ? absenceOf(image(), key) : undefined;
    if (key === undefined || absence !== undefined || one.position === undefined) {
      const message = 'no position: expected that of the next record to handle';
      const failure =
        absence === undefined ? failureOf('INVALID_REQUEST', { message }) : failureOf(absence);
      results[index] = { topicId, partition, failure };
      return [];
    }
    const note = shortened(one.note);
    return [
      { index, partition: key, ...one.position, note, committedAtMs: Math.max(0, clock.wall()) },
    ];
  });
  const commit = { member, generation, sequence, offsets };
  const refusals = await coordinator.shardFor(group).commit(group, commit);
  offsets.forEach(({ index, partition: key }, at) => {
    const code = refusals[at];
    results[index] = {
      ...parsePartitionKey(key),
      ...(code === undefined ? {} : { failure: failureOf(code) }),
    };
  });
  return { results };
}

/** Longer notes are cut: they are for people. */
const noteLengthMax = 4_096;

/** Made anew: a slice of a string keeps all of it, for as long as the group keeps the commit. */
function shortened(note: string): string {
  return note.length > noteLengthMax ? Buffer.from(note.slice(0, noteLengthMax)).toString() : note;
}

async function fetchOffsets(
  { coordinator, image }: GroupServiceOptions,
  request: FetchOffsetsRequest,
): Promise<FetchOffsetsResponse> {
  const { group, generation } = request;
  const wanted = keysNamed(image(), request.partitions);
  const offsets = await coordinator.shardFor(group).read(group, (state) => {
    if (generation > (state?.generation ?? 0)) {
      throw new HighwaterError('NOT_COORDINATOR', 'a later coordinator has taken over this group', {
        facts: { generation: state?.generation ?? 0 },
      });
    }
    const keys = request.partitions.length === 0 ? committedKeys(image(), state) : wanted;
    return [...keys].flatMap((key) => offsetOf(image(), state, key));
  });
  return { offsets };
}

/** Commits outlive their topic, and add up where topics come and go: they give way where not all fit an answer. */
function committedKeys(image: MetadataImage, state: GroupState | undefined): PartitionKey[] {
  const keys = [...(state?.offsets.keys() ?? [])];
  if (keys.length <= limits.maxReadPartitions) return keys;
  return keys.filter((key) => image.topics.has(parsePartitionKey(key).topicId));
}

function offsetOf(image: MetadataImage, state: GroupState | undefined, key: PartitionKey) {
  const found = state?.offsets.get(key);
  if (found === undefined) return [];
  const { offset, leaderEpoch, note } = found;
  const { topicId, partition } = parsePartitionKey(key);
  const topic = image.topics.get(topicId)?.name ?? '';
  return [{ topicId, topic, partition, position: { offset, leaderEpoch }, note }];
}

async function describeGroup(
  { coordinator, image, find }: GroupServiceOptions,
  group: string,
  time: MeasurementDeadline,
): Promise<DescribeGroupResponse> {
  const described = await coordinator.shardFor(group).read(group, (state) => {
    if (state === undefined) return undefined;
    const { generation, assignor } = state;
    const members = Array.from(state.members.values(), (member) => ({
      member: member.member,
      instance: member.instance,
      clientHost: member.clientHost,
      assigned: topicPartitionsOf(image(), member.target),
      owned: topicPartitionsOf(image(), member.held.keys()),
    }));
    const facts = lagFacts(state, image());
    return { state: groupPhase(state), generation, assignor, members, facts };
  });
  if (described === undefined) throw unknownGroup(group);
  const { facts, ...rest } = described;
  const lags = await lagsOf(facts, image(), find, time);
  return { group, ...rest, lags };
}

function unknownGroup(group: string): HighwaterError {
  return new HighwaterError('UNKNOWN_GROUP', `no group ${JSON.stringify(group)}`);
}
