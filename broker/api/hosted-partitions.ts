/**
 * Resolves the partitions in a request to local replicas, or to errors that redirect the client.
 */

import { type MetadataImage, type TopicImage, topicNamed } from '../../proto/metadata/image.ts';
import { isReservedTopicName } from '../../proto/metadata/topic-name.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import { createFailure, type Failure, failureToError } from '../../proto/model/failure.ts';
import type {
  NodeId,
  PartitionNumber,
  PartitionRef,
  TopicId,
  TopicRef,
} from '../../proto/model/ids.ts';
import { limits } from '../../proto/model/limits/limits.ts';
import type { LeaderEpoch } from '../../proto/model/offset.ts';
import { addressDetails } from '../cluster/broker-addresses.ts';
import type { Partition } from '../replication/partition.ts';
import type { ReplicaManager } from '../replication/replica-manager.ts';

/** The `topicId` of a `TopicRef` that identifies its topic by name. */
export const noTopicId = '' as TopicId;

export type HostedTopic = Pick<TopicImage, 'topicId' | 'name' | 'settings'>;

export interface HostedPartition {
  readonly kind: 'hosted';
  readonly topic: HostedTopic;
  readonly replica: Partition;
}

export interface HostedPartitions {
  /** Returns the local replica, or a failure that explains why there is none. */
  find(ref: PartitionRef): HostedPartition | { readonly kind: 'failed'; readonly failure: Failure };
  /** A cheaper `find`, for callers that need no explanation. */
  replica(topicId: TopicId, partition: PartitionNumber): Partition | undefined;
  /** Error details that point a client to the partition's current leader. */
  leaderHint(ref: PartitionRef): Readonly<Record<string, string>>;
}

/** `replicas` returns undefined until the broker has caught up with the metadata. */
export function hostedPartitions(
  nodeId: NodeId,
  image: () => MetadataImage,
  replicas: () => Pick<ReplicaManager, 'find'> | undefined,
): HostedPartitions {
  return {
    replica: (topicId, partition) => replicas()?.find(topicId, partition),
    leaderHint: (ref) => leaderHint(image(), ref),
    find(ref) {
      const topic = lookUpTopic(image(), ref);
      const replica = topic && replicas()?.find(topic.topicId, ref.partition);
      if (topic === undefined || replica === undefined)
        return {
          kind: 'failed',
          failure: explainMissing(nodeId, image(), ref, replicas() !== undefined),
        };
      return { kind: 'hosted', topic, replica };
    },
  };
}

/** Adds the leader hint to a NOT_LEADER error. A replica does not know the leader's address. */
export function withLeaderHint(
  caught: unknown,
  partitions: HostedPartitions,
  ref: PartitionRef,
): unknown {
  if (!(caught instanceof HighwaterError) || caught.code !== 'NOT_LEADER') return caught;
  return new HighwaterError(caught.code, caught.message, { details: partitions.leaderHint(ref) });
}

/** Fails a request that names a leader epoch other than the replica's. */
export function checkLeaderEpoch(
  partitions: HostedPartitions,
  request: PartitionRef & { readonly leaderEpoch?: LeaderEpoch | undefined },
  { leaderEpoch: current }: Partition,
): Failure | undefined {
  const expected = request.leaderEpoch;
  if (expected === undefined || current === undefined || expected === current) return undefined;
  const details = { ...partitions.leaderHint(request), leaderEpoch: current };
  return createFailure(expected < current ? 'FENCED_LEADER_EPOCH' : 'UNKNOWN_LEADER_EPOCH', {
    details,
  });
}

/**
 * Only brokers may create, write to or trim internal topics, which hold the coordinators' state.
 */
export function checkNotInternal(topic: string): void {
  const failure = internalTopicFailure(topic);
  if (failure !== undefined) throw failureToError(failure);
}

/** Like `checkNotInternal`, but returns the failure. For requests with a result per partition. */
export function internalTopicFailure(topic: string): Failure | undefined {
  if (!isReservedTopicName(topic)) return undefined;
  const message = `topic ${quoteName(topic)} is reserved for internal use`;
  return createFailure('INVALID_TOPIC', { message });
}

/**
 * The retriable error for a request that depends on a new leader's high watermark
 * (rule new-leader-withholds-end).
 */
export function highWatermarkUnknown(): HighwaterError {
  return new HighwaterError(
    'OFFSET_NOT_AVAILABLE',
    'the new leader has not established its high watermark yet',
  );
}

export function lookUpTopic(
  image: MetadataImage,
  { topicId, topic }: TopicRef,
): TopicImage | undefined {
  return topicId === noTopicId ? topicNamed(image, topic) : image.topics.get(topicId);
}

function leaderHint(image: MetadataImage, ref: PartitionRef): Record<string, string> {
  const state = lookUpTopic(image, ref)?.partitions.get(ref.partition);
  const details: Record<string, string> = { revision: String(image.revision) };
  if (state?.successor !== undefined) details['successor'] = String(state.successor);
  if (state?.leader === undefined) return details;
  details['leader'] = String(state.leader);
  details['leaderEpoch'] = String(state.leaderEpoch);
  const broker = image.brokers.get(state.leader);
  if (broker !== undefined) Object.assign(details, addressDetails(broker));
  return details;
}

function explainMissing(
  nodeId: NodeId,
  image: MetadataImage,
  ref: PartitionRef,
  isCaughtUp: boolean,
): Failure {
  const details = leaderHint(image, ref);
  // A broker that is still replaying the metadata cannot know that a topic does not exist.
  if (!isCaughtUp) return createFailure('LEADER_NOT_AVAILABLE', { details });
  const topic = lookUpTopic(image, ref);
  if (topic === undefined) {
    const message = `topic ${quoteName(ref.topic || ref.topicId)} does not exist`;
    return createFailure('UNKNOWN_TOPIC', { message, details });
  }
  const state = topic.partitions.get(ref.partition);
  if (state === undefined) {
    const message = `topic "${topic.name}" has partitions 0 to ${topic.partitions.size - 1}, not ${ref.partition}`;
    return createFailure('UNKNOWN_PARTITION', { message, details });
  }
  return createFailure(state.replicas.includes(nodeId) ? 'LEADER_NOT_AVAILABLE' : 'NOT_LEADER', {
    details,
  });
}

/** Truncates first: a hostile name can fill a whole message, and escaping can grow it sixfold. */
export function quoteName(name: string): string {
  const shown = name.slice(0, limits.maxTopicNameBytes);
  return `${JSON.stringify(shown)}${shown.length < name.length ? '…' : ''}`;
}
