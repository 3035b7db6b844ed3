/**
 * The write path. Each partition of a request is validated, appended and acknowledged
 * independently, and the response is ready when the last one completes. A producer's batches are
 * appended in arrival order: synchronously, unless one has to wait at the `AppendGate`.
 *
 * A write that awaits acknowledgement must not retain its request, whose decoded records can be
 * many times larger than their bytes. Closures created in one function share a V8 context, so
 * long-lived callbacks are created in functions of their own.
 */

import { copyUnpooled, RetentionDebt, shrinkToFit } from '../../../proto/model/buffer-retention.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import { type ProducerId, producerId } from '../../../proto/model/ids.ts';
import { limits } from '../../../proto/model/limits.ts';
import {
  type LeaderEpoch,
  type ProducerEpoch,
  producerEpoch,
} from '../../../proto/model/offset.ts';
import { BatchBuilder } from '../../../proto/records/batch-builder.ts';
import type { BatchError } from '../../../proto/records/batch-error.ts';
import type { BatchHeader } from '../../../proto/records/batch-header.ts';
import { checkProducedBatch } from '../../../proto/records/produce-check.ts';
import type { Clock } from '../../../proto/runtime/clock.ts';
import type { ProduceResult } from '../../replication/core/effects.ts';
import type { Partition } from '../../replication/partition.ts';
import type { Principal } from '../../security/authorizer.ts';
import type { Admission, PendingWrites } from '../admission.ts';
import type { ControllerGateway } from '../controller-gateway.ts';
import {
  checkNotInternal,
  type HostedPartition,
  type HostedPartitions,
  withLeaderHint,
} from '../hosted-partitions.ts';
import {
  type ClientStream,
  createFailure,
  errorToFailure,
  type Failure,
  failureToError,
  type RequestContext,
  type StreamSession,
} from '../request.ts';
import {
  type AppendCandidate,
  type AppendCheck,
  AppendGate,
  isAlreadyWritten,
} from './append-gate.ts';
import { type AwaitStoredRequest, type AwaitStoredResult, awaitStored } from './await-stored.ts';
import type {
  PartitionWrite,
  PlainRecord,
  ProduceRequest,
  ProduceResponse,
  WriteResult,
} from './produce-request.ts';
import { type ProduceCallback, ProduceSession } from './produce-session.ts';

export interface ProduceApiOptions {
  readonly admission: Admission;
  readonly partitions: HostedPartitions;
  readonly controller: ControllerGateway;
  readonly clock: Clock;
}

export interface ProducerIdentity {
  readonly producerId: ProducerId;
  readonly producerEpoch: ProducerEpoch;
}

/** What a pending write may keep. The full context would retain the connection via its signal. */
interface Writer {
  readonly principal: Principal;
  readonly pending: PendingWrites;
}

/** The settings that all writes of one request share. */
interface AppendPlan {
  readonly writer: Writer;
  readonly acks: ProduceRequest['acks'];
  readonly deadlineMs: number;
  readonly isOverloaded: boolean;
  readonly shouldCopy: boolean;
  readonly payload: Buffer;
  readonly complete: CompleteWrite;
}

interface PlannedAppend extends AppendCandidate {
  /** The write's position in its request. */
  readonly index: number;
  readonly complete: CompleteWrite;
}

type CompleteWrite = (index: number, result: WriteResult) => void;

const maxTimeoutMs = 120_000;
/** The batch header stores the epoch as a signed 16-bit integer. */
const maxProducerEpoch = 32_767;

export class ProduceApi {
  readonly #options: ProduceApiOptions;
  readonly #gate: AppendGate<PlannedAppend>;
  /**
   * A batch is appended as a view that retains its whole request, but the tail cache counts only
   * the batch. After a request that was mostly padding, rejections or duplicates, later batches are
   * copied.
   */
  readonly #retention = new RetentionDebt();
  /** The unused part of this broker's ID block. A restart abandons it (rule B6.1). */
  #producerIds = { next: 0, end: 0 };
  #allocating: Promise<void> | undefined;

  constructor(options: ProduceApiOptions) {
    this.#options = options;
    this.#gate = new AppendGate(options.clock, (append, failure) => this.#finish(append, failure));
  }

  /** Adds a check that every new batch must pass on the leader. */
  addCheck(check: AppendCheck): void {
    this.#gate.addCheck(check);
  }

  produce(context: RequestContext, request: ProduceRequest): Promise<ProduceResponse> {
    const writer = this.#createWriter(context);
    return new Promise((resolve) => this.#produce(writer, request, resolve));
  }

  /** Opens a pipelined stream of produce requests. Responses are sent in completion order. */
  openSession(
    context: RequestContext,
    stream: ClientStream<ProduceResponse>,
  ): StreamSession<ProduceRequest> {
    const writer = this.#createWriter(context);
    return new ProduceSession(stream, writer.pending, (request, respond) =>
      this.#produce(writer, request, respond),
    );
  }

  /** Waits until already acknowledged records reach a stronger acknowledgement level. */
  async awaitStored(
    context: RequestContext,
    request: AwaitStoredRequest,
  ): Promise<AwaitStoredResult> {
    const { admission, partitions, clock } = this.#options;
    const found = partitions.find(request);
    if (found.kind === 'failed') throw failureToError(found.failure);
    admission.authorize(context, 'write', { kind: 'topic', name: found.topic.name });
    const pending = admission.openPendingWrites(context);
    try {
      return await awaitStored(found.replica, request, clock, { signal: context.signal, pending });
    } catch (caught) {
      throw withLeaderHint(caught, partitions, request);
    }
  }

  /**
   * Allocates a producer ID, or bumps the epoch of `current`. On each partition, the first batch of
   * the new epoch fences the old one.
   */
  async initProducer(
    context: RequestContext,
    current?: ProducerIdentity,
  ): Promise<ProducerIdentity> {
    // Any writer may have a producer ID: its epoch only fences in partitions that it writes to.
    if (!this.#options.admission.allowsAny(context, 'write', 'topic'))
      this.#options.admission.authorize(context, 'idempotent-write', { kind: 'cluster' });
    if (current !== undefined && current.producerEpoch < maxProducerEpoch)
      return { ...current, producerEpoch: producerEpoch(current.producerEpoch + 1) };
    while (this.#producerIds.next >= this.#producerIds.end) {
      this.#allocating ??= this.#allocateProducerIds().finally(() => {
        this.#allocating = undefined;
      });
      await this.#allocating;
    }
    return { producerId: producerId(this.#producerIds.next++), producerEpoch: producerEpoch(0) };
  }

  async #allocateProducerIds(): Promise<void> {
    const { first, count } = await this.#options.controller.allocateProducerIds();
    this.#producerIds = { next: first, end: first + count };
  }

  #createWriter(context: RequestContext): Writer {
    return {
      principal: context.principal,
      pending: this.#options.admission.openPendingWrites(context),
    };
  }

  #produce(writer: Writer, request: ProduceRequest, respond: ProduceCallback): void {
    const { requestId, acks, partitions } = request;
    if (partitions.length === 0) return respond({ requestId, partitions: [] });
    const complete = this.#collectResults(writer, requestId, partitions.length, respond);
    const plan: AppendPlan = {
      writer,
      acks,
      deadlineMs: this.#options.clock.now() + Math.min(request.timeoutMs, maxTimeoutMs),
      // A write with `acks=none` never waits, and its producer would not retry it.
      isOverloaded: acks !== 'none' && writer.pending.shouldReject,
      shouldCopy: this.#retention.shouldCopy,
      payload: request.payload,
      complete,
    };
    let appendedBytes = 0;
    partitions.forEach((write, index) => {
      let { topicId } = write;
      let failure: Failure | undefined;
      try {
        const found = this.#options.partitions.find(write);
        if (found.kind === 'failed') failure = found.failure;
        else {
          const appended = this.#append(plan, found, write, index);
          topicId = found.topic.topicId;
          if (typeof appended === 'number') appendedBytes += appended;
          else failure = appended;
        }
      } catch (caught) {
        failure = errorToFailure(caught);
      }
      if (failure !== undefined) complete(index, { topicId, partition: write.partition, failure });
    });
    this.#retention.record(request.payload, appendedBytes, plan.shouldCopy);
  }

  /**
   * Counts `count` writes as pending, and returns a callback that responds after the last of them.
   */
  #collectResults(
    { pending }: Writer,
    requestId: number,
    count: number,
    respond: ProduceCallback,
  ): CompleteWrite {
    const { admission, clock } = this.#options;
    const startMs = clock.now();
    const results: WriteResult[] = [];
    let remaining = count;
    pending.add(count);
    return (index, result) => {
      results[index] = result;
      if (--remaining > 0) return;
      pending.complete(count);
      admission.traffic.produceMs.observe(clock.now() - startMs);
      respond({ requestId, partitions: results });
    };
  }

  /** Validates one write and submits it. Returns the payload bytes that the log has kept so far. */
  #append(
    plan: AppendPlan,
    hosted: HostedPartition,
    write: PartitionWrite,
    index: number,
  ): number | Failure {
    const { admission, clock } = this.#options;
    const { topic, replica } = hosted;
    const { data, expectedOffset } = write;
    admission.authorize(plan.writer, 'write', { kind: 'topic', name: topic.name });
    checkNotInternal(topic.name);
    const epochFailure = this.#checkLeaderEpoch(write, replica.leaderEpoch);
    if (epochFailure !== undefined) return epochFailure;
    const batch = toBatch(data, plan.shouldCopy, clock);
    const header = validateBatch(batch, hosted, clock.wall());
    if (header.kind === 'error')
      return createFailure(header.code, { message: header.reason, outcome: 'not-written' });
    if (plan.isOverloaded) return overloaded(replica, header);

    const endBefore = replica.logEndOffset;
    const { acks, deadlineMs, payload, complete } = plan;
    this.#gate.submit({
      hosted,
      write,
      batch,
      header,
      payload,
      acks,
      deadlineMs,
      expectedOffset,
      index,
      complete,
    });
    return replica.logEndOffset > endBefore && Buffer.isBuffer(data) ? batch.length : 0;
  }

  /** Passes a batch that has left the gate to its replica, or reports why it was rejected. */
  #finish(append: PlannedAppend, rejection: Failure | undefined): void {
    const { hosted, write, batch, header, index, complete } = append;
    const { replica, topic } = hosted;
    // The epoch may have changed while the batch waited.
    const failure = rejection ?? this.#checkLeaderEpoch(write, replica.leaderEpoch);
    if (failure !== undefined)
      return complete(index, { topicId: topic.topicId, partition: write.partition, failure });
    const endBefore = replica.logEndOffset;
    replica.produce(batch, header, append, this.#ackCallback(hosted, write, index, complete));
    // The result cannot tell whether the log grew: a duplicate can time out just like a new batch.
    if (replica.logEndOffset > endBefore)
      this.#options.admission.traffic.recordProduce(
        topic.topicId,
        batch.length,
        header.recordCount,
      );
  }

  #checkLeaderEpoch(write: PartitionWrite, current: LeaderEpoch | undefined): Failure | undefined {
    const expected = write.leaderEpoch;
    if (expected === undefined || current === undefined || expected === current) return undefined;
    const facts = { ...this.#options.partitions.leaderHint(write), leaderEpoch: current };
    return createFailure(expected < current ? 'FENCED_LEADER_EPOCH' : 'UNKNOWN_LEADER_EPOCH', {
      facts,
    });
  }

  #ackCallback(
    { topic: { topicId }, replica }: HostedPartition,
    { partition, expectedOffset }: PartitionWrite,
    index: number,
    complete: CompleteWrite,
  ): (result: ProduceResult) => void {
    return (result) => {
      if (result.kind !== 'failed')
        return complete(index, { topicId, partition, receipt: result.receipt });
      const { code, outcome } = result;
      const facts = this.#options.partitions.leaderHint({ topicId, topic: '', partition });
      const { logEndOffset } = replica;
      // The loser of a conditional append needs the log end offset to catch up and retry.
      const mismatch = code === 'OFFSET_MISMATCH' && {
        message: `the log was expected to end at offset ${expectedOffset}, but ends at ${logEndOffset}`,
        facts: { ...facts, logEndOffset },
      };
      const failure = createFailure(code, { outcome, facts, ...mismatch });
      complete(index, { topicId, partition, failure });
    };
  }
}

function toBatch(data: PartitionWrite['data'], shouldCopy: boolean, clock: Clock): Buffer {
  if (Buffer.isBuffer(data)) return shouldCopy ? copyUnpooled(data) : data;
  if ('invalid' in data) throw new HighwaterError('INVALID_REQUEST', data.invalid);
  return encodeRecords(data.records, clock.wall());
}

function encodeRecords(records: readonly PlainRecord[], nowMs: number): Buffer {
  const builder = new BatchBuilder({ maxBytes: limits.maxBatchBytes });
  for (const { timestamp = nowMs, key, value, headers } of records) {
    if (timestamp < 0)
      throw new HighwaterError(
        'INVALID_TIMESTAMP',
        `invalid record timestamp ${timestamp}; expected 0 or more`,
      );
    const pairs = headers.map((header) => [header.key, header.value] as const);
    if (!builder.append(timestamp, key, value, pairs))
      throw new HighwaterError(
        'RECORD_TOO_LARGE',
        `the records exceed the maximum batch size of ${limits.maxBatchBytes} bytes`,
      );
  }
  // The tail cache does not account for the builder's spare capacity.
  return shrinkToFit(builder.seal());
}

/**
 * Validates a batch against the topic's size limit and the clock. Either may have changed since a
 * retried batch was first written, so they only apply to a batch that is certainly new (rule 6.9).
 */
function validateBatch(
  batch: Buffer,
  { topic, replica }: HostedPartition,
  nowMs: number,
): BatchHeader | BatchError {
  const span = { at: 0, end: batch.length };
  const strict = checkProducedBatch(batch, span, { maxBatchBytes: topic.maxBatchBytes, nowMs });
  if (strict.kind === 'batch') return strict;
  const lenient = checkProducedBatch(batch, span, {
    maxBatchBytes: limits.maxBatchBytes,
    nowMs: Number.POSITIVE_INFINITY,
  });
  if (lenient.kind !== 'batch') return strict;
  // Only a leader with loaded producer state can tell. Any other replica rejects the append itself.
  const verdict = replica.isLeader ? replica.log.checkSequence(lenient) : undefined;
  return verdict === undefined || isAlreadyWritten(verdict) ? lenient : strict;
}

/** A duplicate would wait too, so it is also rejected, but never as `not-written` (rule 6.9). */
function overloaded(replica: Partition, header: BatchHeader): Failure {
  const outcome = isAlreadyWritten(replica.log.checkSequence(header))
    ? 'maybe-written'
    : 'not-written';
  return createFailure('OVERLOADED', {
    message: 'too many writes on this connection are waiting for acknowledgement',
    outcome,
  });
}
