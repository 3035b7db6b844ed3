/**
 * The write path. Each partition of a request is validated, appended and acknowledged
 * independently, and the response is ready when the last one completes. A producer's batches are
 * appended in arrival order: synchronously, unless one has to wait in the `ValidationQueue` for its
 * records to be decompressed or for a busy log, or at the `AppendGate` for a coordinator.
 *
 * A write that awaits acknowledgement must not retain its request, whose decoded records can be
 * many times larger than their bytes. Closures created in one function share a V8 context, so
 * long-lived callbacks are created in functions of their own.
 */

import { copyUnpooled, RetentionDebt, shrinkToFit } from '../../../proto/model/buffer-retention.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import {
  createFailure,
  errorToFailure,
  type Failure,
  failureToError,
} from '../../../proto/model/failure.ts';
import { limits } from '../../../proto/model/limits.ts';
import { producerEpoch } from '../../../proto/model/offset.ts';
import { BatchBuilder } from '../../../proto/records/batch-builder.ts';
import { type BatchHeader, readBatchHeader } from '../../../proto/records/batch-header.ts';
import { isTransactional } from '../../../proto/records/control-batch.ts';
import type { PlainRecord } from '../../../proto/records/record-writer.ts';
import { type Clock, responseDeadline } from '../../../proto/runtime/clock.ts';
import { waitUntil } from '../../../proto/runtime/wait-until.ts';
import type { ControllerGateway } from '../../cluster/controller-gateway.ts';
import { ProducerIdAllocator } from '../../cluster/producer-id-allocator.ts';
import type { ProducerIdentity } from '../../coordinator/transaction/core/transaction-state.ts';
import type { ProduceResult } from '../../replication/core/effects.ts';
import type { Partition } from '../../replication/partition.ts';
import type { Principal } from '../../security/authenticator.ts';
import type { BatchInspector } from '../../storage/compression/batch-inspector.ts';
import type {
  Inspection,
  InspectionJob,
  UnreadableBatch,
} from '../../storage/compression/inspection.ts';
import type { Admission, PendingWrites } from '../admission.ts';
import {
  checkLeaderEpoch,
  type HostedPartition,
  type HostedPartitions,
  internalTopicFailure,
  withLeaderHint,
} from '../hosted-partitions.ts';
import { authorizeLock } from '../lock/guard-verifier.ts';
import type { ClientStream, RequestContext, StreamSession } from '../request.ts';
import {
  type AppendCandidate,
  type AppendCheck,
  AppendGate,
  isAlreadyWritten,
} from './append-gate.ts';
import { type AwaitStoredRequest, type AwaitStoredResult, awaitStored } from './await-stored.ts';
import { acceptRecords, validateHeader } from './batch-acceptance.ts';
import { RetryOrder, type SequencedBatch } from './core/retry-order.ts';
import type {
  PartitionWrite,
  ProduceRequest,
  ProduceResponse,
  WriteResult,
} from './produce-request.ts';
import {
  estimateRequestBytes,
  type ProduceCallback,
  ProduceSession,
  quotaBytes,
} from './produce-session.ts';
import { ValidationQueue } from './validation-queue.ts';

export interface ProduceApiOptions {
  readonly admission: Admission;
  readonly inspector: BatchInspector;
  readonly partitions: HostedPartitions;
  readonly controller: ControllerGateway;
  readonly clock: Clock;
}

/** What a pending write may keep. The full context would retain the connection via its signal. */
interface Writer {
  readonly principal: Principal;
  readonly connection: string;
  readonly pending: PendingWrites;
}

/** The settings that all writes of one request share, and how far the request has got. */
interface AppendPlan {
  readonly writer: Writer;
  readonly acks: ProduceRequest['acks'];
  readonly usesTopicAcks: boolean;
  /** By write, the batches that `RetryOrder` follows. */
  readonly sequenced: readonly (SequencedBatch | undefined)[] | undefined;
  readonly overlapsLeaders: boolean;
  readonly waitsForBusyLog: boolean;
  readonly deadlineMs: number;
  isOverloaded: boolean;
  readonly shouldCopy: boolean;
  readonly payload: Buffer;
  readonly complete: CompleteWrite;
  /** The index of the first write that has been neither appended nor rejected. */
  nextIndex: number;
  /** The bytes of the payload that logs have kept so far. */
  appendedBytes: number;
  /** The worker's result for the write at `nextIndex`. */
  inspection: Inspection | undefined;
}

interface PlannedAppend extends AppendCandidate {
  /** The write's position in its request. */
  readonly index: number;
  readonly complete: CompleteWrite;
}

type CompleteWrite = (index: number, result: WriteResult) => void;

/** What a write has to wait for: the worker's inspection, a busy log, or its request's next turn. */
type Obstacle =
  | { readonly kind: 'inspection'; readonly job: InspectionJob }
  | { readonly kind: 'busy-log'; readonly replica: Partition; readonly header: BatchHeader }
  | { readonly kind: 'turn' };

/** The outcome of one write. After `appended`, the gate or the replica reports its result. */
type AppendResult =
  | { readonly kind: 'appended' }
  | { readonly kind: 'rejected'; readonly failure: Failure }
  | { readonly kind: 'waiting'; readonly obstacle: Obstacle };

/** The usual result, shared so that it costs no allocation. */
const appended: AppendResult = { kind: 'appended' };

const maxTimeoutMs = 120_000;
/** A write takes up to 30 µs, so a request with more continues in a later tick. */
const writesPerTurn = 1024;
/** So does a request with more bytes, which all have to be checksummed and parsed. */
const bytesPerTurn = 4 * 1024 * 1024;
/** For this long after an election, batches may still be in flight to the previous leader. */
const handoverMs = 60_000;
const overloaded = {
  code: 'OVERLOADED',
  reason: 'too many writes on this connection are waiting for validation or acknowledgement',
} as const;

const noPayload = Buffer.alloc(0);

export class ProduceApi {
  readonly #options: ProduceApiOptions;
  readonly #gate: AppendGate<PlannedAppend>;
  /**
   * A batch is appended as a view that retains its whole request, but the tail cache counts only
   * the batch. After a request that was mostly padding, rejections or duplicates, later batches are
   * copied.
   */
  readonly #retention = new RetentionDebt();
  readonly #validationQueue: ValidationQueue;
  readonly #retryOrder = new RetryOrder();
  readonly #producerIds: ProducerIdAllocator;

  constructor(options: ProduceApiOptions) {
    this.#options = options;
    this.#producerIds = new ProducerIdAllocator(options.controller);
    this.#validationQueue = new ValidationQueue(options.clock);
    this.#gate = new AppendGate(options.clock, (append, failure) => this.#finish(append, failure));
  }

  /** Adds a check that every new batch must pass on the leader. */
  addCheck(check: AppendCheck): void {
    this.#gate.addCheck(check);
  }

  produce(context: RequestContext, request: ProduceRequest): Promise<ProduceResponse> {
    if (this.isThrottled(context, request))
      return this.waitForQuota(context, request).then((passed) => this.produce(context, passed));
    const writer = this.#createWriter(context);
    return new Promise((resolve) => this.#produce(writer, request, resolve));
  }

  /** Whether a connection should let its waiting writes finish first, lest further ones be rejected. */
  isBacklogged(connection: string): boolean {
    return this.#validationQueue.isBacklogged(connection);
  }

  /** Opens a pipelined stream of produce requests. Responses are sent in completion order. */
  openSession(
    context: RequestContext,
    stream: ClientStream<ProduceResponse>,
  ): StreamSession<ProduceRequest> {
    const writer = this.#createWriter(context);
    return new ProduceSession(stream, writer, this.#options.admission.quotas, (request, respond) =>
      this.#produce(writer, request, respond),
    );
  }

  /** Waits until already acknowledged records reach a stronger acknowledgement level. */
  async awaitStored(
    context: RequestContext,
    request: AwaitStoredRequest,
  ): Promise<AwaitStoredResult> {
    const { admission, partitions, clock } = this.#options;
    const found = admission.findPartition(context, 'write', request);
    if (found.kind === 'failed') throw failureToError(found.failure);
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
    if (current !== undefined && current.producerEpoch < limits.maxProducerEpoch)
      return { ...current, producerEpoch: producerEpoch(current.producerEpoch + 1) };
    return { producerId: await this.#producerIds.next(), producerEpoch: producerEpoch(0) };
  }

  /** Whether a unary request must go through `waitForQuota`. */
  isThrottled({ principal }: RequestContext, request: ProduceRequest): boolean {
    return (
      request.hasPassedThrottle !== true &&
      this.#options.admission.quotas.produce.delayMs(principal) > 0
    );
  }

  /** Resolves to a copy of the request that is no longer throttled, or rejects with OVERLOADED. */
  async waitForQuota(context: RequestContext, request: ProduceRequest): Promise<ProduceRequest> {
    const { admission, clock } = this.#options;
    if (
      await admission.quotas.produce.wait(
        context,
        estimateRequestBytes(request),
        responseDeadline(context, clock),
      )
    )
      return { ...request, hasPassedThrottle: true };
    throw new HighwaterError(
      'OVERLOADED',
      `principal "${context.principal.name}" is over its produce quota, and the request cannot wait any longer; retry later`,
    );
  }

  #createWriter(context: RequestContext): Writer {
    return {
      principal: context.principal,
      connection: context.connection,
      pending: this.#options.admission.openPendingWrites(context),
    };
  }

  #produce(writer: Writer, request: ProduceRequest, respond: ProduceCallback): void {
    const { requestId = 0, acks, partitions } = request;
    if (partitions.length === 0) return respond({ requestId, partitions: [] });
    this.#options.admission.quotas.produce.charge(writer.principal, quotaBytes(request));
    const complete = this.#collectResults(writer, requestId, partitions.length, respond);
    const sequenced = request.resumesProducers ? partitions.map(toSequenced) : undefined;
    const plan: AppendPlan = {
      writer,
      acks,
      usesTopicAcks: request.usesTopicAcks === true,
      sequenced,
      overlapsLeaders: request.overlapsLeaders === true,
      waitsForBusyLog: request.waitsForBusyLog === true,
      deadlineMs: this.#options.clock.now() + Math.min(request.timeoutMs, maxTimeoutMs),
      // A write with `acks=none` never waits, and its producer would not retry it.
      isOverloaded: acks !== 'none' && writer.pending.shouldReject,
      shouldCopy: this.#retention.shouldCopy,
      payload: request.payload ?? noPayload,
      complete: sequenced === undefined ? complete : this.#orderRetries(sequenced, complete),
      nextIndex: 0,
      appendedBytes: 0,
      inspection: undefined,
    };
    if (this.#validationQueue.isWaiting(writer.connection)) return this.#defer(plan, request);
    const obstacle = this.#appendRemaining(plan, request);
    if (obstacle !== undefined) this.#defer(plan, request, obstacle);
  }

  /** Finishes a request asynchronously. After each wait, the write passes every check again. */
  #defer(plan: AppendPlan, request: ProduceRequest, firstObstacle?: Obstacle): void {
    const { clock } = this.#options;
    const giveUpMs = clock.now() + limits.maxValidationWaitMs;
    const finish = async (): Promise<void> => {
      let obstacle = firstObstacle;
      do {
        if (clock.now() >= giveUpMs) plan.isOverloaded = true;
        else if (obstacle !== undefined) await this.#waitFor(obstacle, plan, giveUpMs);
        obstacle = this.#appendRemaining(plan, request);
      } while (obstacle !== undefined);
    };
    if (
      this.#validationQueue.tryAdd(
        plan.writer.connection,
        estimateRequestBytes(request),
        finish,
        plan.writer.principal,
      )
    )
      return;
    plan.isOverloaded = true;
    this.#appendRemaining(plan, request);
  }

  async #waitFor(obstacle: Obstacle, plan: AppendPlan, giveUpMs: number): Promise<void> {
    const { inspector, clock } = this.#options;
    if (obstacle.kind === 'turn') await this.#validationQueue.nextTurn();
    else if (obstacle.kind === 'busy-log') {
      const isFree = await waitUntil(() => !isBusy(obstacle.replica, obstacle.header), {
        clock,
        deadlineMs: Math.min(plan.deadlineMs, giveUpMs),
        pollMs: (elapsedMs) => 1 + elapsedMs / 8,
      });
      plan.isOverloaded = !isFree;
    } else
      plan.inspection = await inspector.inspectInWorker(obstacle.job, plan.writer.principal.name);
  }

  /** Appends or rejects writes in order. Stops at one that has to wait, and returns the reason. */
  #appendRemaining(plan: AppendPlan, { partitions }: ProduceRequest): Obstacle | undefined {
    const turnEnd = plan.nextIndex + writesPerTurn;
    let turnBytes = 0;
    for (
      let write = partitions[plan.nextIndex];
      write !== undefined;
      write = partitions[++plan.nextIndex]
    ) {
      const isTurnOver = plan.nextIndex === turnEnd || turnBytes >= bytesPerTurn;
      if (isTurnOver && !plan.isOverloaded) return { kind: 'turn' };
      if (Buffer.isBuffer(write.data)) turnBytes += write.data.length;
      let { topicId } = write;
      let failure: Failure | undefined;
      try {
        const found = this.#options.admission.findPartition(plan.writer, 'write', write);
        if (found.kind === 'failed') failure = found.failure;
        else {
          const result = this.#append(plan, found, write, plan.nextIndex);
          topicId = found.topic.topicId;
          if (result.kind === 'waiting') return result.obstacle;
          if (result.kind === 'rejected') failure = result.failure;
        }
      } catch (caught) {
        failure = errorToFailure(caught);
      }
      plan.inspection = undefined;
      if (failure !== undefined)
        plan.complete(plan.nextIndex, { topicId, partition: write.partition, failure });
    }
    this.#retention.record(plan.payload, plan.appendedBytes, plan.shouldCopy);
    return undefined;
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

  /** Returns a `complete` that first passes failures through `RetryOrder`. */
  #orderRetries(
    sequenced: readonly (SequencedBatch | undefined)[],
    complete: CompleteWrite,
  ): CompleteWrite {
    return (index, result) => {
      const batch = sequenced[index];
      if (batch === undefined || result.failure === undefined) complete(index, result);
      else
        complete(index, { ...result, failure: this.#retryOrder.onFailure(batch, result.failure) });
    };
  }

  /** Whether the log does not know the write's producer, and should accept its sequence anyway. */
  #mayResume(plan: AppendPlan, replica: Partition, write: PartitionWrite, index: number): boolean {
    const batch = plan.sequenced?.[index];
    if (batch === undefined) return false;
    const { header } = batch;
    // With TV2, every transaction starts at sequence 0.
    if (isTransactional(header) && !write.verifyOnly) return false;
    if (header.baseSequence > 0 && knowsProducer(replica, header)) return false;
    const nowMs = this.#options.clock.now();
    const isNewLeader = replica.leaderEpoch !== 1 && nowMs - replica.roleSinceMs < handoverMs;
    const mayOvertake = plan.overlapsLeaders || isNewLeader;
    return this.#retryOrder.mayResume(batch, { topicId: replica.topicId, mayOvertake, nowMs });
  }

  /** Validates one write and submits it, unless it must wait for something first. */
  #append(
    plan: AppendPlan,
    hosted: HostedPartition,
    write: PartitionWrite,
    index: number,
  ): AppendResult {
    const { admission, partitions, inspector, clock } = this.#options;
    const { topic, replica } = hosted;
    const { data, expectedOffset } = write;
    if (write.guard !== undefined) authorizeLock(admission, plan.writer, 'write', write.guard.name);
    const failure =
      internalTopicFailure(topic.name) ?? checkLeaderEpoch(partitions, write, replica);
    if (failure !== undefined) return rejected(failure);
    const batch = toBatch(data, plan.shouldCopy && !plan.isOverloaded, clock);
    const mayResume = this.#mayResume(plan, replica, write, index);
    // The rest of an overloaded request is rejected in one tick, so it must not be checksummed.
    const unchecked = plan.isOverloaded ? readBatchHeader(batch, 0) : undefined;
    if (unchecked?.kind === 'batch') return rejectBatch(replica, unchecked, overloaded);
    const sent = validateHeader(batch, hosted);
    if (sent.kind === 'error')
      return rejected(createFailure(sent.code, { message: sent.reason, outcome: 'not-written' }));
    if (plan.waitsForBusyLog && isBusy(replica, sent))
      return { kind: 'waiting', obstacle: { kind: 'busy-log', replica, header: sent } };
    const job = { bytes: batch, header: mayResume ? { ...sent, mayResume } : sent };
    const inspection = plan.inspection ?? inspector.tryInline(job);
    if (inspection === undefined) return { kind: 'waiting', obstacle: { kind: 'inspection', job } };
    const header = acceptRecords(job, inspection, hosted, clock.wall());
    if (header.kind === 'error') return rejectBatch(replica, sent, header);

    const endBefore = replica.logEndOffset;
    const { deadlineMs, payload, complete } = plan;
    const acks = (plan.usesTopicAcks && topic.kafkaAcksOne) || plan.acks;
    this.#gate.submit({
      principal: plan.writer.principal,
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
    if (replica.logEndOffset > endBefore && Buffer.isBuffer(data))
      plan.appendedBytes += batch.length;
    return appended;
  }

  /** Passes a batch that has left the gate to its replica, or reports why it was rejected. */
  #finish(append: PlannedAppend, rejection: Failure | undefined): void {
    const { hosted, write, batch, header, index, complete } = append;
    const { replica, topic } = hosted;
    // The epoch may have changed while the batch waited.
    const failure = rejection ?? checkLeaderEpoch(this.#options.partitions, write, replica);
    if (failure !== undefined)
      return complete(index, { topicId: topic.topicId, partition: write.partition, failure });
    const endBefore = replica.logEndOffset;
    replica.produce(batch, header, append, this.#ackCallback(append));
    // The result cannot tell whether the log grew: a duplicate can time out just like a new batch.
    if (replica.logEndOffset > endBefore)
      this.#options.admission.traffic.recordProduce(
        topic.topicId,
        batch.length,
        header.recordCount,
      );
  }

  #ackCallback({
    hosted: {
      topic: { topicId, usesLogAppendTime },
      replica,
    },
    write: { partition, expectedOffset },
    header: { maxTimestamp },
    index,
    complete,
  }: PlannedAppend): (result: ProduceResult) => void {
    return (result) => {
      if (result.kind !== 'failed') {
        const { receipt } = result;
        const { logStartOffset } = replica;
        const logAppendTime = usesLogAppendTime && !receipt.isDuplicate ? maxTimestamp : undefined;
        return complete(index, { topicId, partition, receipt, logStartOffset, logAppendTime });
      }
      const { code, outcome } = result;
      const details = this.#options.partitions.leaderHint({ topicId, topic: '', partition });
      const { logEndOffset } = replica;
      // The loser of a conditional append needs the log end offset to catch up and retry.
      const mismatch = code === 'OFFSET_MISMATCH' && {
        message: `the log was expected to end at offset ${expectedOffset}, but ends at ${logEndOffset}`,
        details: { ...details, logEndOffset },
      };
      const failure = createFailure(code, { outcome, details, ...mismatch });
      complete(index, { topicId, partition, failure });
    };
  }
}

/** Whether a leader is still loading its producer state, or has too much data waiting for the disk. */
function isBusy({ isLeader, log }: Partition, header: BatchHeader): boolean {
  if (!isLeader) return false;
  const verdict = log.checkSequence(header);
  return (
    verdict === undefined || (verdict.kind === 'fresh' && !log.hasCapacityFor(header.byteLength))
  );
}

function knowsProducer({ log }: Partition, header: BatchHeader): boolean {
  const verdict = log.checkSequence(header);
  return verdict?.kind === 'rejected' ? verdict.code !== 'UNKNOWN_PRODUCER' : verdict !== undefined;
}

/** Describes an idempotent producer's write, without retaining its bytes. */
function toSequenced({
  topic,
  topicId,
  partition,
  data,
}: PartitionWrite): SequencedBatch | undefined {
  if (!Buffer.isBuffer(data) || topic.length > limits.maxTopicNameBytes) return undefined;
  const header = readBatchHeader(data, 0);
  if (header.kind !== 'batch' || header.producerId < 0 || header.baseSequence < 0) return undefined;
  return { topic, topicId, partition, header };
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

/** A duplicate is rejected like any other batch, but never as `not-written` (rule 6.9). */
function rejectBatch(
  replica: Partition,
  header: BatchHeader,
  { code, reason }: Omit<UnreadableBatch, 'kind'>,
): AppendResult {
  const isDuplicate = isAlreadyWritten(replica.log.checkSequence(header));
  const outcome = isDuplicate ? 'maybe-written' : 'not-written';
  return rejected(createFailure(code, { message: reason, outcome }));
}

function rejected(failure: Failure): AppendResult {
  return { kind: 'rejected', failure };
}
