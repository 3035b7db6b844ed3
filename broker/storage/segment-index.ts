/**
 * Where the index of a segment comes from: the store, or else the heads of its batches. These are read only
 * for somebody who needs them, since that takes as long as reading the segment.
 */
import { batchHeaderBytes, layout } from '../../proto/records/batch-layout.ts';
import { readInt64 } from '../../proto/records/int64.ts';
import { type IndexEntry, SparseIndex } from './core/sparse-index.ts';
import type { IndexedSegment } from './index-store.ts';
import type { LogContext } from './log-context.ts';
import type { LogKey } from './log-key.ts';
import type { Segment } from './segment.ts';
import { ignoreUnreadable, readFully, scanFile } from './segment-scan.ts';

/** Segments of a directory that are read for their index at one time: each takes a MiB, and a thread. */
export const maxConcurrentIndexScans = 4;

/** Which log, and what it needs of its directory. */
export type IndexPlace = Pick<LogContext, 'handles' | 'indexes' | 'indexScans'> & {
  readonly key: LogKey;
};

/** As much of the index as is there without reading the segment. */
export function knownIndex({ indexes, key }: IndexPlace, segment: Segment): SparseIndex {
  if (segment.kind === 'active') return segment.index;
  if (segment.index === undefined) {
    segment.index = indexes.load(key, segment) ?? SparseIndex.startingAt(segment.bytes);
    indexes.markEvictable(segment);
  }
  return segment.index;
}

/** The index with which a segment is written on. It rolls by the time of its first batch. */
export async function indexToGoOn(
  { handles, indexes, key }: IndexPlace,
  segment: IndexedSegment & { readonly path: string },
): Promise<SparseIndex> {
  if (segment.bytes === 0) return new SparseIndex();
  const stored = indexes.load(key, segment);
  if (stored !== undefined) return stored;
  const head = Buffer.alloc(batchHeaderBytes);
  const lease = await handles.lease(segment.path, 'write');
  const count = await readFully(lease.handle, head, 0)
    .catch(ignoreUnreadable)
    .finally(() => lease.release());
  const first = count === head.length ? readInt64(head, layout.maxTimestamp) : undefined;
  return SparseIndex.startingAt(segment.bytes, first);
}

/** Makes the index of a segment reach back to one of its batches; false if it did already. */
export async function extendIndex(
  place: IndexPlace,
  segment: Segment,
  from: IndexEntry,
): Promise<boolean> {
  const index = knownIndex(place, segment);
  if (index.indexedFrom <= from.position) return false;
  await place.indexScans.run(async () => {
    for (let to = index.indexedFrom; to > from.position; to = index.indexedFrom) {
      const front = await readIndex(place, segment, { from, to });
      // Otherwise somebody was quicker, or the segment was cut.
      if (index.indexedFrom === to) index.prepend(front);
    }
  });
  return true;
}

async function readIndex(
  { handles }: IndexPlace,
  { path, kind }: Segment,
  { from, to }: { readonly from: IndexEntry; readonly to: number },
): Promise<SparseIndex> {
  const index = SparseIndex.startingAt(from.position);
  const heads = { nextOffset: from.offset, epoch: -1, checkCrc: false };
  // What the disk cannot read of the active one keeps nobody from cutting it there.
  const range = { from: from.position, to, stopAtUnreadable: kind === 'active', ...heads };
  await scanFile(handles, path, range, ({ header, position }) => {
    const { baseOffset, byteLength: bytes, maxTimestamp } = header;
    index.add({ baseOffset, position, bytes, maxTimestamp });
    return 'continue';
  });
  return index;
}
