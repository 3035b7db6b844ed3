import { limits } from '../../../proto/model/limits/limits.ts';
import { readBatchHeader } from '../../../proto/records/batch-header.ts';
import type { Clock } from '../../../proto/runtime/clock.ts';
import type { PendingWrites } from '../admission.ts';
import type { TrafficStats } from '../traffic.ts';
import type { RetryOrder, SequencedBatch } from './core/retry-order.ts';
import type { PartitionWrite, ProduceRequest, WriteResult } from './produce-request.ts';
import type { ProduceCallback } from './produce-session.ts';

export interface ResponseServices {
  readonly clock: Clock;
  readonly traffic: TrafficStats;
  readonly retryOrder: RetryOrder;
}

/**
 * Collects the results of a produce request's writes, and responds after the last of them.
 *
 * It must not retain the request, whose decoded records can be many times larger than their bytes.
 */
export class PendingResponse {
  readonly startMs: number;
  /** By write, the batches that `RetryOrder` follows. */
  readonly sequenced: readonly (SequencedBatch | undefined)[] | undefined;
  readonly #services: ResponseServices;
  readonly #pending: PendingWrites;
  readonly #respond: ProduceCallback;
  readonly #requestId: number;
  readonly #results: WriteResult[] = [];
  #remaining: number;

  /** Counts the request's writes as pending until the response. */
  constructor(
    services: ResponseServices,
    { requestId = 0, partitions, policy }: ProduceRequest,
    pending: PendingWrites,
    respond: ProduceCallback,
  ) {
    this.startMs = services.clock.now();
    this.sequenced = policy?.resumes === undefined ? undefined : partitions.map(toSequenced);
    this.#services = services;
    this.#pending = pending;
    this.#respond = respond;
    this.#requestId = requestId;
    this.#remaining = partitions.length;
    pending.add(partitions.length);
  }

  complete(index: number, result: WriteResult): void {
    const { clock, traffic, retryOrder } = this.#services;
    const batch = this.sequenced?.[index];
    this.#results[index] =
      batch === undefined || result.failure === undefined
        ? result
        : { ...result, failure: retryOrder.onFailure(batch, result.failure) };
    if (--this.#remaining > 0) return;
    this.#pending.complete(this.#results.length);
    traffic.produceMs.observe(clock.now() - this.startMs);
    this.#respond({ requestId: this.#requestId, partitions: this.#results });
  }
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
