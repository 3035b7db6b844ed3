/** The interface from a replica to tiered storage. `broker/tiering` implements it. */
import type { Offset } from '../../proto/model/offset.ts';
import type { WaitOptions } from '../../proto/runtime/wait-until.ts';
import type { ReadRange } from '../storage/log/log-reader.ts';
import type { CommittedRead } from '../storage/log/log-transactions.ts';
import type { UploadedLog } from './core/uploaded-log.ts';

export interface ReplicaRange extends ReadRange {
  /** If set, the result lists the aborted transactions, and `upTo` must not exceed the LSO. */
  readonly isCommitted?: boolean;
}

/** A batch's first undeleted offset and its largest timestamp. */
export interface TimedBatch {
  readonly offset: Offset;
  readonly timestamp: number;
}

export interface UploadStatus {
  /** Committed records that are not in the bucket, and how long the oldest of them has waited. */
  readonly lagRecords: number;
  readonly lagMs: number;
  /** Why uploads are failing, if they are. */
  readonly problem: string | undefined;
}

/**
 * The records of a partition that are in the bucket. The properties come from the last known
 * manifest, and may be out of date except on the leader.
 */
export interface RemoteTier {
  readonly uploaded: UploadedLog | undefined;
  /** Never above the true start, so that no consumer skips records while the manifest is unknown. */
  readonly startOffset: Offset;
  readonly bytes: number | undefined;
  /** Local retention must stop at this offset. */
  readonly deletableEnd: number;
  /** Defined on the leader. */
  readonly uploadStatus: UploadStatus | undefined;

  /**
   * Returns undefined if the manifest is recent enough to decide a read at this offset. Otherwise
   * returns a promise, which never rejects, after which to call again. Throws if loading has failed.
   */
  prepare(at: number): Promise<void> | undefined;
  /** Resolves once the manifest is recent enough for every offset that is no longer local. */
  refresh(): Promise<void>;
  /** Reads from memory, or starts a download and returns a promise as `prepare` does. */
  tryRead(range: ReplicaRange): CommittedRead | Promise<void>;
  read(range: ReplicaRange): Promise<CommittedRead>;
  /** Finds the first batch, from offset `from` on, that has a record at or after `timestamp`. */
  findTimestamp(timestamp: number, from: number): Promise<TimedBatch | undefined>;
  /** On the leader: removes the records below `before` from the manifest. */
  deleteRecords(before: Offset, wait: WaitOptions): Promise<void>;
  /**
   * On the leader: uploads the records below `end` now, and lets deleted ones below `keepFrom` leave the
   * bucket. Resolves to the first offset that the bucket still has, or to undefined at the deadline.
   */
  upload(end: Offset, keepFrom: Offset, wait: WaitOptions): Promise<Offset | undefined>;
}
