/** What the services need of the node: hosted replicas, and names and settings of topics. */
import type { Failure } from '../../proto/generated/highwater/v1/common.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import type { PartitionNumber, TopicId } from '../../proto/model/ids.ts';
import type { Partition } from '../replication/partition.ts';

/** A topic as far as data requests need it. */
export interface HostedTopic {
  readonly topicId: TopicId;
  readonly name: string;
  /** `max.message.bytes`. */
  readonly batchBytesMax: number;
}

/** How a request names a partition: by id, or by name. */
export interface PartitionName {
  readonly topicId: TopicId;
  readonly topic: string;
  readonly partition: PartitionNumber;
}

/** Where a request names the topic by its name alone. */
export const noTopicId = '' as TopicId;

export type HostedPartition =
  | { readonly kind: 'hosted'; readonly topic: HostedTopic; readonly replica: Partition }
  | { readonly kind: 'failed'; readonly failure: Failure };

export interface HostedPartitions {
  /** The replica here, or why there is none: unknown topic, or hosted elsewhere (with the leader). */
  find(name: PartitionName): HostedPartition;
  /** Who leads, for a client that asked the wrong broker. */
  leaderFacts(name: PartitionName): Readonly<Record<string, string>>;
}

/** What was caught; a replica's NOT_LEADER then tells where to go, which the replica does not know. */
export function namingLeader(
  caught: unknown,
  partitions: HostedPartitions,
  name: PartitionName,
): unknown {
  if (!(caught instanceof HighwaterError) || caught.code !== 'NOT_LEADER') return caught;
  return new HighwaterError(caught.code, caught.message, { facts: partitions.leaderFacts(name) });
}
