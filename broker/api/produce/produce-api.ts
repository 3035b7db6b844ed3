/**
 * The write path. Each partition of a request is validated, appended and acknowledged
 * independently, and the response is ready when the last one completes. A producer's batches are
 * appended in arrival order: synchronously, unless one has to wait in the `ValidationQueue` for its
 * records to be decompressed or for a busy log, or at the `AppendGate` for a coordinator.
 *
 * This file takes a request through its writes. `BatchAppender` handles each of them, and
 * `PendingResponse` collects the results.
 */

import { HighwaterError } from '../../../proto/model/errors.ts';
import { errorToFailure, type Failure, failureToError } from '../../../proto/model/failure.ts';
import { limits } from '../../../proto/model/limits/limits.ts';
import { producerEpoch } from '../../../proto/model/offset.ts';
import { RetentionDebt } from '../../../proto/model/primitives/buffer-retention.ts';
import { responseDeadline } from '../../../proto/runtime/clock.ts';
import { type Lane } from '../../../proto/runtime/scheduler.ts';
import { waitUntil } from '../../../proto/runtime/wait-until.ts';
import type { ControllerGateway } from '../../cluster/controller-gateway.ts';
import { ProducerIdAllocator } from '../../cluster/producer-id-allocator.ts';
import type { ProducerIdentity } from '../../coordinator/transaction/core/transaction-state.ts';
import type { Principal } from '../../security/authenticator.ts';
import type { PendingWrites } from '../admission.ts';
import { withLeaderHint } from '../hosted-partitions.ts';
import type { ClientStream, RequestContext, StreamSession } from '../request.ts';
import type { AckCheck, AppendCheck } from './append-gate.ts';
import { type AwaitStoredRequest, type AwaitStoredResult, awaitStored } from './await-stored.ts';
import {
  type AppenderOptions,
  type AppendPlan,
  BatchAppender,
  isBusy,
  type Obstacle,
} from './batch-appender.ts';
import { RetryOrder } from './core/retry-order.ts';
import { PendingResponse, type ResponseServices } from './pending-response.ts';
import type { ProduceRequest, ProduceResponse } from './produce-request.ts';
import {
  estimateRequestBytes,
  type ProduceCallback,
  ProduceSession,
  quotaBytes,
} from './produce-session.ts';
import { ValidationQueue } from './validation-queue.ts';

export interface ProduceApiOptions extends AppenderOptions {
  readonly controller: ControllerGateway;
}

/** What a pending write may keep. The full context would retain the connection via its signal. */
interface Writer {
  readonly principal: Principal;
  readonly connection: string;
  readonly pending: PendingWrites;
}

const maxTimeoutMs = 120_000;
/**
 * A request that exceeds one of these continues in a later turn. A smaller one never yields, because all
 * later requests of its connection would have to queue behind it.
 *
 * The time is well below a tick's budget, because storing and replicating the writes costs several times
 * as much, on the followers too. A log's first write is also several times slower than its later ones.
 */
const turn = { writes: 1024, bytes: 4 * 1024 * 1024, ms: 10 };
const writesPerClockCheck = 64;
const noPayload = Buffer.alloc(0);

export class ProduceApi {
  readonly #options: ProduceApiOptions;
  readonly #appender: BatchAppender;
  readonly #responseServices: ResponseServices;
  /**
   * A batch is appended as a view that retains its whole request, but the tail cache counts only
   * the batch. After a request that was mostly padding, rejections or duplicates, later batches are
   * copied.
   */
  readonly #retention = new RetentionDebt();
  readonly #validationQueue: ValidationQueue;
  readonly #producerIds: ProducerIdAllocator;

  constructor(options: ProduceApiOptions) {
    this.#options = options;
    this.#producerIds = new ProducerIdAllocator(options.controller);
    this.#validationQueue = new ValidationQueue(options.clock);
    const retryOrder = new RetryOrder();
    this.#appender = new BatchAppender(options, retryOrder);
    this.#responseServices = {
      clock: options.clock,
      traffic: options.admission.traffic,
      retryOrder,
    };
  }

  /** Adds a check that every new batch must pass on the leader. */
  addCheck(check: AppendCheck): void {
    this.#appender.addCheck(check);
  }

  /** Sets the check that a transactional batch must pass before it is acknowledged. */
  setAckCheck(check: AckCheck): void {
    this.#appender.ackCheck = check;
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
    const response = new PendingResponse(this.#responseServices, request, writer.pending, respond);
    const plan: AppendPlan = {
      writer,
      request,
      response,
      deadlineMs: response.startMs + Math.min(request.timeoutMs, maxTimeoutMs),
      // A write with `acks=none` never waits, and its producer would not retry it.
      isOverloaded: acks !== 'none' && writer.pending.shouldReject,
      shouldCopy: this.#retention.shouldCopy,
      payload: request.payload ?? noPayload,
      nextIndex: 0,
      appendedBytes: 0,
      inspection: undefined,
    };
    if (this.#validationQueue.isWaiting(writer.connection)) return this.#defer(plan);
    const obstacle = this.#appendRemaining(plan);
    if (obstacle !== undefined) this.#defer(plan, obstacle);
  }

  /** Finishes a request asynchronously. After each wait, the write passes every check again. */
  #defer(plan: AppendPlan, firstObstacle?: Obstacle): void {
    const { clock } = this.#options;
    const giveUpMs = clock.now() + limits.maxValidationWaitMs;
    const finish = async (lane: Lane): Promise<void> => {
      let obstacle = firstObstacle;
      do {
        if (clock.now() >= giveUpMs) plan.isOverloaded = true;
        else if (obstacle?.kind === 'turn') await lane.yield();
        else if (obstacle !== undefined) await this.#waitFor(obstacle, plan, giveUpMs);
        obstacle = this.#appendRemaining(plan);
      } while (obstacle !== undefined);
    };
    const { connection, principal } = plan.writer;
    if (
      this.#validationQueue.tryAdd(
        connection,
        estimateRequestBytes(plan.request),
        finish,
        principal,
      )
    )
      return;
    plan.isOverloaded = true;
    this.#appendRemaining(plan);
  }

  async #waitFor(
    obstacle: Exclude<Obstacle, { kind: 'turn' }>,
    plan: AppendPlan,
    giveUpMs: number,
  ): Promise<void> {
    const { inspector, clock } = this.#options;
    if (obstacle.kind === 'busy-log') {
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
  #appendRemaining(plan: AppendPlan): Obstacle | undefined {
    const { partitions } = plan.request;
    const { clock } = this.#options;
    // The simulator has no large requests, so it ends the turns of small ones.
    const isPreempted = partitions.length > 1 && clock.preempt?.() !== undefined;
    const firstIndex = plan.nextIndex;
    const endMs = partitions.length > writesPerClockCheck ? clock.now() + turn.ms : Infinity;
    let turnBytes = 0;
    for (
      let write = partitions[plan.nextIndex];
      write !== undefined;
      write = partitions[++plan.nextIndex]
    ) {
      const writes = plan.nextIndex - firstIndex;
      const isTurnOver =
        writes === (isPreempted ? 1 : turn.writes) ||
        turnBytes >= turn.bytes ||
        (writes > 0 && writes % writesPerClockCheck === 0 && clock.now() >= endMs);
      if (isTurnOver && !plan.isOverloaded) return { kind: 'turn' };
      if (Buffer.isBuffer(write.data)) turnBytes += write.data.length;
      let { topicId } = write;
      let failure: Failure | undefined;
      try {
        const found = this.#options.admission.findPartition(plan.writer, 'write', write);
        if (found.kind === 'failed') failure = found.failure;
        else {
          const result = this.#appender.append(plan, found, write);
          topicId = found.topic.topicId;
          if (result.kind === 'waiting') return result.obstacle;
          if (result.kind === 'rejected') failure = result.failure;
        }
      } catch (caught) {
        failure = errorToFailure(caught);
      }
      plan.inspection = undefined;
      if (failure !== undefined)
        plan.response.complete(plan.nextIndex, { topicId, partition: write.partition, failure });
    }
    this.#retention.record(plan.payload, plan.appendedBytes, plan.shouldCopy);
    return undefined;
  }
}
