/**
 * Hides the empty batches that compaction leaves. Kafka rarely has any, and some of its clients stall
 * on a response of nothing else, or crash if records follow one. An empty batch is therefore sent only
 * alone and if nothing follows it, to move the client's position to the end of the log.
 */

import { batchHeaderBytes, batchPrefixBytes, layout } from '../../../proto/records/batch-layout.ts';
import { type FetchApi, type FetchRequest, totalBatchBytes } from '../../api/fetch/fetch-api.ts';
import type { PartitionData } from '../../api/fetch/partition-reader.ts';
import { nextTurn, type RequestContext } from '../../api/request.ts';

export async function fetchWithoutEmptyBatches(
  api: FetchApi,
  context: RequestContext,
  request: FetchRequest,
): Promise<PartitionData[]> {
  const results = (await api.fetch(context, request)).map(dropEmptyBatches);
  if (!results.some(isInGap)) return results;
  let freeBytes = request.maxBytes - totalBatchBytes(results.filter((data) => !isInGap(data)));
  for (const [index, read] of request.partitions.entries()) {
    for (let data = results[index]; data !== undefined && isInGap(data); data = results[index]) {
      results[index] = { ...data, batches: [], batchBytes: 0 };
      if (freeBytes <= 0) break;
      await nextTurn(context);
      const partitions = [{ ...read, offset: data.nextOffset }];
      const [next] = (
        await api.fetch(context, {
          ...request,
          partitions,
          set: undefined,
          maxWaitMs: 0,
          maxBytes: freeBytes,
        })
      ).map(dropEmptyBatches);
      if (next === undefined) break;
      results[index] = next;
      if (!isInGap(next)) freeBytes -= next.batchBytes;
    }
  }
  return results;
}

/** Whether a filtered result has only an empty batch, although the log continues. */
function isInGap({ batchBytes, caughtUp }: PartitionData): boolean {
  return batchBytes === batchHeaderBytes && !caughtUp;
}

/** Keeps the batches that have records or, if there are none, the last batch. Copies no bytes. */
function dropEmptyBatches(data: PartitionData): PartitionData {
  const kept: Buffer[] = [];
  let lastEmpty: Buffer | undefined;
  for (const buffer of data.batches) {
    let runStart = 0;
    for (let at = 0; at < buffer.length;) {
      const end = at + batchPrefixBytes + buffer.readUInt32BE(at + layout.batchLength);
      if (buffer.readInt32BE(at + layout.recordCount) === 0) {
        if (at > runStart) kept.push(buffer.subarray(runStart, at));
        lastEmpty = buffer.subarray(at, end);
        runStart = end;
      }
      at = end;
    }
    if (runStart < buffer.length) kept.push(runStart === 0 ? buffer : buffer.subarray(runStart));
  }
  if (lastEmpty === undefined) return data;
  const batches = kept.length > 0 ? kept : [lastEmpty];
  return { ...data, batches, batchBytes: batches.reduce((sum, { length }) => sum + length, 0) };
}
