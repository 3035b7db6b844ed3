/** One consumer's cursor in one partition. It never blocks: `step` says what to wait for. */

import type { ErrorCode, ErrorDetails } from '../../../proto/model/errors.ts';
import { createFailure, errorToFailure, type Failure } from '../../../proto/model/failure.ts';
import type { PartitionNumber, PartitionRef, TopicId } from '../../../proto/model/ids.ts';
import type { LeaderEpoch, Offset } from '../../../proto/model/offset.ts';
import { retainedBytes } from '../../../proto/model/primitives/buffer-retention.ts';
import type { Position } from '../../replication/core/reading.ts';
import type { Partition } from '../../replication/partition.ts';
import type { RemoteTier } from '../../replication/remote-tier.ts';
import type { AbortedTransaction } from '../../storage/core/transaction-index.ts';
import type { LogRead } from '../../storage/log/log-reader.ts';
import type { CommittedRead } from '../../storage/log/log-transactions.ts';
import {
  type HostedPartition,
  type HostedPartitions,
  type HostedTopic,
  withLeaderHint,
} from '../hosted-partitions.ts';
import type { LeadershipProver, PendingProof } from './leadership-prover.ts';
import { hideAborted, hideTransactions, listAborts } from './transaction-filter.ts';

/**
 * - `any`: whatever this replica has below its high watermark.
 * - `session`: nothing older than the request's `token`.
 * - `leader`: also requires this replica to be the leader.
 * - `linearizable`: also confirms the leadership with the controllers.
 */
export type ReadLevel = 'any' | 'session' | 'leader' | 'linearizable';

export function requiresLeader(level: ReadLevel): boolean {
  return level === 'leader' || level === 'linearizable';
}

/** An offset and the leader epoch of the record before it. Epoch 0 means unknown. */
export interface OffsetAndEpoch {
  readonly offset: Offset;
  readonly leaderEpoch: LeaderEpoch;
}

export interface PartitionRead extends PartitionRef {
  readonly offset: Offset;
  /** The leader epoch of the record before `offset`, to detect truncation. 0 means unknown. */
  readonly offsetEpoch?: LeaderEpoch | undefined;
  /** If set, the read fails unless the partition is in this leader epoch when the fetch starts. */
  readonly leaderEpoch?: LeaderEpoch | undefined;
  /** The newest position that the client's session has seen. */
  readonly token?: OffsetAndEpoch | undefined;
  /** The exclusive end of a bounded read, and the leader epoch of the record before it. */
  readonly endOffset?: Offset | undefined;
  readonly endEpoch?: LeaderEpoch | undefined;
  /** A soft limit for this partition. 0 means none. */
  readonly maxBytes: number;
  /** Echoed in every result, so that a client can discard results from before a seek. */
  readonly tag?: number | undefined;
  /** Reads up to the high watermark, including the records of open and aborted transactions. */
  readonly readUncommitted?: boolean | undefined;
  /** Returns markers and aborted batches as stored, for a client that filters by `aborted`. */
  readonly listsAborts?: boolean;
}

export interface PartitionData {
  readonly topicId: TopicId;
  readonly partition: PartitionNumber;
  /** Whole record batches as stored. They must not be modified. */
  readonly batches: readonly Buffer[];
  readonly batchBytes: number;
  readonly highWatermark: Offset;
  readonly lastStableOffset: Offset;
  /** With `listsAborts`: the aborted transactions among the batches, if there are any. */
  readonly aborted?: readonly AbortedTransaction[] | undefined;
  readonly logStartOffset: Offset;
  /** The `offset` and `offsetEpoch` for the next read. */
  readonly nextOffset: Offset;
  readonly nextEpoch: LeaderEpoch | undefined;
  /** Whether the read has reached its `endOffset`, or everything that it may see for now. */
  readonly caughtUp: boolean;
  readonly failure?: Failure;
  readonly tag: number | undefined;
}

/** The response space reserved per partition besides its batches. It also covers most failures. */
export const partitionOverheadBytes = 256;

export type ReadStep =
  /** At least one batch. Release `read` once its buffers are known to be unreferenced. */
  | {
      readonly kind: 'batches';
      readonly data: PartitionData;
      readonly read: LogRead;
      /** The number of offsets read, including any that compaction has removed. */
      readonly records: number;
      readonly isFromDisk: boolean;
    }
  /**
   * Nothing to read yet. `isBehind` means that the replica lags behind what the client has seen.
   */
  | { readonly kind: 'wait'; readonly isBehind: boolean }
  /** A leadership proof is in flight. Step again after `done`. */
  | ({ readonly kind: 'proving' } & PendingProof)
  /** A disk read is in flight. Step again after `done`, which resolves to the memory it holds. */
  | { readonly kind: 'reading'; readonly done: Promise<number>; readonly requestedBytes: number }
  /** Remote storage is being read. Step again after `done`. The reader holds no memory meanwhile. */
  | { readonly kind: 'downloading'; readonly done: Promise<void> }
  /** The next batch exceeds the hard limit. The reader keeps it for the next step. */
  | { readonly kind: 'too-large'; readonly bytes: number }
  | { readonly kind: 'failed'; readonly data: PartitionData };

export interface StepLimits {
  /** Exceeded only by a single larger batch. */
  readonly softBytes: number;
  /** Never exceeded. A log may hold batches larger than the topic's current limit. */
  readonly hardBytes: number;
}

export interface ReaderDependencies {
  readonly partitions: HostedPartitions;
  readonly prover: LeadershipProver;
}

export class PartitionReader {
  readonly topic: HostedTopic;
  readonly replica: Partition;
  readonly maxBytes: number;
  readonly #request: PartitionRead;
  readonly #level: ReadLevel;
  readonly #dependencies: ReaderDependencies;
  #nextOffset: Offset;
  /** The leader epoch of the record before `#nextOffset`, if known. */
  #epoch: LeaderEpoch | undefined;
  /** Set when the requested end offset lies inside the next batch. */
  #isOnLastBatch = false;
  /** The outcome of the last asynchronous step, for the next step to return. */
  #prefetched: CommittedRead | undefined;
  #failure: Failure | undefined;
  #truncationCount = 0;
  /** A linearizable read proves leadership once, before its first batch. */
  #isProved = false;
  /**
   * The offset that the session or the leadership proof requires. Stable records are served while an
   * open transaction holds the LSO below it, but the reader does not count as caught up.
   */
  #requiredEnd: number;

  constructor(
    { topic, replica }: HostedPartition,
    request: PartitionRead,
    level: ReadLevel,
    dependencies: ReaderDependencies,
  ) {
    this.topic = topic;
    this.replica = replica;
    this.maxBytes = request.maxBytes === 0 ? Number.POSITIVE_INFINITY : request.maxBytes;
    this.#request = request;
    this.#level = level;
    this.#dependencies = dependencies;
    this.#nextOffset = request.offset;
    this.#epoch = request.offsetEpoch === 0 ? undefined : request.offsetEpoch;
    this.#requiredEnd = this.#token()?.offset ?? 0;
  }

  /** The offset below which this reader may currently read. */
  get visibleEnd(): Offset {
    return this.#isCommitted ? this.replica.reader.lastStableOffset : this.replica.highWatermark;
  }

  get #isCommitted(): boolean {
    return this.#request.readUncommitted !== true;
  }

  get #awaitsTransactions(): boolean {
    const { log } = this.replica;
    return (
      this.#isCommitted &&
      log.metadata.hasTransactions &&
      (log.transactions.lastStableOffset ?? -1) < this.#requiredEnd
    );
  }

  /** Defined if the next record is no longer on the local disk of a tiered topic. */
  get #remote(): RemoteTier | undefined {
    const { reader } = this.replica;
    return reader.remote && this.#nextOffset < reader.localStartOffset ? reader.remote : undefined;
  }

  /** True once a bounded read has reached its end offset. */
  get isDone(): boolean {
    return this.#request.endOffset !== undefined && this.#nextOffset >= this.#request.endOffset;
  }

  /** Tries to read at least one batch. */
  step(limits: StepLimits): ReadStep {
    if (this.#truncationCount !== this.replica.reader.truncations) this.#discardPrefetched();
    if (requiresLeader(this.#level) && !this.replica.isLeader)
      return this.#fail(
        this.#createFailure('NOT_LEADER', this.#dependencies.partitions.leaderHint(this.#request)),
      );
    if (this.#failure !== undefined) return this.#fail(this.#failure);
    if (this.#level === 'linearizable' && !this.#isProved) return this.#prove();
    const remote = this.#remote;
    if (remote === undefined) return this.#decide(limits);
    try {
      const done = remote.prepare(this.#nextOffset);
      return done === undefined ? this.#decide(limits) : { kind: 'downloading', done };
    } catch (error) {
      return this.#fail(errorToFailure(error));
    }
  }

  #decide(limits: StepLimits): ReadStep {
    const verdict = this.replica.reader.decideRead({
      offset: this.#nextOffset,
      position: toPosition(this.#nextOffset, this.#epoch),
      token: this.#token(),
      end: toPosition(this.#request.endOffset, this.#request.endEpoch),
      lastStableOffset: this.visibleEnd,
    });
    switch (verdict.kind) {
      case 'serve':
        return this.#read(verdict, limits);
      case 'wait':
        return this.#awaitsTransactions ? { kind: 'wait', isBehind: true } : verdict;
      case 'rejected':
        return this.#fail(this.#explainRejection(verdict.code));
      case 'position-lost': {
        const divergedAt = this.#earliestDivergence(verdict.divergedAt);
        return this.#fail(this.#createFailure('POSITION_LOST', { divergedAt }));
      }
    }
  }

  /** A result without batches that reports the reader's position. */
  emptyResult(isCaughtUp: boolean): PartitionData {
    return this.#result([], 0, isCaughtUp);
  }

  failedResult(code: ErrorCode): PartitionData {
    return { ...this.emptyResult(false), failure: this.#createFailure(code) };
  }

  #read(
    range: { readonly from: Offset; readonly upTo: Offset },
    { softBytes, hardBytes }: StepLimits,
  ): ReadStep {
    const prefetched = this.#prefetched;
    this.#prefetched = undefined;
    const { endOffset = range.upTo } = this.#request;
    const upTo = this.#isOnLastBatch || endOffset > range.upTo ? range.upTo : endOffset;
    const maxBytes = Math.min(softBytes, this.maxBytes);
    const remote = this.#remote;
    const { from } = range;
    const wanted = { from, maxBytes, upTo, isCommitted: this.#isCommitted, mayReadInline: true };
    const known = prefetched ?? remote?.tryRead(wanted);
    if (known instanceof Promise) return { kind: 'downloading', done: known };
    const stored = known ?? this.replica.reader.readLocal(wanted);
    if (stored instanceof Promise)
      return { kind: 'reading', done: this.#awaitDisk(stored), requestedBytes: maxBytes };
    const read = this.#filter(stored, remote !== undefined);
    if (read.bytes === 0) {
      if (upTo >= range.upTo) return { kind: 'wait', isBehind: false };
      // The end offset is inside the next batch, so read exactly that batch.
      this.#isOnLastBatch = true;
      return this.#read(range, { softBytes: 1, hardBytes });
    }
    if (read.bytes > hardBytes) {
      this.#prefetched = read;
      return { kind: 'too-large', bytes: read.bytes };
    }
    this.#nextOffset = read.endOffset;
    this.#epoch = this.replica.reader.epochAt((read.endOffset - 1) as Offset) ?? this.#epoch;
    const data = this.#result(
      read.buffers,
      read.bytes,
      read.endOffset >= range.upTo || this.isDone,
      listAborts(read),
    );
    const records = read.endOffset - range.from;
    const isFromDisk = known !== undefined || !this.replica.log.isInMemory(range.from);
    return { kind: 'batches', data, read, records, isFromDisk };
  }

  /** The bucket may hold transactions even if this replica's log has never seen one. */
  #filter(stored: CommittedRead, isRemote: boolean): CommittedRead {
    if (this.#request.listsAborts === true) return isRemote ? hideAborted(stored) : stored;
    return isRemote || this.replica.log.metadata.hasTransactions
      ? hideTransactions(stored)
      : stored;
  }

  async #awaitDisk(reading: Promise<CommittedRead>): Promise<number> {
    try {
      this.#prefetched = await reading;
      return retainedBytes(this.#prefetched.buffers);
    } catch (error) {
      // If local retention has overtaken the read, the next step continues in remote storage.
      if (this.#remote === undefined) this.#failure = errorToFailure(error);
      return 0;
    }
  }

  /** After a truncation, the same offsets may hold different records. */
  #discardPrefetched(): void {
    this.#prefetched?.release();
    this.#prefetched = undefined;
    this.#failure = undefined;
    this.#truncationCount = this.replica.reader.truncations;
  }

  #prove(): ReadStep {
    const { done, cancel } = this.#dependencies.prover.prove(this.replica, {
      readUncommitted: true,
    });
    return { kind: 'proving', done: this.#awaitProof(done), cancel };
  }

  async #awaitProof(proof: Promise<void>): Promise<void> {
    try {
      await proof;
      this.#isProved = true;
      this.#requiredEnd = Math.max(this.#requiredEnd, this.replica.highWatermark);
    } catch (error) {
      this.#failure = errorToFailure(
        withLeaderHint(error, this.#dependencies.partitions, this.#request),
      );
    }
  }

  #token(): Position | undefined {
    const { token } = this.#request;
    return this.#level === 'any' ? undefined : toPosition(token?.offset, token?.leaderEpoch);
  }

  /**
   * The session token may have diverged even earlier. The client has not read the records there.
   */
  #earliestDivergence(divergedAt: Offset): Offset {
    const verdict = this.replica.reader.decideRead({
      offset: this.#nextOffset,
      position: undefined,
      token: this.#token(),
    });
    const isEarlier = verdict.kind === 'position-lost' && verdict.divergedAt < divergedAt;
    return isEarlier ? verdict.divergedAt : divergedAt;
  }

  /** A replica also reports SHUTTING_DOWN when its topic is deleted or it is reassigned away. */
  #explainRejection(code: ErrorCode): Failure {
    if (code !== 'SHUTTING_DOWN') return this.#createFailure(code);
    const { topicId, name: topic } = this.topic;
    const found = this.#dependencies.partitions.find({
      topicId,
      topic,
      partition: this.replica.partition,
    });
    return found.kind === 'failed' ? found.failure : this.#createFailure(code);
  }

  #createFailure(code: ErrorCode, details: ErrorDetails = {}): Failure {
    const { highWatermark } = this.replica;
    const { logStartOffset } = this.replica.reader;
    return createFailure(code, {
      details: { ...details, offset: this.#nextOffset, logStartOffset, highWatermark },
    });
  }

  #fail(failure: Failure): ReadStep {
    return { kind: 'failed', data: { ...this.emptyResult(false), failure } };
  }

  #result(
    batches: readonly Buffer[],
    batchBytes: number,
    isCaughtUp: boolean,
    aborted?: readonly AbortedTransaction[],
  ): PartitionData {
    const isEndCurrent = this.replica.reader.isHighWatermarkCurrent && !this.#awaitsTransactions;
    return {
      topicId: this.topic.topicId,
      partition: this.replica.partition,
      batches,
      batchBytes,
      highWatermark: this.replica.highWatermark,
      lastStableOffset: this.replica.reader.lastStableOffset,
      aborted,
      logStartOffset: this.replica.reader.logStartOffset,
      nextOffset: this.#nextOffset,
      nextEpoch: this.#epoch ?? this.#committedEpoch(),
      caughtUp: isCaughtUp && (this.isDone || isEndCurrent),
      tag: this.#request.tag,
    };
  }

  /**
   * Clients send this epoch back. An uncommitted one could change, and would then look like loss.
   */
  #committedEpoch(): LeaderEpoch | undefined {
    if (this.#nextOffset > this.replica.highWatermark) return undefined;
    return this.replica.reader.epochAt((this.#nextOffset - 1) as Offset);
  }
}

function toPosition(
  offset: Offset | undefined,
  epoch: LeaderEpoch | undefined,
): Position | undefined {
  return offset === undefined || epoch === undefined ? undefined : { offset, epoch };
}
