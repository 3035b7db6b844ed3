/** Translates `ProduceService` to the produce API. */

import type * as wire from '../../../proto/generated/highwater/v1/produce.ts';
import { produceService } from '../../../proto/generated/highwater/v1/produce.ts';
import type { Acks } from '../../../proto/model/acks.ts';
import { offset } from '../../../proto/model/offset.ts';
import type { BrokerApi } from '../../api/broker-api.ts';
import type { ProduceApi } from '../../api/produce/produce-api.ts';
import type {
  PartitionWrite,
  ProduceRequest,
  ProduceResponse,
  WriteResult,
} from '../../api/produce/produce-request.ts';
import type { RequestContext } from '../../api/request.ts';
import type { MethodRouter } from './method-router.ts';

const defaultTimeoutMs = 30_000;

export function produceHandler(api: Pick<ProduceApi, 'produce'>) {
  // Not an async function, whose suspended frame could retain the request until it is acknowledged.
  return (context: RequestContext, request: wire.ProduceRequest): Promise<wire.ProduceResponse> =>
    api.produce(context, decodeRequest(request)).then(encodeResponse);
}

export function registerProduceService(router: MethodRouter, { produce, plain }: BrokerApi): void {
  router.unary(produceService.produce, produceHandler(plain));
  router.stream(produceService.produceStream, {
    open: produce.openSession.bind(produce),
    decode: decodeRequest,
    encode: encodeResponse,
  });
  router.unary(produceService.awaitStored, (context, request) =>
    produce.awaitStored(context, { ...request, acks: decodeAcks(request.acks) }),
  );
  router.unary(produceService.initProducer, (context, { producerId, producerEpoch }) => {
    const isNew = producerId === undefined || producerEpoch === undefined;
    return produce.initProducer(context, isNew ? undefined : { producerId, producerEpoch });
  });
}

function decodeAcks(acks: wire.ProduceRequest['acks']): Acks {
  return acks === 'unspecified' ? 'all' : acks;
}

/**
 * The batches of all partitions are concatenated in `batches`. Each gets a view of its own bytes.
 */
function decodeRequest(request: wire.ProduceRequest): ProduceRequest {
  const bytes = request.batches[0] ?? new Uint8Array();
  const payload = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
  const declaredBytes = request.partitions.reduce((sum, write) => sum + write.batchBytes, 0);
  let start = 0;
  const partitions = request.partitions.map((write): PartitionWrite => {
    const { topicId, topic, partition, leaderEpoch, transactionalId, expectedOffset } = write;
    const data = decodeData(write, payload, start, declaredBytes);
    start += write.batchBytes;
    return {
      topicId,
      topic,
      partition,
      leaderEpoch,
      transactionalId,
      expectedOffset,
      guard: write.guard,
      data,
    };
  });
  const timeoutMs = request.timeoutMs || defaultTimeoutMs;
  return {
    requestId: request.requestId,
    acks: decodeAcks(request.acks),
    timeoutMs,
    partitions,
    payload,
  };
}

/** Rejects ambiguous writes, whose receipt would seem to cover data that was silently dropped. */
function decodeData(
  write: wire.PartitionWrite,
  payload: Buffer,
  start: number,
  declaredBytes: number,
): PartitionWrite['data'] {
  const { partition, records, batchBytes } = write;
  const hasRecords = records.length > 0;
  if (hasRecords && batchBytes > 0)
    return { invalid: `partition ${partition} has both records and batch_bytes; set only one` };
  if (!hasRecords && batchBytes === 0)
    return { invalid: `partition ${partition} has neither records nor batch_bytes; set one` };
  if (declaredBytes < payload.length)
    return {
      invalid: `the batches field has ${payload.length} bytes; expected ${declaredBytes}, the sum of batch_bytes`,
    };
  if (hasRecords) return { records };
  const end = start + batchBytes;
  if (end <= payload.length) return payload.subarray(start, end);
  return {
    invalid: `the batch for partition ${partition} ends at byte ${end}, but the batches field has ${payload.length} bytes`,
  };
}

function encodeResponse({ requestId, partitions }: ProduceResponse): wire.ProduceResponse {
  return { requestId, partitions: partitions.map(encodeResult) };
}

function encodeResult(result: WriteResult): wire.PartitionOutcome {
  const { topicId, partition } = result;
  if (result.failure !== undefined)
    return { topicId, partition, outcome: { kind: 'failure', value: result.failure } };
  const { receipt } = result;
  const value = {
    baseOffset: receipt.baseOffset,
    lastOffset: offset(Math.max(0, receipt.endOffset - 1)),
    leaderEpoch: receipt.leaderEpoch,
    storedBy: [...receipt.storedBy],
    isrSize: receipt.isrSize,
    degraded: receipt.isFallback,
    duplicate: receipt.isDuplicate,
  };
  return { topicId, partition, outcome: { kind: 'receipt', value } };
}
