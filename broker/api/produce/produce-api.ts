/**
 * The write path. Each partition of a request is one *write*, which passes four stages:
 *
 * 1. Validate: `BatchValidator` checks the batch and its sequence.
 * 2. Admit: `AppendGate` checks it against transactions and locks.
 * 3. Append: `BatchAppender` passes it to the partition's replica.
 * 4. Acknowledge: the replica calls back once the write has met its acks level.
 *
 * Writes succeed or fail independently, and a `PendingResponse` collects their results. A producer's
 * batches are appended in arrival order.
 */

import { HighwaterError } from '../../../proto/model/errors.ts';
import { failureToError } from '../../../proto/model/failure.ts';
import { limits } from '../../../proto/model/limits/limits.ts';
import { producerEpoch } from '../../../proto/model/offset.ts';
import { RetentionDebt } from '../../../proto/model/primitives/buffer-retention.ts';
import { responseDeadline } from '../../../proto/runtime/clock.ts';
import type { ControllerGateway } from '../../cluster/controller-gateway.ts';
import { ProducerIdAllocator } from '../../cluster/producer-id-allocator.ts';
import type { ProducerIdentity } from '../../coordinator/transaction/core/transaction-state.ts';
import { withLeaderHint } from '../hosted-partitions.ts';
import type { ClientStream, RequestContext, StreamSession } from '../request.ts';
import { type AppendCheck, AppendGate } from './append-gate.ts';
import { type AwaitStoredRequest, type AwaitStoredResult, awaitStored } from './await-stored.ts';
import { type AckCheck, BatchAppender } from './batch-appender.ts';
import { BatchValidator } from './batch-validator.ts';
import { RetryOrder } from './core/retry-order.ts';
import { PendingResponse, type ResponseServices } from './pending-response.ts';
import type { ProduceRequest, ProduceResponse } from './produce-request.ts';
import {
  estimateRequestBytes,
  type ProduceCallback,
  ProduceSession,
  quotaBytes,
} from './produce-session.ts';
import { type ProduceStages, RequestRunner, type Writer } from './request-runner.ts';
import { ValidationQueue } from './validation-queue.ts';

export interface ProduceApiOptions
  extends Pick<ProduceStages, 'clock' | 'admission' | 'partitions' | 'inspector'> {
  readonly controller: ControllerGateway;
  readonly appendChecks: readonly AppendCheck[];
  readonly ackCheck: AckCheck;
}

export class ProduceApi {
  readonly #stages: ProduceStages & ResponseServices;
  readonly #producerIds: ProducerIdAllocator;

  constructor(options: ProduceApiOptions) {
    const { clock, admission, partitions, inspector } = options;
    const { traffic } = admission;
    const retryOrder = new RetryOrder();
    const appender = new BatchAppender(partitions, traffic, options.ackCheck);
    this.#stages = {
      ...{ clock, admission, partitions, inspector, traffic, retryOrder },
      validator: new BatchValidator(clock, inspector, retryOrder),
      queue: new ValidationQueue(clock),
      gate: new AppendGate(clock, options.appendChecks, appender, admission),
      retention: new RetentionDebt(),
    };
    this.#producerIds = new ProducerIdAllocator(options.controller);
  }

  produce(context: RequestContext, request: ProduceRequest): Promise<ProduceResponse> {
    if (this.isThrottled(context, request))
      return this.waitForQuota(context, request).then((passed) => this.produce(context, passed));
    const writer = this.#createWriter(context);
    return new Promise((resolve) => this.#produce(writer, request, resolve));
  }

  /** Whether a connection should let its waiting writes finish first, lest further ones be rejected. */
  isBacklogged(connection: string): boolean {
    return this.#stages.queue.isBacklogged(connection);
  }

  /** Opens a pipelined stream of produce requests. Responses are sent in completion order. */
  openSession(
    context: RequestContext,
    stream: ClientStream<ProduceResponse>,
  ): StreamSession<ProduceRequest> {
    const writer = this.#createWriter(context);
    return new ProduceSession(stream, writer, this.#stages.admission.quotas, (request, respond) =>
      this.#produce(writer, request, respond),
    );
  }

  /** Waits until already acknowledged records reach a stronger acknowledgement level. */
  async awaitStored(
    context: RequestContext,
    request: AwaitStoredRequest,
  ): Promise<AwaitStoredResult> {
    const { admission, partitions, clock } = this.#stages;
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
    if (!this.#stages.admission.allowsAny(context, 'write', 'topic'))
      this.#stages.admission.authorize(context, 'idempotent-write', { kind: 'cluster' });
    if (current !== undefined && current.producerEpoch < limits.maxProducerEpoch)
      return { ...current, producerEpoch: producerEpoch(current.producerEpoch + 1) };
    return { producerId: await this.#producerIds.next(), producerEpoch: producerEpoch(0) };
  }

  /** Whether a unary request must go through `waitForQuota`. */
  isThrottled({ principal }: RequestContext, request: ProduceRequest): boolean {
    return (
      request.hasPassedThrottle !== true &&
      this.#stages.admission.quotas.produce.delayMs(principal) > 0
    );
  }

  /** Resolves to a copy of the request that is no longer throttled, or rejects with OVERLOADED. */
  async waitForQuota(context: RequestContext, request: ProduceRequest): Promise<ProduceRequest> {
    const { admission, clock } = this.#stages;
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
      pending: this.#stages.admission.openPendingWrites(context),
    };
  }

  #produce(writer: Writer, request: ProduceRequest, respond: ProduceCallback): void {
    const { requestId = 0, partitions } = request;
    if (partitions.length === 0) return respond({ requestId, partitions: [] });
    this.#stages.admission.quotas.produce.charge(writer.principal, quotaBytes(request));
    const response = new PendingResponse(this.#stages, request, writer.pending, respond);
    new RequestRunner(this.#stages, writer, request, response).run();
  }
}
