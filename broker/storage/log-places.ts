/** Finds places in a log: by offset, through the sparse index and then along the heads of batches. */
import { invariant } from '../../proto/model/invariant.ts';
import { type Offset, offset } from '../../proto/model/offset.ts';
import type { HandlePool } from './handle-pool.ts';
import type { LogPosition } from './log-record.ts';
import type { Segment } from './segment.ts';
import { ignoreUnreadable, scanFile } from './segment-scan.ts';
import type { SegmentSet } from './segment-set.ts';

/** Where the written log ends. */
export function writtenPlace({ active }: SegmentSet): LogPosition {
  return { offset: active.endOffset, segmentBase: active.baseOffset, position: active.bytes };
}

/**
 * The place of the batch that holds an offset, or of the log end. With `stopAtUnreadable` it may be the place
 * before that which the disk cannot read: only for a log that is known to be damaged.
 */
export async function findPosition(
  handles: HandlePool,
  segments: SegmentSet,
  at: Offset,
  stopAtUnreadable = false,
): Promise<LogPosition> {
  const segment = segments.floor(at);
  invariant(segment !== undefined, `offset ${at} is not below the oldest segment`);
  if (at >= segment.endOffset) {
    return { offset: segment.endOffset, segmentBase: segment.baseOffset, position: segment.bytes };
  }
  // A segment that cannot be read whole has no index, and is looked through from its beginning.
  const known = await segments.entryFor(segment, at).catch(ignoreUnreadable);
  const entry = known ?? { offset: segment.baseOffset, position: 0 };
  return scanTo(handles, segment, { entry, at, stopAtUnreadable });
}

async function scanTo(
  handles: HandlePool,
  segment: Segment,
  search: {
    readonly entry: { offset: number; position: number };
    readonly at: Offset;
    readonly stopAtUnreadable: boolean;
  },
): Promise<LogPosition> {
  const { entry, at, stopAtUnreadable } = search;
  let found: LogPosition | undefined;
  const range = {
    from: entry.position,
    to: segment.bytes,
    nextOffset: entry.offset,
    epoch: -1,
    checkCrc: false,
    stopAtUnreadable,
  };
  const end = await scanFile(handles, segment.path, range, ({ header, position }) => {
    if (header.lastOffset < at) return 'continue';
    found = { offset: header.baseOffset, segmentBase: segment.baseOffset, position };
    return 'stop';
  });
  // Heads below the place are damaged: the place is where the good ones end.
  const reached = offset(end.nextOffset ?? segment.baseOffset);
  return found ?? { offset: reached, segmentBase: segment.baseOffset, position: end.position };
}

/** So many bytes of a segment lie below a place. */
export function bytesBelow(
  segment: { readonly baseOffset: number; readonly bytes: number },
  place: LogPosition,
): number {
  if (segment.baseOffset === place.segmentBase) return place.position;
  return segment.baseOffset < place.segmentBase ? segment.bytes : 0;
}
