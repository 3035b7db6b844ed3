import type { Acks } from '../../../proto/model/acks.ts';
import type { LockGuard } from '../../../proto/model/coordination/locks.ts';
import type { Failure } from '../../../proto/model/failure.ts';
import type { PartitionRef, TopicIdPartition } from '../../../proto/model/ids.ts';
import type { LeaderEpoch, Offset } from '../../../proto/model/offset.ts';
import type { PlainRecord } from '../../../proto/records/record-writer.ts';
import type { Receipt } from '../../replication/core/effects.ts';
import type { ProducePolicy } from './produce-policy.ts';

export interface ProduceRequest {
  /** A correlation ID for a stream of requests, echoed in the response. Defaults to 0. */
  readonly requestId?: number;
  readonly acks: Acks;
  /** Defaults to `highwaterPolicy`. */
  readonly policy?: ProducePolicy;
  /** Set by a listener that waits for the quota with a `Throttle`, to keep its requests in order. */
  readonly hasPassedThrottle?: boolean;
  readonly timeoutMs: number;
  readonly partitions: readonly PartitionWrite[];
  /** The buffer that all encoded batches are views of, for memory accounting. Plain records need none. */
  readonly payload?: Buffer;
}

export interface PartitionWrite extends PartitionRef {
  /**
   * One encoded record batch, or records for the broker to encode. A listener that could not decode
   * this partition's data passes the reason instead, which fails this partition only.
   */
  readonly data:
    | Buffer
    | { readonly records: readonly PlainRecord[] }
    | { readonly invalid: string };
  /** If set, the write fails unless the partition is in this leader epoch. */
  readonly leaderEpoch?: LeaderEpoch | undefined;
  /** If set, the write fails unless the log ends at exactly this offset. */
  readonly expectedOffset?: Offset | undefined;
  /** Required for a transactional batch. */
  readonly transactionalId?: string | undefined;
  /** True if the client must have added the partition to its transaction itself (TV1). */
  readonly verifyOnly?: boolean | undefined;
  /** If set, the write fails once a later holder of the lock has reached the partition. */
  readonly guard?: LockGuard | undefined;
}

export interface ProduceResponse {
  readonly requestId: number;
  /** In request order. */
  readonly partitions: readonly WriteResult[];
}

export type WriteResult = TopicIdPartition &
  (
    | {
        readonly receipt: Receipt;
        readonly logStartOffset?: Offset;
        /** The timestamp that the broker gave the records, if any. Unknown for a duplicate. */
        readonly logAppendTime?: number | undefined;
        readonly failure?: undefined;
      }
    | { readonly failure: Failure }
  );
