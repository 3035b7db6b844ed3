/**
 * The view of a locally hosted replica that the rest of the broker uses. Request handlers,
 * coordinators and metrics depend on this interface and never on the replication state machine.
 */

import type { Acks } from '../../proto/model/acks.ts';
import type { PartitionNumber, TopicId } from '../../proto/model/ids.ts';
import type { LeaderEpoch, Offset } from '../../proto/model/offset.ts';
import type { BatchHeader } from '../../proto/records/batch-header.ts';
import type { TransactionMarker } from '../../proto/records/control-batch.ts';
import type { SequenceVerdict } from '../storage/core/producer-state.ts';
import type { PartitionLog } from '../storage/log/partition-log.ts';
import type { ProduceResult } from './core/effects.ts';
import type { ReplicaReader } from './replica-reader.ts';
import type { ReplicaStatus } from './replica-status.ts';

export interface Partition {
  readonly topicId: TopicId;
  readonly partition: PartitionNumber;
  /** The local log. Only the replica may change it. */
  readonly log: Omit<
    PartitionLog,
    'append' | 'setHighWatermark' | 'truncation' | 'retention' | 'listener'
  >;
  readonly reader: ReplicaReader;
  readonly status: ReplicaStatus;
  readonly subscribers: { readonly inFlightBytes: number };
  readonly retention: { deleteRecords(to: Offset): Promise<Offset> };

  /** The offset of the next record. Includes appends that have not been written yet. */
  readonly logEndOffset: Offset;
  readonly highWatermark: Offset;
  /** The leader epoch in the last applied metadata, whichever broker leads. */
  readonly leaderEpoch: LeaderEpoch | undefined;
  /** Defined while this replica is the leader; the same object for the whole epoch. */
  readonly leadership: Leadership | undefined;
  readonly isLeader: boolean;
  /** A stopped replica never restarts. A new `Partition` may replace it. */
  readonly isStopped: boolean;
  /** False if another broker may have become the leader without this one knowing (rule broker-leases). */
  hasValidLease(): boolean;

  /**
   * Appends a validated batch unless it is a duplicate, and waits for `write.acks`. Calls `done`
   * exactly once, possibly before returning.
   */
  produce(write: BatchWrite, done: (result: ProduceResult) => void): void;
  /**
   * Synchronously appends a marker, which ends the producer's open transaction if it has one, and
   * resolves once the high watermark has passed it. Works on a full disk. The caller must make sure
   * that the marker is not a late copy from an earlier transaction of the same epoch.
   */
  appendMarker(marker: TransactionMarker, deadlineMs: number): Promise<ProduceResult>;
  /** Waits until the existing records below `endOffset` meet `wait.acks`. Appends nothing. */
  awaitAcks(endOffset: Offset, wait: AckWait, done: (result: ProduceResult) => void): void;
}

export interface Leadership {
  readonly epoch: LeaderEpoch;
  /** The log end offset at the time of the election. */
  readonly epochStart: Offset;
}

export interface AckWait {
  readonly acks: Acks;
  readonly deadlineMs: number;
}

export interface BatchWrite extends AckWait {
  readonly batch: Buffer;
  readonly header: Pick<BatchHeader, 'lastOffsetDelta'>;
  /**
   * The result of the sequence check, which must be more recent than the last append. It is undefined
   * if the producer state was unavailable, and always `fresh` for a batch without a producer ID.
   */
  readonly verdict: SequenceVerdict | undefined;
  /** If set, the batch is appended only at exactly this offset. */
  readonly expectedOffset?: Offset | undefined;
}
