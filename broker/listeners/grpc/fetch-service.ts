/** Translates `FetchService` to the fetch and offsets APIs. */

import type * as wire from '../../../proto/generated/highwater/v1/fetch.ts';
import { fetchService } from '../../../proto/generated/highwater/v1/fetch.ts';
import type { Failure } from '../../../proto/model/failure.ts';
import { limits } from '../../../proto/model/limits/limits.ts';
import type { BrokerApi } from '../../api/broker-api.ts';
import { type FetchApi, totalBatchBytes } from '../../api/fetch/fetch-api.ts';
import type { OffsetQuery } from '../../api/fetch/offsets-api.ts';
import {
  type PartitionData,
  partitionOverheadBytes,
  type ReadLevel,
} from '../../api/fetch/partition-reader.ts';
import { bareResultBytes, failureDetailBytes, type RequestContext } from '../../api/request.ts';
import type { MethodRouter } from './method-router.ts';

const defaultMaxBytes = 1024 * 1024;
const spareFailureBytes = 32 * 1024;

export function fetchHandler(fetch: FetchApi) {
  return async (
    context: RequestContext,
    request: wire.FetchRequest,
  ): Promise<wire.FetchResponse> => {
    const results = await fetch.fetch(context, {
      ...request,
      level: decodeLevel(request.level) ?? 'session',
      maxBytes: request.maxBytes || defaultMaxBytes,
      maxResponseBytes: limits.maxClientMessageBytes,
      onDenied: 'fail-request',
    });
    return encodeResponse(
      fitFailures(results, limits.maxClientMessageBytes - totalBatchBytes(results)),
    );
  };
}

export function registerFetchService(
  router: MethodRouter,
  { fetch, plain, offsets }: BrokerApi,
): void {
  router.unary(fetchService.fetch, fetchHandler(fetch));
  router.unary(fetchService.fetchRecords, async (context, request) => {
    const results = await plain.fetch(context, {
      ...request,
      level: decodeLevel(request.level) ?? 'leader',
      maxBytes: request.maxBytes || defaultMaxBytes,
    });
    // Records leave this much space per partition, and stock clients accept slightly more in total.
    const reservedBytes = results.length * partitionOverheadBytes + spareFailureBytes;
    return {
      partitions: fitFailures(results, Math.min(reservedBytes, limits.maxClientMessageBytes)),
    };
  });
  router.stream(fetchService.fetchStream, {
    open: fetch.openSession.bind(fetch),
    decode: (request) => ({
      ...request,
      level: decodeLevel(request.level),
      maxMessageBytes: Math.min(request.maxMessageBytes, limits.maxRpcMessageBytes) || undefined,
    }),
    encode: encodeResponse,
  });
  router.unary(fetchService.listOffsets, async (context, { partitions, level }) => {
    const results = await offsets.list(
      context,
      partitions.map(decodeQuery),
      decodeLevel(level) ?? 'session',
    );
    return { partitions: fitFailures(results, limits.maxClientMessageBytes) };
  });
}

function decodeLevel(level: wire.ReadLevel): ReadLevel | undefined {
  return level === 'unspecified' ? undefined : level;
}

function decodeQuery({ at, ...query }: wire.OffsetQuery): OffsetQuery {
  const target = at?.kind === 'timestamp' ? at.value : (at?.kind ?? 'latest');
  return { target, ...query };
}

/** On the wire, the batches of all partitions follow each other in one field. */
function encodeResponse(partitions: readonly PartitionData[]): wire.FetchResponse {
  return { partitions, batches: partitions.flatMap(({ batches }) => batches) };
}

/** Keeps every result, but reduces failures to their code once `maxBytes` is used up. */
function fitFailures<Result extends { readonly failure?: Failure }>(
  results: readonly Result[],
  maxBytes: number,
): Result[] {
  let remaining = maxBytes - results.length * bareResultBytes;
  return results.map((result) => {
    remaining -= failureDetailBytes(result.failure);
    if (remaining >= 0 || result.failure === undefined) return result;
    return { ...result, failure: { ...result.failure, message: '', details: new Map() } };
  });
}
