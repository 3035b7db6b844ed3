/**
 * The producer's state for one partition. `PartitionQueue` makes the ordering and retry decisions;
 * this class adds memory accounting, the backoff timer and notifying the waiters.
 *
 * Invariant: the partition's slot in `openBatches` holds an open batch or nothing. Whenever the
 * queue may have closed a batch, `#clearClosedBatch` runs before any callback.
 */

import type { Receipt as WireReceipt } from '../../proto/generated/highwater/v1/produce.ts';
import type { Acks } from '../../proto/model/acks.ts';
import type { LockGuard } from '../../proto/model/coordination/locks.ts';
import { HighwaterError, type HighwaterErrorOptions } from '../../proto/model/errors.ts';
import type { PartitionNumber } from '../../proto/model/ids.ts';
import { BatchBuilder } from '../../proto/records/batch-builder.ts';
import { batchChunkBytes } from '../../proto/records/record-writer.ts';
import { backoffDelayMs } from '../../proto/runtime/backoff.ts';
import type { Clock, Timer } from '../../proto/runtime/clock.ts';
import type { Random } from '../../proto/runtime/random.ts';
import type { TopicView } from '../metadata/cluster-view.ts';
import { type ProducerRecord, timestampOf } from '../records/producer-record.ts';
import type { Session, SessionPosition } from '../session.ts';
import type { ClientCounters } from '../stats.ts';
import type { BatchWaiters, GroupWaiter, RecordWaiter } from './batch-waiters.ts';
import { type BatchFailure, PartitionQueue } from './core/partition-queue.ts';
import type { ProducerBatch } from './core/producer-batch.ts';
import { type BatchReceipt, positionAfter } from './receipt.ts';

/** The rest of the producer, as seen by a partition. */
export interface PartitionHost {
  readonly clock: Clock;
  readonly random: Random;
  readonly session: Session;
  readonly counters: ClientCounters;
  readonly isIdempotent: boolean;
  /** Extra time beyond its deadline that a batch waits for the response to a retry. */
  readonly graceMs: number;
  readonly storedLevel: BatchReceipt['storedLevel'];
  /** Memory was allocated (positive) or freed (negative). */
  onBytesChanged(difference: number): void;
  recycleBuffer(memory: Buffer): void;
  onBatchSent(partition: PartitionProducer): void;
  /** How many batches the producer has started since this one. */
  batchesStartedSince(batch: PendingBatch): number;
  /** A batch was acknowledged or has failed permanently. */
  onBatchComplete(batch: PendingBatch): void;
  /** Records are being retried, or are blocked, because of `error`. */
  onRetry(partition: PartitionProducer, error: HighwaterError): void;
  /** The partition has no producer ID, or has exhausted its epochs. */
  requestProducerId(partition: PartitionProducer): void;
  /** Whether the wait for a producer ID is long enough to report. */
  isProducerIdLate(): boolean;
}

/** The sender for a partition's leader, implemented by `BrokerSender`. */
export interface PartitionLeader {
  readonly address: string;
  readonly bytesInFlight: number;
  enqueue(partition: PartitionProducer): void;
  abandon(partition: PartitionProducer): void;
}

export type PendingBatch = ProducerBatch<BatchWaiters>;

const backoff = { minMs: 10, maxMs: 1_000 };
const minExpectedBytes = 4096;
/** Outgrowing a buffer costs a copy, so the size estimate has headroom and shrinks slowly. */
const expectedGrowth = 1.1;
const expectedDecay = 0.75;
/**
 * With more batches filling at once, they grow in chunks: full-size buffers would be mostly empty.
 */
const maxPreallocatedBatches = 32;

export class PartitionProducer {
  readonly partition: PartitionNumber;
  readonly queue: PartitionQueue<BatchWaiters>;
  #topic: TopicView;
  #sender: PartitionLeader | undefined;
  #leaderEpoch = -1;
  #writtenEnds: readonly SessionPosition[] = [];
  #expectedBytes = minExpectedBytes;
  readonly #host: PartitionHost;
  /** The open batches of the whole topic, indexed by partition. */
  readonly #openBatches: (OpenBatch | undefined)[];
  #retryTimer: Timer | undefined;

  constructor(
    host: PartitionHost,
    topic: TopicView,
    partition: PartitionNumber,
    open: (OpenBatch | undefined)[],
  ) {
    this.#host = host;
    this.#openBatches = open;
    this.#topic = topic;
    this.partition = partition;
    this.queue = new PartitionQueue(host.isIdempotent);
  }

  get topic(): TopicView {
    return this.#topic;
  }

  /** Undefined until a leader is known, and after `close`. */
  get sender(): PartitionLeader | undefined {
    return this.#sender;
  }

  /** The end of the acknowledged writes in each leader epoch, for barriers. */
  get writtenEnds(): readonly SessionPosition[] {
    return this.#writtenEnds;
  }

  /** The estimated size of the next batch. */
  get expectedBytes(): number {
    return this.#expectedBytes;
  }

  /** This partition's unsent bytes, plus everything in flight to its leader. */
  get backlogBytes(): number {
    let bytes = this.#sender?.bytesInFlight ?? 0;
    for (const batch of this.queue.batches()) {
      if (batch.state !== 'in-flight') bytes += batch.byteLength;
    }
    return bytes;
  }

  updateTopic(topic: TopicView): void {
    this.#topic = topic;
  }

  /** Returns false if neither the leader nor its epoch has changed. */
  setLeader(sender: PartitionLeader, leaderEpoch: number): boolean {
    if (sender === this.#sender && leaderEpoch === this.#leaderEpoch) return false;
    this.#sender = sender;
    this.#leaderEpoch = leaderEpoch;
    this.queue.leaderChanged();
    return true;
  }

  /** Stops tracking writes that a barrier has confirmed or reported as lost. */
  forgetWrittenEnd(end: SessionPosition): void {
    this.#writtenEnds = this.#writtenEnds.filter((other) => other !== end);
  }

  /** Starts a batch. After appending its first records, call `activate` or `drop`. */
  begin(plan: PendingBatch['plan']): OpenBatch {
    if (plan.acks !== 'none') this.queue.recordUse(this.#host.clock.wall());
    const open = new OpenBatch(this, plan);
    this.#clearClosedBatch();
    return open;
  }

  /** Makes a new batch available to later records and to the sender. */
  activate(open: OpenBatch): void {
    const { batch } = open;
    if (batch.state === 'open' && !batch.plan.isExclusive) this.#openBatches[this.partition] = open;
    this.recount(batch);
    if (this.queue.needsProducerId) this.#host.requestProducerId(this);
    this.wake();
  }

  /** Discards a new batch whose first records did not fit. */
  drop(batch: PendingBatch): void {
    this.queue.drop(batch);
    this.#releaseBytes(batch);
  }

  /** Notifies the sender that a batch may be ready. */
  wake(): void {
    this.#sender?.enqueue(this);
  }

  /** Updates the memory accounting after a batch has grown or been compressed. */
  recount(batch: PendingBatch): void {
    const { bytesHeld } = batch;
    if (bytesHeld === batch.bytesCounted) return;
    this.#host.onBytesChanged(bytesHeld - batch.bytesCounted);
    batch.bytesCounted = bytesHeld;
  }

  /** Estimates the size of the next batch from one that was just closed. */
  updateSizeEstimate(batch: PendingBatch): void {
    const before = this.#expectedBytes * expectedDecay;
    const bytes = Math.ceil(Math.max(batch.byteLength * expectedGrowth, before, minExpectedBytes));
    const isCrowded = this.#host.batchesStartedSince(batch) > maxPreallocatedBatches;
    this.#expectedBytes = isCrowded ? Math.min(bytes, batchChunkBytes) : bytes;
  }

  /** Called when a batch has been encoded for sending. */
  onSealed(batch: PendingBatch): void {
    this.#clearClosedBatch();
    this.recount(batch);
    if (batch.isCopiedOut) this.#recycleBuffer(batch);
    this.#host.onBatchSent(this);
  }

  /** Completes an acks=none batch as soon as it is sent. */
  onSentWithoutAck(batch: PendingBatch): void {
    this.#host.counters.recordsSent += batch.recordCount;
    this.#releaseBytes(batch);
    batch.plan.waiters.complete(this.#receipt(batch, undefined));
    this.#host.onBatchComplete(batch);
  }

  /** Ignores responses to superseded attempts, as does `onRejected`. */
  onAcknowledged(batch: PendingBatch, attempt: number, response: WireReceipt): void {
    if (batch.state !== 'in-flight' || batch.attempts !== attempt) return;
    const failed = this.queue.acknowledge(batch, this.#host.clock.now());
    this.#releaseBytes(batch);
    if (attempt === 1) this.#recycleBuffer(batch);
    const receipt = this.#receipt(batch, response);
    const position = positionAfter(receipt, receipt.recordCount - 1);
    if (position !== undefined) {
      this.#host.session.advance(this.#topic.topicId, this.partition, position);
      this.#recordWrittenEnd(position);
    }
    if (!batch.isReported) {
      this.#host.counters.recordsSent += batch.recordCount;
      batch.plan.waiters.complete(receipt);
      this.#host.onBatchComplete(batch);
    }
    this.#reportFailures(failed);
  }

  onRejected(batch: PendingBatch, attempt: number, response: HighwaterError): void {
    if (batch.state !== 'in-flight' || batch.attempts !== attempt) return;
    const error = this.#clarifyError(response);
    const { clock, random } = this.#host;
    const backoffMs = backoffDelayMs(random, this.queue.failures + 1, backoff);
    this.#reportFailures(this.queue.reject(batch, error, clock.now(), backoffMs));
    if (this.queue.batches().includes(batch)) {
      this.#host.counters.sendRetries++;
      this.#host.onRetry(this, error);
    }
    if (this.queue.isEmpty) return;
    this.#retryTimer?.cancel();
    const leftMs = Math.max(0, this.queue.notBeforeMs - clock.now());
    // Expire before retrying, so that a batch that timed out during the backoff is not sent again.
    this.#retryTimer = clock.after(leftMs, () => this.expire(clock.now()));
  }

  /** Records why nothing can be sent, so that timeouts and `onRetry` have a cause to report. */
  reportIfBlocked(errors: BlockedErrors): void {
    const error = this.#blockingError(errors);
    for (const batch of this.queue.batches()) batch.blockedBy = error;
    if (error === undefined) return;
    if (this.#sender === undefined || this.#host.isProducerIdLate())
      this.#host.onRetry(this, error);
  }

  /** Fails batches that are past their deadline, and wakes the sender for the rest. */
  expire(nowMs: number): void {
    this.#reportFailures(this.queue.expire(nowMs, this.#host.graceMs));
  }

  failAll(error: HighwaterError): void {
    this.#retryTimer?.cancel();
    this.#reportFailures(this.queue.failAll(error));
  }

  close(error: HighwaterError): void {
    this.#sender = undefined;
    this.failAll(error);
  }

  #reportFailures(failed: readonly BatchFailure<BatchWaiters>[]): void {
    // Clear first: completing a batch frees memory, which appends backlogged records synchronously.
    if (failed.length > 0) this.#clearClosedBatch();
    for (const { batch, error } of failed) {
      this.#host.counters.recordsFailed += batch.recordCount;
      this.#releaseBytes(batch);
      batch.plan.waiters.fail(error, batch.recordCount);
      this.#host.onBatchComplete(batch);
    }
    if (this.queue.needsProducerId && !this.queue.isEmpty) this.#host.requestProducerId(this);
    this.wake();
  }

  /**
   * A leaderless partition still sends to its former leader, whose NOT_LEADER would be misleading.
   */
  #clarifyError(response: HighwaterError): HighwaterError {
    const hasLeader = this.#topic.partitions[this.partition]?.leader !== undefined;
    if (hasLeader || response.code !== 'NOT_LEADER') return response;
    return noLeaderError({ details: response.details, outcome: response.outcome });
  }

  #blockingError(errors: BlockedErrors): HighwaterError | undefined {
    if (this.#sender === undefined) return errors.noLeader;
    return this.queue.needsProducerId ? errors.noProducerId : undefined;
  }

  #recordWrittenEnd(end: SessionPosition): void {
    const last = this.#writtenEnds.at(-1);
    const isSame = last?.leaderEpoch === end.leaderEpoch;
    if (last === undefined || end.leaderEpoch > last.leaderEpoch)
      this.#writtenEnds = [...this.#writtenEnds, end];
    else if (isSame && end.offset > last.offset)
      this.#writtenEnds = [...this.#writtenEnds.slice(0, -1), end];
  }

  #recycleBuffer({ plan }: PendingBatch): void {
    const { memory } = plan;
    plan.memory = undefined;
    if (memory !== undefined) this.#host.recycleBuffer(memory);
  }

  #clearClosedBatch(): void {
    if (this.#openBatches[this.partition]?.batch.state !== 'open')
      this.#openBatches[this.partition] = undefined;
  }

  #releaseBytes(batch: PendingBatch): void {
    this.#host.onBytesChanged(-batch.bytesCounted);
    batch.bytesCounted = 0;
  }

  #receipt(batch: PendingBatch, response: WireReceipt | undefined): BatchReceipt {
    const { topicId, name } = this.#topic;
    return {
      topicId,
      topic: name,
      partition: this.partition,
      acks: batch.plan.acks,
      recordCount: batch.recordCount,
      response,
      storedLevel: this.#host.storedLevel,
    };
  }
}

/**
 * A batch that accepts records. Everything that an append touches is kept in this one object: with
 * a thousand open batches, each further object is a cache miss that costs as much as copying a KiB.
 */
export class OpenBatch extends BatchBuilder {
  readonly acks: Acks;
  readonly guard: LockGuard | undefined;
  readonly deadlineMs: number;
  /** The group that waits for the last record, if any. */
  #group: GroupWaiter | undefined;
  readonly #waiters: BatchWaiters;
  readonly partition: PartitionProducer;
  readonly batch: PendingBatch;

  constructor(partition: PartitionProducer, plan: PendingBatch['plan']) {
    super({
      maxBytes: plan.maxBytes,
      expectedBytes: plan.expectedBytes,
      memory: plan.memory,
      allocator: plan.allocator,
    });
    this.acks = plan.acks;
    this.guard = plan.guard;
    this.deadlineMs = plan.deadlineMs;
    this.#waiters = plan.waiters;
    this.partition = partition;
    this.batch = partition.queue.begin(plan, this);
  }

  /** Appends a record, using `wallMs` if it has no timestamp. Returns false if it does not fit. */
  tryAppend(record: ProducerRecord, wallMs: number): boolean {
    const before = this.bytesHeld;
    const isTaken = this.append(
      timestampOf(record) ?? wallMs,
      record.key,
      record.value,
      record.headers,
    );
    if (this.bytesHeld !== before) this.partition.recount(this.batch);
    return isTaken;
  }

  addWaiter(index: number, waiting: RecordWaiter): void {
    this.#group = undefined;
    this.#waiters.addRecord(index, waiting);
  }

  /** Assigns the records from `index` on to a group, until another waiter is added. */
  addGroupWaiter(index: number, group: GroupWaiter): void {
    if (group === this.#group) return;
    this.#group = group;
    this.#waiters.addGroup(index, group);
  }
}

/**
 * The errors for partitions that cannot send at all, created lazily and shared. Capturing a stack
 * trace for thousands of partitions on every sweep would starve the event loop.
 */
export class BlockedErrors {
  #noLeader: HighwaterError | undefined;
  #noIdentity: HighwaterError | undefined;

  get noLeader(): HighwaterError {
    this.#noLeader ??= noLeaderError();
    return this.#noLeader;
  }

  get noProducerId(): HighwaterError {
    this.#noIdentity ??= new HighwaterError(
      'CONTROLLER_NOT_AVAILABLE',
      'still waiting for a producer ID; the brokers are full or unreachable, or no controller is active',
    );
    return this.#noIdentity;
  }
}

function noLeaderError(options?: HighwaterErrorOptions): HighwaterError {
  return new HighwaterError('LEADER_NOT_AVAILABLE', 'the partition has no leader', options);
}
