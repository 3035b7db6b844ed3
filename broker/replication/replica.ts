/** One hosted replica as the streams between nodes see it; the partition driver is its implementation. */
import type { PartitionNumber, TopicId } from '../../proto/model/ids.ts';
import type { LeaderEpoch, Offset } from '../../proto/model/offset.ts';
import type { Additions } from './added-replicas.ts';
import type { Input } from './core/inputs.ts';
import type { PartitionState } from './core/state.ts';
import type { ReplicaLog } from './replica-log.ts';

export interface Replica {
  readonly topicId: TopicId;
  readonly partition: PartitionNumber;
  readonly log: ReplicaLog;
  readonly state: Pick<PartitionState, 'log' | 'role' | 'self'>;
  readonly highWatermark: Offset;
  /** By the clock of its node. */
  readonly nowMs: number;
  /** Of the move that is under way. */
  readonly additions: Additions | undefined;
  /** Its places on the streams of followers, kept by those: each is told when log or watermark move. */
  feedSlots: readonly { readonly bytesUnderWay: number; touched(): void }[];
  /** Takes one input; effects run before it returns, unless it is called from one. */
  step(input: Input): void;
  /** Calls back once, when the watermark has moved, or the role or the lease has changed. */
  onceChanged(callback: () => void): void;
  /** Deletes records below an offset, for good. */
  deleteRecords(to: Offset): Promise<Offset>;
  /** Checks batches from the leader and takes them; false: they are damaged or do not fit. */
  takeReplicated(batches: ReplicatedBatches): boolean;
}

/** A run of batches as it came from a leader. */
export interface ReplicatedBatches {
  readonly stream: number;
  readonly leaderEpoch: LeaderEpoch;
  readonly baseOffset: Offset;
  /** Empty: the watermark alone. */
  readonly bytes: Buffer;
  readonly watermark: Offset;
}

/** The replica of a partition if this node hosts it. */
export type ReplicaLookup = (topicId: TopicId, partition: PartitionNumber) => Replica | undefined;
