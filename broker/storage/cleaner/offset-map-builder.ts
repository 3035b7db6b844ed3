/** Builds a compaction pass's map from each key in the dirty section to its latest offset. */

import { randomFillSync } from 'node:crypto';
import { isControl } from '../../../proto/records/control-batch.ts';
import { OffsetMap, type OffsetMapSize } from '../core/offset-map.ts';
import type { AbortedRanges } from '../core/transaction-index.ts';
import type { ScannedBatch } from '../segment/segment-scan.ts';
import { type BatchCodec, digestKey, isLongKey } from './batch-codec.ts';
import { RawRecords } from './batch-rewrite.ts';
import {
  mayPauseAt,
  type Pausable,
  type ScannedSegment,
  scanThrottled,
  type ThrottledScanOptions,
} from './throttled-scan.ts';

export interface DirtySection {
  /** Oldest first. */
  readonly segments: readonly (ScannedSegment & { readonly endOffset: number })[];
  readonly from: number;
  readonly codec: BatchCodec;
  /** Aborted records are left out of the map, or they would supersede committed ones. */
  readonly aborted: AbortedRanges;
}

/** If built, the map covers the dirty records below `mapEnd`. */
export type MapBuildResult =
  | { readonly kind: 'built'; readonly mapEnd: number }
  | { readonly kind: 'stopped' }
  | { readonly kind: 'damaged'; readonly path: string; readonly reason: string };

/** Adds keys until the dirty section ends or the map is full. */
export async function buildOffsetMap(
  map: OffsetMap,
  dirty: DirtySection,
  options: ThrottledScanOptions,
): Promise<MapBuildResult> {
  let mapEnd = dirty.from;
  for (const segment of dirty.segments) {
    if (segment.endOffset <= dirty.from) continue;
    let fullAt: number | undefined;
    const end = await scanThrottled(segment, options, function* (batch): Pausable<
      'continue' | 'stop'
    > {
      if (batch.header.lastOffset < dirty.from) return 'continue';
      if (dirty.aborted.find(batch.header) === undefined)
        fullAt = yield* putKeys(map, batch, dirty);
      mapEnd = fullAt ?? batch.header.lastOffset + 1;
      return fullAt === undefined ? 'continue' : 'stop';
    });
    if (fullAt !== undefined) break;
    if (end.kind === 'stopped') return { kind: 'stopped' };
    if (end.kind === 'bad' || end.nextOffset !== segment.endOffset) {
      return {
        kind: 'damaged',
        path: segment.path,
        reason: end.reason ?? 'unexpected end of file',
      };
    }
  }
  return { kind: 'built', mapEnd };
}

/** Returns the offset of the first record that did not fit in the map, if any. */
function* putKeys(
  map: OffsetMap,
  { header, chunk }: ScannedBatch,
  { from, codec }: DirtySection,
): Pausable<number | undefined> {
  if (header.recordCount === 0 || isControl(header)) return undefined;
  const span = yield* codec.open(chunk, header);
  if (span === undefined) return undefined;
  const records = new RawRecords(span, header.recordCount);
  for (let index = 0; records.next(); index++) {
    if (mayPauseAt(index)) yield;
    const offset = header.baseOffset + records.offsetDelta;
    const key = offset < from ? undefined : records.key();
    if (key === undefined) continue;
    if (!map.put(isLongKey(key) ? yield* digestKey(key) : key, offset)) return offset;
  }
  return undefined;
}

/** Real randomness is safe for simulation here, since no result depends on the hash values. */
export function createOffsetMap(size: OffsetMapSize): OffsetMap {
  return new OffsetMap(size, randomFillSync(new Int32Array(4)));
}
