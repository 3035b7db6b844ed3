/**
 * What consumers can read from one replica. `core/reading.ts` decides how far, and this class joins the
 * local log with the older records that a tiered topic keeps in its bucket.
 */

import { HighwaterError } from '../../proto/model/errors.ts';
import { type LeaderEpoch, minOffset, type Offset, offset } from '../../proto/model/offset.ts';
import type { Clock } from '../../proto/runtime/clock.ts';
import { epochAt } from '../storage/core/epoch-history.ts';
import type { CommittedRead } from '../storage/log/log-transactions.ts';
import type { PartitionLog } from '../storage/log/partition-log.ts';
import {
  decideRead,
  isWatermarkCurrent,
  latestOffset,
  type Position,
  type ReadRequest,
  type ReadVerdict,
} from './core/reading.ts';
import type { ReplicaState } from './core/state.ts';
import { decideRemoteRead, endOfEpochWithUploaded } from './core/uploaded-log.ts';
import type { RemoteTier, ReplicaRange, TimedBatch } from './remote-tier.ts';

interface Node {
  readonly clock: Clock;
  checkLease(): void;
}

const recentReadMs = 60_000;

export class ReplicaReader {
  /** Defined if the topic is tiered. */
  remote: RemoteTier | undefined;
  readonly #state: ReplicaState;
  readonly #log: PartitionLog;
  readonly #node: Node;
  #listeners: Set<() => void> | undefined;
  /** When this replica was last read as a follower, if that was recent. */
  #lastReadMs: number | undefined;

  constructor(state: ReplicaState, log: PartitionLog, node: Node) {
    this.#state = state;
    this.#log = log;
    this.#node = node;
  }

  /** The earliest offset, including remote storage. It may be too low until `remote` is refreshed. */
  get logStartOffset(): Offset {
    const { logStartOffset } = this.#log;
    return minOffset(this.remote?.startOffset ?? logStartOffset, logStartOffset);
  }

  /** The earliest offset on this disk. A deletion reaches the log first, and a reset the core. */
  get localStartOffset(): Offset {
    return offset(Math.max(this.#state.log.logStartOffset, this.#log.logStartOffset));
  }

  /**
   * Every transaction that starts below this offset has its marker below the high watermark. Equals
   * the log start offset while the replica is rebuilding the state of its transactions.
   */
  get lastStableOffset(): Offset {
    const { metadata, transactions, logStartOffset } = this.#log;
    const { highWatermark } = this.#state;
    if (!metadata.hasTransactions) return highWatermark;
    return minOffset(highWatermark, transactions.lastStableOffset ?? logStartOffset);
  }

  /** False while an earlier leader may have acknowledged records above the high watermark. */
  get isHighWatermarkCurrent(): boolean {
    return isWatermarkCurrent(this.#state);
  }

  /** The high watermark, or undefined on a new leader until it is current (rule new-leader-withholds-end). */
  get latestOffset(): Offset | undefined {
    return latestOffset(this.#state);
  }

  /** Increases with every truncation, so that readers can discard what they read ahead. */
  get truncations(): number {
    return this.#state.log.truncations;
  }

  /** Whether something waits for the high watermark, or has recently read up to it. */
  get hasReaders(): boolean {
    if (this.#lastReadMs !== undefined && this.#node.clock.now() - this.#lastReadMs > recentReadMs)
      this.#lastReadMs = undefined;
    return this.#lastReadMs !== undefined || this.#listeners !== undefined;
  }

  /** Decides whether a read is served, waits or fails. */
  decideRead(request: ReadRequest): ReadVerdict {
    const state = this.#state;
    if (state.role.kind !== 'leader') this.#lastReadMs = this.#node.clock.now();
    this.#node.checkLease();
    if (this.remote === undefined || request.offset >= state.log.logStartOffset)
      return decideRead(state, request);
    return decideRemoteRead(state, this.remote.uploaded, request);
  }

  /** Reads whole batches, starting with the one that contains `range.from`. Synchronous if cached. */
  read(range: ReplicaRange): CommittedRead | Promise<CommittedRead> {
    const { remote } = this;
    if (remote === undefined) return this.readLocal(range);
    if (this.#isRemote(range.from)) return remote.read(range);
    const found = this.readLocal(range);
    if (!(found instanceof Promise)) return found;
    // Local retention may overtake the read.
    return found.catch((error: unknown) =>
      this.#isRemote(range.from) ? remote.read(range) : Promise.reject(error),
    );
  }

  /** Like `read`, but never waits for remote storage. */
  readLocal(range: ReplicaRange): CommittedRead | Promise<CommittedRead> {
    try {
      return range.isCommitted === true
        ? this.#log.transactions.read(range)
        : this.#log.read(range);
    } catch (error) {
      return Promise.reject(HighwaterError.from(error));
    }
  }

  /** Finds the first batch in [from, upTo) whose max timestamp is at least `timestamp`. */
  async findTimestamp(
    timestamp: number,
    from: Offset,
    upTo: Offset,
  ): Promise<TimedBatch | undefined> {
    const found = await this.#log.findTimestamp(timestamp, from);
    // Search the bucket second, because records move there and could otherwise slip past both searches.
    if (this.remote !== undefined && this.#isRemote(from)) {
      const uploaded = await this.remote.findTimestamp(timestamp, from);
      if (uploaded !== undefined) return uploaded.offset < upTo ? uploaded : undefined;
      if (this.#log.truncation.isResetting) return undefined;
    }
    if (found === undefined || found.baseOffset >= upTo) return undefined;
    const first = offset(Math.max(found.baseOffset, this.#log.logStartOffset));
    return { offset: first, timestamp: found.maxTimestamp };
  }

  /** The leader epoch in which the record at this offset was written. */
  epochAt(at: Offset): LeaderEpoch | undefined {
    const { logStartOffset, epochs } = this.#state.log;
    const uploaded = at < logStartOffset ? this.remote?.uploaded : undefined;
    return epochAt(uploaded && at < uploaded.endOffset ? uploaded.epochs : epochs, at);
  }

  /** On a leader: the largest epoch up to `epoch` and its end offset. Undefined for a future epoch. */
  endOfEpoch(epoch: LeaderEpoch): Position | undefined {
    return endOfEpochWithUploaded(this.#state, this.remote?.uploaded, epoch);
  }

  /**
   * Calls `listener` once, at the next change of the high watermark, the last stable offset, the log
   * start offset, the role or the lease, or when a follower learns where the leader's epoch starts.
   * Returns a function that unsubscribes.
   */
  onceChanged(listener: () => void): () => void {
    (this.#listeners ??= new Set()).add(listener);
    return () => this.#listeners?.delete(listener);
  }

  /** Announces a change that `onceChanged` lists. */
  notify(): void {
    const listeners = this.#listeners;
    if (listeners === undefined) return;
    this.#listeners = undefined;
    for (const wake of listeners) wake();
  }

  /** During a reset, the high watermark already covers old records that may never have been committed. */
  #isRemote(at: Offset): boolean {
    return at < this.#log.logStartOffset || this.#log.truncation.isResetting;
  }
}
