/**
 * The two ways of keeping aborted records from a consumer. Kafka clients get the stored batches and
 * a list to filter them by. All others get batches that need no knowledge of transactions.
 */

import { type BatchHeader, batchHeaders } from '../../../proto/records/batch-header.ts';
import { isControl } from '../../../proto/records/control-batch.ts';
import { emptyBatch } from '../../../proto/records/empty-batch.ts';
import type { AbortedTransaction } from '../../storage/core/transaction-index.ts';
import type { LogRead } from '../../storage/log/log-reader.ts';
import type { CommittedRead } from '../../storage/log/log-transactions.ts';

/** Replaces markers and aborted batches with empty batches. Records are never copied. */
export function hideTransactions(read: CommittedRead): LogRead {
  return hideBatches(read, (header) => isHidden(header, read));
}

/**
 * Replaces only aborted batches, for a Kafka client that reads from remote storage. Their markers may
 * have been lost in a restore, so listing them could hide the producer's later, committed batches.
 */
export function hideAborted(read: CommittedRead): LogRead {
  const { aborted } = read;
  return aborted === undefined
    ? read
    : hideBatches(read, (header) => !isControl(header) && aborted.find(header) !== undefined);
}

function hideBatches(read: LogRead, hides: (header: BatchHeader) => boolean): LogRead {
  const buffers: Buffer[] = [];
  for (const buffer of read.buffers) {
    let keptFrom = 0;
    for (const header of batchHeaders(buffer)) {
      if (!hides(header)) continue;
      if (header.at > keptFrom) buffers.push(buffer.subarray(keptFrom, header.at));
      buffers.push(emptyBatch(header));
      keptFrom = header.at + header.byteLength;
    }
    if (keptFrom < buffer.length) buffers.push(buffer.subarray(keptFrom));
  }
  const bytes = buffers.reduce((sum, { length }) => sum + length, 0);
  return { buffers, bytes, endOffset: read.endOffset, release: () => read.release() };
}

/**
 * The aborted transactions that have a batch in this read. One that compaction has emptied must not
 * be listed: without its marker, a client would also drop the producer's later, committed batches.
 */
export function listAborts({ buffers, aborted }: CommittedRead): AbortedTransaction[] | undefined {
  if (aborted === undefined) return undefined;
  const headers = buffers.flatMap((buffer) => [...batchHeaders(buffer)]);
  return [...new Set(headers.flatMap((header) => aborted.find(header) ?? []))];
}

/** Joins the lists of consecutive reads, ordered by first offset and without repetitions. */
export function mergeAborts(
  earlier: readonly AbortedTransaction[] | undefined,
  later: readonly AbortedTransaction[] | undefined,
): readonly AbortedTransaction[] | undefined {
  if (later === undefined) return earlier;
  const byStart = new Map(
    [...(earlier ?? []), ...later].map((entry) => [entry.firstOffset, entry]),
  );
  return [...byStart.values()].sort((a, b) => a.firstOffset - b.firstOffset);
}

/** Whether a consumer would get any record from this read. */
export function hasVisibleRecords(read: CommittedRead): boolean {
  return read.buffers.some((buffer) =>
    [...batchHeaders(buffer)].some((header) => header.recordCount > 0 && !isHidden(header, read)),
  );
}

function isHidden(header: BatchHeader, { aborted }: CommittedRead): boolean {
  return isControl(header) || aborted?.find(header) !== undefined;
}
