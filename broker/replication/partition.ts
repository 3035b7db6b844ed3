/**
 * The view of a locally hosted replica that the rest of the broker uses. Request handlers,
 * coordinators and metrics depend on this interface and never on the replication state machine.
 */

import type { Acks } from '../../proto/model/acks.ts';
import type { NodeId, PartitionNumber, TopicId } from '../../proto/model/ids.ts';
import type { LeaderEpoch, Offset } from '../../proto/model/offset.ts';
import type { BatchHeader } from '../../proto/records/batch-header.ts';
import type { TransactionMarker } from '../../proto/records/control-batch.ts';
import type { ProduceResult } from './core/effects.ts';
import type { Position, ReadRequest, ReadVerdict } from './core/reading.ts';
import type { FollowerLag, ReplicaProgress } from './lag-measurement.ts';
import type { ReplicaLog } from './replica-log.ts';

export interface Partition {
  readonly topicId: TopicId;
  readonly partition: PartitionNumber;
  /** The broker that hosts this replica. */
  readonly nodeId: NodeId;
  readonly log: ReadOnlyLog;

  /** The earliest offset, including remote storage. It may be too low until `log.remote` is refreshed. */
  readonly logStartOffset: Offset;
  /** The earliest offset on this broker's disk. */
  readonly localStartOffset: Offset;
  /** The offset of the next record. Includes appends that have not been written yet. */
  readonly logEndOffset: Offset;
  /** Records below this offset are durable under the topic's flush policy. */
  readonly storedEnd: Offset;
  readonly highWatermark: Offset;
  /**
   * Every transaction that starts below this offset has its marker below the high watermark. Equals
   * the log start offset while the replica is rebuilding the state of its transactions.
   */
  readonly lastStableOffset: Offset;
  /**
   * True once the high watermark has reached the start of the current leader epoch. Until then, an
   * earlier leader may have acknowledged records above it.
   */
  readonly isHighWatermarkCurrent: boolean;
  /** The high watermark, or undefined on a new leader until it is current (rule new-leader-withholds-end). */
  readonly latestOffset: Offset | undefined;
  /** Increases with every truncation, so that readers can discard what they read ahead. */
  readonly truncations: number;

  /** The leader epoch in the last applied metadata, whichever broker leads. */
  readonly leaderEpoch: LeaderEpoch | undefined;
  /** Defined while this replica is the leader; the same object for the whole epoch. */
  readonly leadership: Leadership | undefined;
  readonly isLeader: boolean;
  /** When this replica last changed its role, on the scale of `clock.now()`. */
  readonly roleSinceMs: number;
  readonly isInIsr: boolean;
  /** A stopped replica never restarts. A new `Partition` may replace it. */
  readonly isStopped: boolean;

  /** The size of the committed ISR, or 0 if this replica is not the leader. */
  readonly isrSize: number;
  /** True on a leader whose committed ISR is smaller than `min.insync.replicas`. */
  readonly isUnderMinIsr: boolean;
  /** True on a leader that currently acknowledges `semi-sync` writes without its followers. */
  readonly isFallingBack: boolean;
  /** Bytes sent to followers that they have not yet reported as received. */
  readonly inFlightBytes: number;

  /**
   * Appends a validated batch unless it is a duplicate, and waits for `options.acks`. Calls `done`
   * exactly once, possibly before returning.
   */
  produce(
    batch: Buffer,
    header: BatchHeader,
    options: ProduceOptions,
    done: (result: ProduceResult) => void,
  ): void;
  /**
   * Synchronously appends a marker, which ends the producer's open transaction if it has one, and
   * resolves once the high watermark has passed it. Works on a full disk. The caller must make sure
   * that the marker is not a late copy from an earlier transaction of the same epoch.
   */
  appendMarker(marker: TransactionMarker, deadlineMs: number): Promise<ProduceResult>;
  /** Waits until the existing records below `endOffset` meet `options.acks`. Appends nothing. */
  awaitAcks(
    endOffset: Offset,
    options: Pick<ProduceOptions, 'acks' | 'deadlineMs'>,
    done: (result: ProduceResult) => void,
  ): void;
  /** Permanently deletes the records below `before`. Resolves to the new log start offset. */
  deleteRecords(before: Offset): Promise<Offset>;

  /** Decides whether a read is served, waits or fails. */
  decideRead(request: ReadRequest): ReadVerdict;
  /** The leader epoch in which the record at `offset` was written. */
  epochAt(offset: Offset): LeaderEpoch | undefined;
  /** On a leader: the largest epoch up to `epoch` and its end offset. Undefined for a future epoch. */
  endOfEpoch(epoch: LeaderEpoch): Position | undefined;
  /** False if another broker may have become the leader without this one knowing (rule broker-leases). */
  hasValidLease(): boolean;
  /**
   * Calls `listener` once, at the next change of the high watermark, the last stable offset, the log
   * start offset, the role or the lease, or when a follower learns where the leader's epoch starts.
   * Returns a function that unsubscribes.
   */
  onceChanged(listener: () => void): () => void;

  /** The replicas known to have stored everything below `endOffset`, this one first. */
  storedBy(endOffset: Offset): NodeId[];
  /**
   * On a leader: the reported log start offset of each other replica that could be elected next.
   */
  electableLogStarts(): Map<NodeId, number>;
  /** This replica's offsets and, on a leader, those of each follower that has opened a stream. */
  progress(): ReplicaProgress[];
  /** On a leader: the lag of every assigned follower. */
  followerLags(): FollowerLag[];
}

export interface Leadership {
  readonly epoch: LeaderEpoch;
  /** The log end offset at the time of the election. */
  readonly epochStart: Offset;
}

export interface ProduceOptions {
  readonly acks: Acks;
  readonly deadlineMs: number;
  /** If set, the batch is appended only at exactly this offset. */
  readonly expectedOffset: Offset | undefined;
}

type ReadOnlyLog = Pick<
  ReplicaLog,
  | 'logStartOffset'
  | 'logEndOffset'
  | 'bytes'
  | 'epochs'
  | 'cleanedTo'
  | 'unstoredBytes'
  | 'read'
  | 'borrow'
  | 'borrowLocal'
  | 'remote'
  | 'isInMemory'
  | 'findTimestamp'
  | 'bytesBetween'
  | 'checkSequence'
  | 'checkAppend'
  | 'hasCapacityFor'
  | 'hasSpaceFor'
  | 'lastStableOffset'
  | 'hasTransactions'
  | 'openTransactions'
  | 'openTransaction'
  | 'describeProducers'
  | 'abortedBetween'
>;
