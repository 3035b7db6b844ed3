import type { NodeId, PartitionNumber, TopicId } from '../../proto/model/ids.ts';
import type { LeaderEpoch, Offset } from '../../proto/model/offset.ts';
import type { Input } from './core/inputs.ts';
import type { PartitionState } from './core/state.ts';
import type { ReplicaLog } from './replica-log.ts';

/**
 * A local replica as the replication streams and the controller channel see it. `PartitionDriver`
 * implements it. Code outside this folder uses `Partition` instead.
 */
export interface Replica {
  readonly topicId: TopicId;
  readonly partition: PartitionNumber;
  readonly log: ReplicaLog;
  readonly state: Readonly<PartitionState>;
  readonly highWatermark: Offset;
  /** The node's monotonic time. */
  readonly nowMs: number;
  /** The replicas that the current reassignment has added, if there is one. */
  readonly additions: Additions | undefined;
  /** Applies one input and runs its effects. A call from within an effect is queued. */
  step(input: Input): void;
  /** See `Partition.onceChanged`. */
  onceChanged(listener: () => void): () => void;
  /** Whether something waits for the high watermark, or has recently read up to it. */
  readonly hasReaders: boolean;
  /** Permanently deletes the records below `before`. Resolves to the new log start offset. */
  deleteRecords(before: Offset): Promise<Offset>;
  /** Validates and appends batches from the leader. Returns false if they are invalid. */
  appendReplicated(batches: ReplicatedBatches): boolean;
  addSubscriber(subscriber: LogSubscriber): void;
  removeSubscriber(subscriber: LogSubscriber): void;
}

/** A follower's stream of one partition, as the leader replica sees it. */
export interface LogSubscriber {
  readonly inFlightBytes: number;
  /** Called after an append, and when the high watermark or the log start offset advances. */
  notify(): void;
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

export type Additions = ReadonlyMap<NodeId, Addition>;

/** The state of the partition when a reassignment added a replica. */
interface Addition {
  /** Until the new replica connects, its lag counts from this time. */
  readonly atMs: number;
  /**
   * Only records below this offset are throttled. If it were sampled again for each stream, a
   * reassignment slower than the producers would fall further behind with every reconnect.
   */
  readonly logEndOffset: Offset;
}

/** Finds the local replica of a partition. */
export type ReplicaLookup = (topicId: TopicId, partition: PartitionNumber) => Replica | undefined;
