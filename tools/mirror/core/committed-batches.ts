/** Selects the batches of a `read_committed` fetch that a consumer would see, without decoding them. */

import { limits } from '../../../proto/model/limits/limits.ts';
import { type BatchHeader, nextBatch } from '../../../proto/records/batch-header.ts';
import { batchMagic, batchPrefixBytes, layout } from '../../../proto/records/batch-layout.ts';
import { isControl, isTransactional } from '../../../proto/records/control-batch.ts';
import { readInt64 } from '../../../proto/records/int64.ts';
import { validateRecords } from '../../../proto/records/open-batch.ts';

/** One partition's part of a fetch response. */
export interface Fetched {
  readonly records: Buffer;
  readonly abortedTransactions:
    | readonly { readonly producerId: number; readonly firstOffset: number }[]
    | null;
}

/** A batch that Highwater cannot store. */
export interface Obstacle {
  readonly reason: string;
  /** The offset after the batch. */
  readonly next: number;
}

export interface CommittedBatches {
  /** Headers within the fetched bytes. */
  readonly headers: readonly BatchHeader[];
  /** Every visible record below this offset is in the batches, or was before the fetch's offset. */
  readonly next: number;
  /** Set if such a batch comes next. */
  readonly obstacle?: Obstacle;
}

/** `from` is the offset of the fetch. `checksRecords` also decompresses each batch, to validate it. */
export function selectCommitted(
  { records, abortedTransactions }: Fetched,
  from: number,
  checksRecords: boolean,
): CommittedBatches {
  const aborts = (abortedTransactions ?? []).toSorted((a, b) => b.firstOffset - a.firstOffset);
  const aborting = new Set<number>();
  const headers: BatchHeader[] = [];
  let next = from;
  // A response may end in a partial batch, which the next fetch returns whole.
  for (let at = 0; hasWholeBatch(records, at); at += batchBytes(records, at)) {
    const header = nextBatch(records, at);
    if (header.kind !== 'batch') {
      const reason = header.kind === 'damaged' ? header.error.reason : 'incomplete batch';
      return { headers, next, obstacle: describeObstacle(records, at, next, reason) };
    }
    while ((aborts.at(-1)?.firstOffset ?? Infinity) <= header.lastOffset)
      aborting.add(aborts.pop()?.producerId ?? -1);
    if (isControl(header)) aborting.delete(header.producerId);
    const isHidden =
      isControl(header) || (isTransactional(header) && aborting.has(header.producerId));
    if (!isHidden && header.recordCount > 0 && header.lastOffset >= from) {
      const checked = checksRecords ? validateRecords(records, header) : undefined;
      if (checked !== undefined && 'kind' in checked)
        return {
          headers,
          next,
          obstacle: { reason: `is unreadable: ${checked.reason}`, next: header.lastOffset + 1 },
        };
      headers.push(header);
    }
    next = Math.max(next, header.lastOffset + 1);
  }
  return { headers, next };
}

export function hasWholeBatch(records: Buffer, at = 0): boolean {
  return at + layout.magic < records.length && at + batchBytes(records, at) <= records.length;
}

function batchBytes(records: Buffer, at: number): number {
  return batchPrefixBytes + records.readInt32BE(at + layout.batchLength);
}

function describeObstacle(records: Buffer, at: number, from: number, damage: string): Obstacle {
  const [bytes, first] = [batchBytes(records, at), readInt64(records, at) ?? 0];
  const following = (last: number): number => Math.max(from, last) + 1;
  // In the old formats, the first field is the last offset.
  if (records[at + layout.magic] !== batchMagic)
    return { reason: 'has the message format from before Kafka 0.11', next: following(first) };
  if (bytes > limits.maxBatchBytes)
    return {
      reason: `has ${bytes} bytes, but Highwater stores at most ${limits.maxBatchBytes}`,
      next: following(first + records.readInt32BE(at + layout.lastOffsetDelta)),
    };
  // Its offsets cannot be trusted, so a skip advances by one.
  return { reason: `is corrupt: ${damage}`, next: following(from) };
}
