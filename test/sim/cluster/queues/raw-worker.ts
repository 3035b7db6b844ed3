/** A worker that makes single calls, without the retries, renewals and routing of the real client. */

import type { TransactionRef } from '../../../../broker/coordinator/transaction/core/transaction-state.ts';
import type { Transaction } from '../../../../client/producer/transaction.ts';
import {
  deliveryService,
  type ReceiveRequest,
  type ReceiveResponse,
  type RefusedRange,
} from '../../../../proto/generated/highwater/v1/delivery.ts';
import type {
  Acknowledgement,
  AcknowledgeType,
} from '../../../../proto/model/coordination/delivery.ts';
import { HighwaterError, isErrorCode } from '../../../../proto/model/errors.ts';
import type { TopicIdPartition } from '../../../../proto/model/ids.ts';
import { invariant } from '../../../../proto/model/invariant.ts';
import type { Offset } from '../../../../proto/model/offset.ts';
import { totalLength } from '../../../../proto/model/primitives/buffer-retention.ts';
import { batchHeaders, crcMatches } from '../../../../proto/records/batch-header.ts';
import { openBatch } from '../../../../proto/records/open-batch.ts';
import type { RpcChannel, RpcConnector, UnaryMethod } from '../../../../proto/runtime/rpc.ts';
import type { SimCluster } from '../sim-cluster.ts';

export interface RawJob {
  readonly offset: Offset;
  readonly attempt: number;
  readonly delivery?: number | undefined;
  readonly value: string;
}

export function acknowledgementOf(
  { offset, attempt, delivery }: Omit<RawJob, 'value'>,
  type: AcknowledgeType,
): Acknowledgement {
  return { firstOffset: offset, lastOffset: offset, attempt, delivery, type };
}

/** The acquired records of a response for one partition. */
export function decodeJobs(response: ReceiveResponse, delivery: number | undefined): RawJob[] {
  const { acquired = [] } = response.partitions[0] ?? {};
  const bytes = Buffer.concat(response.batches);
  const jobs: RawJob[] = [];
  for (const header of batchHeaders(bytes)) {
    const cursor = openBatch(bytes, header);
    invariant(crcMatches(bytes, header) && !('kind' in cursor), 'a received batch is valid');
    while (cursor.next()) {
      const { offset } = cursor;
      const range = acquired.find(
        ({ firstOffset, lastOffset }) => firstOffset <= offset && offset <= lastOffset,
      );
      if (range !== undefined)
        jobs.push({ offset, attempt: range.attempt, delivery, value: String(cursor.value()) });
    }
  }
  return jobs;
}

export function refusalOf(
  refused: readonly RefusedRange[],
  { offset }: RawJob,
): string | undefined {
  return refused.find(
    ({ firstOffset, lastOffset }) => firstOffset <= offset && offset <= lastOffset,
  )?.code;
}

export class RawWorker {
  /** The broker that gets the calls, until `findLeader`. */
  nodeId = 0;
  receivedBytes = 0;
  /** Whether it numbers its deliveries and reports lost ones, like our client and unlike Kafka's. */
  reclaims = false;
  #lastDelivery = 0;
  #lost: number[] = [];
  readonly #cluster: SimCluster;
  readonly #identity: { readonly queue: string; readonly memberId: string };
  readonly #partition: TopicIdPartition;
  readonly #connector: RpcConnector;
  readonly #channels = new Map<number, RpcChannel>();

  constructor(cluster: SimCluster, queue: string, memberId: string, partition: TopicIdPartition) {
    this.#cluster = cluster;
    this.#identity = { queue, memberId };
    this.#partition = partition;
    this.#connector = cluster.clientRuntime(memberId).connector;
    this.findLeader();
  }

  findLeader(): void {
    const { topicId, partition } = this.#partition;
    this.nodeId =
      this.#cluster.image.topics.get(topicId)?.partitions.get(partition)?.leader ?? this.nodeId;
  }

  async receive(limits: Partial<ReceiveRequest> = {}): Promise<RawJob[]> {
    const delivery = this.reclaims ? ++this.#lastDelivery : undefined;
    const request = {
      ...this.#identity,
      partitions: [this.#partition],
      maxRecords: 0,
      maxBytes: 0,
      maxWaitMs: 0,
      delivery,
      lost: this.#lost.length === 0 ? [] : [{ ...this.#partition, deliveries: this.#lost }],
      ...limits,
    };
    if (delivery !== undefined) this.#lost = [...this.#lost.slice(0, 7), delivery];
    const response = await this.#call(deliveryService.receive, request, request.maxWaitMs);
    orThrow(response.partitions[0]);
    this.#lost = [];
    this.receivedBytes += totalLength(response.batches);
    return decodeJobs(response, delivery);
  }

  /** Resolves to the refused ranges. */
  async acknowledge(
    acks: readonly Acknowledgement[],
    transaction?: TransactionRef,
    memberId = this.#identity.memberId,
  ) {
    const acknowledgements = acks.map((ack) => ({ attempt: 0, reason: '', ...ack }));
    const response = await this.#call(deliveryService.acknowledge, {
      ...this.#identity,
      memberId,
      transaction,
      partitions: [{ ...this.#partition, acknowledgements }],
    });
    return orThrow(response.partitions[0])?.refused ?? [];
  }

  /** `beforeCommit` runs once the broker has staged the jobs. It aborts the transaction by throwing. */
  acceptIn(transaction: Transaction, jobs: readonly RawJob[], beforeCommit: () => unknown): void {
    transaction.stage({
      send: async (ref) => {
        const refused = await this.acknowledge(
          jobs.map((job) => acknowledgementOf(job, 'accept')),
          ref,
        );
        if (refused.length > 0)
          throw new HighwaterError('RECORD_NOT_ACQUIRED', 'a job was refused');
        await beforeCommit();
      },
      onCommitted: () => undefined,
    });
  }

  async leave(): Promise<void> {
    await this.#call(deliveryService.releaseWorker, this.#identity);
  }

  #call<Request, Response>(
    method: UnaryMethod<Request, Response>,
    request: NoInfer<Request>,
    maxWaitMs = 0,
  ): Promise<Response> {
    const channel = this.#channels.getOrInsertComputed(this.nodeId, () =>
      this.#connector.connect(`host-${this.nodeId}:9092`, 'queue'),
    );
    return channel
      .unary(method, request, { timeoutMs: maxWaitMs + 1_500 })
      .catch((caught: unknown) => {
        // A host that has lost power never closes its connections.
        if (
          HighwaterError.from(caught).code === 'DEADLINE_EXCEEDED' &&
          this.#channels.delete(this.nodeId)
        )
          void channel.close();
        throw caught;
      });
  }
}

function orThrow<
  Result extends { readonly failure?: { code: string; message: string } | undefined },
>(result: Result | undefined): Result | undefined {
  if (result?.failure === undefined) return result;
  const { code, message } = result.failure;
  throw new HighwaterError(isErrorCode(code) ? code : 'INTERNAL', message);
}
