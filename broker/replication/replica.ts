import type { PartitionNumber, TopicId } from '../../proto/model/ids.ts';
import type { LeaderEpoch, Offset } from '../../proto/model/offset.ts';
import type { PartitionLog } from '../storage/log/partition-log.ts';
import type { Input } from './core/inputs.ts';
import type { ReplicaState } from './core/state.ts';
import type { LogSubscribers } from './leader/log-subscribers.ts';
import type { Partition } from './partition.ts';

type Shared = 'topicId' | 'partition' | 'highWatermark' | 'reader' | 'status' | 'retention';

/**
 * A local replica as the replication streams and the controller channel see it. `PartitionDriver`
 * implements it. Code outside this folder uses `Partition` instead.
 */
export interface Replica extends Pick<Partition, Shared> {
  readonly log: PartitionLog;
  readonly state: Readonly<ReplicaState>;
  readonly subscribers: LogSubscribers;
  /** The offset of the first corruption known when the replica was opened; otherwise Infinity. */
  readonly intactEnd: number;
  /** Applies one input and runs its effects. A call from within an effect is queued. */
  step(input: Input): void;
  /** Validates and appends batches from the leader. Returns false if they are invalid. */
  appendReplicated(batches: ReplicatedBatches): boolean;
}

/** Consecutive batches received from the leader. */
export interface ReplicatedBatches {
  readonly stream: number;
  readonly leaderEpoch: LeaderEpoch;
  readonly baseOffset: Offset;
  /** Empty if the message carries only a high watermark. */
  readonly bytes: Buffer;
  readonly highWatermark: Offset;
}

/** Finds the local replica of a partition. */
export type ReplicaLookup = (topicId: TopicId, partition: PartitionNumber) => Replica | undefined;
