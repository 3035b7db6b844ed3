import { ProducerState } from '../../../../broker/storage/core/producer-state.ts';
import type { PartitionQueue } from '../../../../client/producer/core/partition-queue.ts';
import type { ProducerBatch } from '../../../../client/producer/core/producer-batch.ts';
import type { Acks } from '../../../../proto/model/acks.ts';
import { HighwaterError } from '../../../../proto/model/errors.ts';
import { BatchBuilder } from '../../../../proto/records/batch-builder.ts';
import { readBatchHeader } from '../../../../proto/records/batch-header.ts';
import { openBatch } from '../../../../proto/records/open-batch.ts';
import { RecordCursor } from '../../../../proto/records/record-cursor.ts';

/** The outcome reported for a record. */
type Outcome = 'written' | 'not-written' | 'maybe-written';
type TestBatch = ProducerBatch<number[]>;

interface OpenBatch {
  readonly batch: TestBatch;
  readonly builder: BatchBuilder;
}

interface Request {
  readonly batch: TestBatch;
  readonly attempt: number;
  readonly bytes: Buffer;
}

/** A minimal leader: the broker's real producer state over a list of values. */
class SequencedLog {
  values: number[] = [];
  #producers = noProducers();
  #batches: Buffer[] = [];

  /** Appends or deduplicates a batch. Throws the error that a broker would return. */
  take(bytes: Buffer): void {
    const header = readBatchHeader(bytes, 0);
    if (header.kind !== 'batch') throw new Error(`a whole batch, not ${header.kind}`);
    const verdict = this.#producers.check(header);
    if (verdict.kind === 'rejected')
      throw new HighwaterError(verdict.code, verdict.code, { outcome: 'not-written' });
    if (verdict.kind === 'duplicate') return;
    this.#producers.apply({ ...header, baseOffset: this.values.length }, 0);
    this.#batches.push(bytes);
    this.values.push(...valuesOf(bytes));
  }

  /** A failover that loses the last batches. */
  lose(count: number): void {
    const kept = this.#batches.slice(0, Math.max(0, this.#batches.length - count));
    this.values = [];
    this.#batches = [];
    this.#producers = noProducers();
    for (const bytes of kept) this.take(bytes);
  }
}

function noProducers(): ProducerState {
  return new ProducerState({ expiryMs: Number.MAX_SAFE_INTEGER / 4, maxProducers: 100 });
}

function valuesOf(bytes: Buffer): number[] {
  const header = readBatchHeader(bytes, 0);
  const cursor = header.kind === 'batch' ? openBatch(bytes, header) : undefined;
  if (!(cursor instanceof RecordCursor)) throw new Error('the records can be read');
  const values: number[] = [];
  while (cursor.next()) values.push(Number(cursor.value()?.toString()));
  return values;
}

/** Connects a queue to a log through a network that the test drives step by step. */
export class QueueHarness {
  readonly queue: PartitionQueue<number[]>;
  readonly log: SequencedLog;
  readonly outcomes = new Map<number, Outcome>();
  readonly timeoutMs: number;
  /** Sent, but not yet handled by the leader. */
  requests: Request[] = [];
  /** Requests from dropped connections, which may still arrive. */
  stragglers: Request[] = [];
  /** Handled by the leader, but not yet delivered to the queue. */
  responses: { readonly request: Request; readonly error: HighwaterError | undefined }[] = [];
  nowMs = 0;
  #nextValue = 0;
  #last: OpenBatch | undefined;

  constructor(queue: PartitionQueue<number[]>, timeoutMs = 1_000_000) {
    this.queue = queue;
    this.log = new SequencedLog();
    this.timeoutMs = timeoutMs;
    queue.sequence.begin({ producerId: 7, producerEpoch: 0 });
  }

  append(count: number, acks: Acks = 'all', closes = true): void {
    const last = this.#last;
    const isShared = last?.batch.state === 'open' && !last.batch.plan.isExclusive;
    this.#last = isShared ? last : this.#begin(acks, closes);
    const { batch, builder } = this.#last;
    for (let index = 0; index < count; index++) {
      const value = this.#nextValue++;
      builder.append(this.nowMs, undefined, String(value));
      batch.plan.waiters.push(value);
    }
  }

  #begin(acks: Acks, isExclusive: boolean): OpenBatch {
    const plan = {
      acks,
      waiters: [],
      maxBytes: 10_000,
      expectedBytes: 200,
      memory: undefined,
      // Some deadlines are out of order, as for records that waited for memory.
      deadlineMs: this.nowMs + this.timeoutMs / (this.#nextValue % 4 === 3 ? 2 : 1),
      isExclusive,
      expectedOffset: undefined,
    };
    const builder = new BatchBuilder({
      maxBytes: plan.maxBytes,
      expectedBytes: plan.expectedBytes,
    });
    return { batch: this.queue.begin(plan, builder), builder };
  }

  /** Sends up to `count` ready batches. */
  pump(count = Number.POSITIVE_INFINITY): void {
    for (let sent = 0; sent < count; sent++) {
      const batch = this.queue.next(this.nowMs);
      if (batch === undefined) return;
      const bytes = Buffer.from(this.queue.send(batch));
      this.requests.push({ batch, attempt: batch.attempts, bytes });
      if (batch.plan.acks === 'none') this.#report(batch, 'written');
    }
  }

  /** Lets the leader handle the oldest request, or reject it with `failure`. */
  handle(failure?: HighwaterError): void {
    const request = this.requests.shift();
    if (request === undefined) return;
    this.responses.push({ request, error: failure ?? this.#take(request) });
  }

  respond(): void {
    const response = this.responses.shift();
    if (response === undefined) return;
    const { batch, attempt } = response.request;
    if (batch.state !== 'in-flight' || batch.attempts !== attempt) return;
    if (response.error === undefined) {
      const wasReported = batch.isReported;
      const failed = this.queue.acknowledge(batch, this.nowMs);
      if (!wasReported) this.#report(batch, 'written');
      this.#fail(failed);
    } else {
      this.#fail(this.queue.reject(batch, response.error, this.nowMs, 0));
    }
  }

  /** Drops all in-flight messages. With `straggling`, the requests may still arrive later. */
  disconnect(straggling: boolean): void {
    const lost = [...this.responses.map((response) => response.request), ...this.requests];
    if (straggling) this.stragglers.push(...this.requests);
    this.responses = [];
    this.requests = [];
    for (const { batch, attempt } of lost) {
      if (batch.state !== 'in-flight' || batch.attempts !== attempt) continue;
      const error = new HighwaterError('CONNECTION_LOST', 'cut', { outcome: 'maybe-written' });
      this.#fail(this.queue.reject(batch, error, this.nowMs, 0));
    }
  }

  straggle(): void {
    const late = this.stragglers.shift();
    if (late !== undefined) this.#take(late);
  }

  expire(ms: number, graceMs = 0): void {
    this.nowMs += ms;
    this.#fail(this.queue.expire(this.nowMs, graceMs));
  }

  /** Runs without faults until every batch has completed. */
  finish(): void {
    for (let round = 0; round < 1_000 && !this.queue.isEmpty; round++) {
      this.pump();
      while (this.requests.length > 0) this.handle();
      while (this.responses.length > 0) this.respond();
    }
  }

  #take(request: Request): HighwaterError | undefined {
    try {
      this.log.take(request.bytes);
      return undefined;
    } catch (caught) {
      return HighwaterError.from(caught);
    }
  }

  #fail(failed: readonly { readonly batch: TestBatch; readonly error: HighwaterError }[]): void {
    for (const { batch, error } of failed) this.#report(batch, error.outcome);
  }

  #report(batch: TestBatch, outcome: Outcome): void {
    for (const value of batch.plan.waiters) {
      if (this.outcomes.has(value)) throw new Error(`record ${value} was reported twice`);
      this.outcomes.set(value, outcome);
    }
  }
}
