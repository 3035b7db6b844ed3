/** Finds records by timestamp. The log's index finds a batch, and only that batch is decoded. */

import { type Offset, offset } from '../../../proto/model/offset.ts';
import { nextBatch } from '../../../proto/records/batch-header.ts';
import type { Partition } from '../../replication/partition.ts';
import type { BatchInspector } from '../../storage/compression/batch-inspector.ts';
import type { TimedOffset } from '../../storage/compression/inspection.ts';

export interface SearchScope {
  readonly replica: Partition;
  readonly inspector: BatchInspector;
  readonly principal: string;
  /** Records at or above this offset are ignored. */
  readonly upTo: Offset;
}

/** Finds the first record with a timestamp of at least `timestamp`. */
export async function findByTimestamp(
  { replica, inspector, principal, upTo }: SearchScope,
  timestamp: number,
): Promise<TimedOffset | undefined> {
  for (let from = replica.reader.logStartOffset; from < upTo;) {
    const batch = await replica.reader.findTimestamp(timestamp, from, upTo);
    if (batch === undefined) break;
    const bytes = await readBatchAt(replica, batch.offset, upTo);
    if (bytes === undefined) {
      from = offset(Math.max(batch.offset + 1, replica.reader.logStartOffset));
      continue;
    }
    const header = nextBatch(bytes, 0);
    if (header.kind !== 'batch') return batch;
    const result = await inspector.inspect(
      { bytes, header, find: { ...batch, timestamp } },
      principal,
    );
    // The start of an undecodable batch may be too early, but it skips nothing.
    if (result.kind === 'error') return batch;
    if (result.found !== undefined) return result.found;
    // The matching record was compacted away or deleted.
    from = offset(header.lastOffset + 1);
  }
  return undefined;
}

/**
 * Finds the first record with the largest timestamp, by bisection. The index's own maximum would not
 * do, because it includes deleted and uncommitted records.
 */
export async function findMaxTimestamp(scope: SearchScope): Promise<TimedOffset | undefined> {
  let best = await findByTimestamp(scope, 0);
  let upperBound = Number.MAX_SAFE_INTEGER;
  while (best !== undefined && best.timestamp < upperBound) {
    const middle = best.timestamp + Math.ceil((upperBound - best.timestamp) / 2);
    const found = await findByTimestamp(scope, middle);
    if (found === undefined) upperBound = middle - 1;
    else best = found;
  }
  return best;
}

/** Returns undefined if retention has deleted the batch in the meantime. */
async function readBatchAt(
  replica: Partition,
  at: Offset,
  upTo: Offset,
): Promise<Buffer | undefined> {
  try {
    return (await replica.reader.read({ from: at, maxBytes: 1, upTo })).buffers[0];
  } catch (error) {
    if (at < replica.reader.logStartOffset) return undefined;
    throw error;
  }
}
