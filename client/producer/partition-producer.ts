/**
 * One partition as a producer writes it: its queue, who leads it, and who is told what became of a
 * batch. Decisions are the queue's; this file counts the memory and keeps the pause between attempts.
 *
 * Invariant: where records look for a batch of this partition, they find one that is `open`, or none. So whatever
 * makes the queue close a batch is followed by `#forgetClosed`, before anybody is told of it.
 */
import type { Receipt as WireReceipt } from '../../proto/generated/highwater/v1/produce.ts';
import type { HighwaterError } from '../../proto/model/errors.ts';
import type { PartitionNumber } from '../../proto/model/ids.ts';
import { batchChunkBytes } from '../../proto/records/record-writer.ts';
import { backoffDelayMs } from '../../proto/runtime/backoff.ts';
import type { Clock, Timer } from '../../proto/runtime/clock.ts';
import type { Random } from '../../proto/runtime/random.ts';
import type { TopicView } from '../metadata/cluster-view.ts';
import type { Session, SessionPosition } from '../session.ts';
import type { BatchWaiters } from './batch-waiters.ts';
import { type BatchFailed, PartitionQueue } from './core/partition-queue.ts';
import type { QueuedBatch } from './core/queued-batch.ts';
import type { LeaderSender } from './leader-sender.ts';
import { noLeader, type Obstacles } from './obstacles.ts';
import { OpenBatch } from './open-batch.ts';
import { type BatchReceipt, positionAfter } from './receipt.ts';

/** What a partition needs of its producer. */
export interface PartitionHost {
  readonly clock: Clock;
  readonly random: Random;
  readonly session: Session;
  readonly isIdempotent: boolean;
  /** So long beyond its deadline a batch waits for the answer to a retry. */
  readonly graceMs: number;
  readonly storedLevel: BatchReceipt['storedLevel'];
  /** Memory was taken (positive) or given back. */
  bytesChanged(difference: number): void;
  /** Nobody reads the memory of the batch any more. */
  memoryFree(memory: Buffer): void;
  /** A batch has left: records without a key may go elsewhere. */
  batchLeft(partition: PartitionProducer): void;
  /** How many batches of the producer were begun after this one. */
  begunSince(batch: WaitedBatch): number;
  /** A batch has its outcome. */
  batchOver(batch: WaitedBatch): void;
  /** Records are sent again, or wait for a leader, because of this. */
  retried(partition: PartitionProducer, error: HighwaterError): void;
  /** This partition has no producer id, or its epochs are used up. */
  identityWanted(partition: PartitionProducer): void;
  /** The producer id has taken long enough to be worth telling. */
  isIdentityLate(): boolean;
}

export type WaitedBatch = QueuedBatch<BatchWaiters>;

const backoff = { minMs: 10, maxMs: 1_000 };
const bytesExpectedMin = 4096;
/** A batch that outgrows its memory is copied, so that one small batch between large ones is no news. */
const expectedGrowth = 1.1;
const expectedDecay = 0.75;
/** More batches that fill side by side take their memory piece by piece: most of it would lie empty. */
const sideBySideMax = 32;

export class PartitionProducer {
  /** As the metadata shows it at present. */
  topic: TopicView;
  readonly partition: PartitionNumber;
  readonly queue: PartitionQueue<BatchWaiters>;
  /** Who sends to the leader; undefined while there is none. */
  sender: LeaderSender | undefined;
  /** Epoch of that leadership. */
  leaderEpoch = -1;
  /** The places behind what was acknowledged, one for each leader: a later one may have lost what lay before. */
  writtenEnds: readonly SessionPosition[] = [];
  /** Bytes of memory to begin the next batch with. */
  bytesExpected = bytesExpectedMin;
  readonly #host: PartitionHost;
  /** Of all partitions of the topic: the batch that takes whatever comes. */
  readonly #open: (OpenBatch | undefined)[];
  #timer: Timer | undefined;

  constructor(
    host: PartitionHost,
    topic: TopicView,
    partition: PartitionNumber,
    open: (OpenBatch | undefined)[],
  ) {
    this.#host = host;
    this.#open = open;
    this.topic = topic;
    this.partition = partition;
    this.queue = new PartitionQueue(host.isIdempotent);
  }

  /** What its leader has not answered, of all partitions, and what waits here to be sent. */
  get bytesOwed(): number {
    let bytes = this.sender?.bytesInFlight ?? 0;
    for (const batch of this.queue.batches()) {
      if (batch.state !== 'in-flight') bytes += batch.byteLength;
    }
    return bytes;
  }

  /** Begins a batch behind all others. No other records come into it before it is `begun`. */
  begin(plan: WaitedBatch['plan']): OpenBatch {
    if (plan.acks !== 'none') this.queue.noteUse(this.#host.clock.wall());
    const open = new OpenBatch(this, plan);
    this.#forgetClosed();
    return open;
  }

  /** The batch has its first records. */
  begun(open: OpenBatch): void {
    const { batch } = open;
    if (batch.state === 'open' && !batch.plan.isExclusive) this.#open[this.partition] = open;
    this.recount(batch);
    if (this.queue.waitsForIdentity) this.#host.identityWanted(this);
    this.wake();
  }

  /** The batch was begun in vain: its first records do not fit. */
  drop(batch: WaitedBatch): void {
    this.queue.drop(batch);
    this.#giveBack(batch);
  }

  /** There is something to send, or may be. */
  wake(): void {
    this.sender?.enqueue(this);
  }

  /** Counts the memory of a batch anew: it has grown, or was compressed. */
  recount(batch: WaitedBatch): void {
    const { bytesHeld } = batch;
    if (bytesHeld === batch.bytesCounted) return;
    this.#host.bytesChanged(bytesHeld - batch.bytesCounted);
    batch.bytesCounted = bytesHeld;
  }

  /** A batch takes no more records: the next one is expected to need as much, and a little more. */
  filled(batch: WaitedBatch): void {
    const before = this.bytesExpected * expectedDecay;
    const bytes = Math.ceil(Math.max(batch.byteLength * expectedGrowth, before, bytesExpectedMin));
    const isCrowded = this.#host.begunSince(batch) > sideBySideMax;
    this.bytesExpected = isCrowded ? Math.min(bytes, batchChunkBytes) : bytes;
  }

  /** A batch is on its way, its bytes made. */
  sealed(batch: WaitedBatch): void {
    this.#forgetClosed();
    this.recount(batch);
    if (batch.hasLeftMemory) this.#freeMemory(batch);
    this.#host.batchLeft(this);
  }

  /** A batch at level `none` has left. */
  left(batch: WaitedBatch): void {
    this.#giveBack(batch);
    batch.plan.waiters.written(this.#receipt(batch, undefined));
    this.#host.batchOver(batch);
  }

  /** The answer to an attempt; one to an earlier attempt is ignored. */
  written(batch: WaitedBatch, attempt: number, answer: WireReceipt): void {
    if (batch.state !== 'in-flight' || batch.attempts !== attempt) return;
    const failed = this.queue.written(batch, this.#host.clock.now());
    this.#giveBack(batch);
    if (attempt === 1) this.#freeMemory(batch);
    const receipt = this.#receipt(batch, answer);
    const position = positionAfter(receipt, receipt.recordCount - 1);
    if (position !== undefined) {
      this.#host.session.advance(this.topic.topicId, this.partition, position);
      this.#noteEnd(position);
    }
    if (!batch.isTold) {
      batch.plan.waiters.written(receipt);
      this.#host.batchOver(batch);
    }
    this.tell(failed);
  }

  refused(batch: WaitedBatch, attempt: number, answer: HighwaterError): void {
    if (batch.state !== 'in-flight' || batch.attempts !== attempt) return;
    const error = this.#reasonOf(answer);
    const { clock, random } = this.#host;
    const pauseMs = backoffDelayMs(random, this.queue.failures + 1, backoff);
    this.tell(this.queue.refused(batch, error, clock.now(), pauseMs));
    if (this.queue.batches().includes(batch)) this.#host.retried(this, error);
    if (this.queue.isEmpty) return;
    this.#timer?.cancel();
    const leftMs = Math.max(0, this.queue.notBeforeMs - clock.now());
    // What has become late in the pause is not sent again: nobody would wait for the answer.
    this.#timer = clock.after(leftMs, () => this.expire(clock.now()));
  }

  /** Nothing can be sent, and so nobody refuses: what waits is told all the same why it does. */
  tellObstacle(obstacles: Obstacles): void {
    const error = this.#obstacle(obstacles);
    if (error === undefined) return;
    for (const batch of this.queue.batches()) batch.failure ??= error;
    if (this.sender === undefined || this.#host.isIdentityLate()) this.#host.retried(this, error);
  }

  /** Fails what is past its deadline, and lets the rest go on. */
  expire(nowMs: number): void {
    this.tell(this.queue.expire(nowMs, this.#host.graceMs));
  }

  /** None of the batches that are here is sent any more. */
  failAll(error: HighwaterError): void {
    this.#timer?.cancel();
    this.tell(this.queue.failAll(error));
  }

  /** Tells the waiters of failed batches. */
  tell(failed: readonly BatchFailed<BatchWaiters>[]): void {
    // Before anybody is told: the room that one of them leaves is given to records that wait.
    if (failed.length > 0) this.#forgetClosed();
    for (const { batch, error } of failed) {
      this.#giveBack(batch);
      batch.plan.waiters.failed(error, batch.recordCount);
      this.#host.batchOver(batch);
    }
    if (this.queue.waitsForIdentity && !this.queue.isEmpty) this.#host.identityWanted(this);
    this.wake();
  }

  /** The last leader is asked on while there is none: that it does not lead is not why nothing is written. */
  #reasonOf(answer: HighwaterError): HighwaterError {
    const isLed = this.topic.partitions[this.partition]?.leader !== undefined;
    if (isLed || answer.code !== 'NOT_LEADER') return answer;
    return noLeader({ facts: answer.facts, outcome: answer.outcome });
  }

  #obstacle(obstacles: Obstacles): HighwaterError | undefined {
    if (this.sender === undefined) return obstacles.noLeader;
    return this.queue.waitsForIdentity ? obstacles.noIdentity : undefined;
  }

  #noteEnd(end: SessionPosition): void {
    const last = this.writtenEnds.at(-1);
    const isSame = last?.leaderEpoch === end.leaderEpoch;
    if (last === undefined || end.leaderEpoch > last.leaderEpoch)
      this.writtenEnds = [...this.writtenEnds, end];
    else if (isSame && end.offset > last.offset)
      this.writtenEnds = [...this.writtenEnds.slice(0, -1), end];
  }

  #freeMemory({ plan }: WaitedBatch): void {
    const { memory } = plan;
    plan.memory = undefined;
    if (memory !== undefined) this.#host.memoryFree(memory);
  }

  #forgetClosed(): void {
    if (this.#open[this.partition]?.batch.state !== 'open') this.#open[this.partition] = undefined;
  }

  #giveBack(batch: WaitedBatch): void {
    this.#host.bytesChanged(-batch.bytesCounted);
    batch.bytesCounted = 0;
  }

  #receipt(batch: WaitedBatch, answer: WireReceipt | undefined): BatchReceipt {
    const { topicId, name } = this.topic;
    return {
      topicId,
      topic: name,
      partition: this.partition,
      acks: batch.plan.acks,
      recordCount: batch.recordCount,
      answer,
      storedLevel: this.#host.storedLevel,
    };
  }
}
