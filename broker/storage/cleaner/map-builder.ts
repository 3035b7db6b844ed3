/** Reads the keys of the dirty part of a log into the map of a pass, as far as the map has room. */
import { attributeBits } from '../../../proto/records/batch-layout.ts';
import { validateRecords } from '../../../proto/records/open-batch.ts';
import type { ScannedBatch } from '../segment-scan.ts';
import {
  mayPauseAt,
  type Pausable,
  type ScannedSegment,
  scanThrottled,
  type ThrottledScanOptions,
} from '../segment-walk.ts';
import type { CompactionPass } from './batch-filter.ts';
import type { OffsetMap } from './core/offset-map.ts';
import { hashKey } from './key-hash.ts';
import { RawRecords } from './raw-records.ts';

/** What is read. */
export interface DirtyPart {
  /** Segments that take part, oldest first. */
  readonly segments: readonly (ScannedSegment & { readonly endOffset: number })[];
  readonly from: number;
}

/** The map is whole up to `mapEnd`; or why the walk ended early. */
export type MapEnd =
  | ({ readonly kind: 'built' } & Pick<CompactionPass, 'mapEnd'>)
  | { readonly kind: 'stopped' }
  | { readonly kind: 'damaged'; readonly path: string; readonly reason: string };

/** Fills the map. */
export async function buildOffsetMap(
  map: OffsetMap,
  dirty: DirtyPart,
  options: ThrottledScanOptions,
): Promise<MapEnd> {
  let mapEnd = dirty.from;
  for (const segment of dirty.segments) {
    if (segment.endOffset <= dirty.from) continue;
    let fullAt: number | undefined;
    const end = await scanThrottled(segment, options, function* (batch): Pausable<
      'continue' | 'stop'
    > {
      if (batch.header.lastOffset < dirty.from) return 'continue';
      fullAt = yield* putKeys(map, batch, dirty.from);
      mapEnd = fullAt ?? batch.header.lastOffset + 1;
      return fullAt === undefined ? 'continue' : 'stop';
    });
    if (fullAt !== undefined) break;
    if (end.kind === 'stopped') return { kind: 'stopped' };
    if (end.kind === 'bad') {
      return { kind: 'damaged', path: segment.path, reason: end.reason ?? 'bad bytes' };
    }
  }
  return { kind: 'built', mapEnd };
}

/** The offset of the first record that found no room; undefined if all did. */
function* putKeys(
  map: OffsetMap,
  { header, chunk }: ScannedBatch,
  from: number,
): Pausable<number | undefined> {
  const isControl = (header.attributes & attributeBits.control) !== 0;
  if (header.recordCount === 0 || isControl) return undefined;
  const span = validateRecords(chunk, header);
  if ('kind' in span) return undefined;
  const records = new RawRecords(span, header.recordCount);
  for (let index = 0; records.next(); index++) {
    if (mayPauseAt(index)) yield;
    const offset = header.baseOffset + records.offsetDelta;
    const key = offset < from ? undefined : records.key();
    if (key !== undefined && !map.put(hashKey(key), offset)) return offset;
  }
  return undefined;
}
