/**
 * Walks the batches of a sealed segment in the background: in steps of bounded size, at a bounded
 * rate, and until it is told to stop. The file is held open, so a segment that is replaced or removed
 * meanwhile is read to its end all the same.
 */

import { isCompressionLoaded, loadCompression } from '../../proto/records/compression/codecs.ts';
import { type CompressionId, compressionNames } from '../../proto/records/compression-id.ts';
import type { HandlePool } from './handle-pool.ts';
import type { IoPace } from './io-pace.ts';
import type { Pausable } from './pausable.ts';
import { type ScanEnd, type ScannedBatch, scanSegment } from './segment-scan.ts';

/** Bytes between two pauses. */
const stepBytes = 512 * 1024;
/** And time: few bytes may inflate to thousands of times as many, and to millions of records. */
const stepMs = 25;

/** The segment, and what its first batch must continue. */
export interface WalkedSegment {
  readonly path: string;
  readonly bytes: number;
  readonly baseOffset: number;
}

export interface WalkOptions {
  readonly handles: HandlePool;
  readonly pace: IoPace;
  /** Codecs of the batches are loaded before they are visited, as far as they are installed. */
  readonly wantsRecords: boolean;
  /** Called between two steps, when nothing points into the bytes of the last one. */
  afterStep?(): Promise<void>;
}

/** `stopped`: by the visitor or the pace. */
export type WalkEnd = Pick<ScanEnd, 'kind' | 'position' | 'nextOffset' | 'reason'>;

type Wish = 'go-on' | 'stop';

/** Visits every batch, its checksum verified; `stop` ends the walk. A visit that pauses keeps its bytes. */
export async function walkSegment(
  segment: WalkedSegment,
  options: WalkOptions,
  visit: (batch: ScannedBatch) => Wish | Pausable<Wish>,
): Promise<WalkEnd> {
  const missing = new Set<CompressionId>();
  const lease = await options.handles.lease(segment.path, 'write');
  let range = {
    from: 0,
    to: segment.bytes,
    nextOffset: segment.baseOffset as number | undefined,
    epoch: -1,
    checkCrc: true,
    endsUnreadable: true,
  };
  try {
    for (;;) {
      const step = {
        wanted: undefined as CompressionId | undefined,
        wish: 'go-on' as Wish | Pausable<Wish>,
      };
      let before = range;
      let untilMs: number | undefined;
      const end = await scanSegment(lease.handle, range, (batch) => {
        const { compression } = batch.header;
        if (
          options.wantsRecords &&
          !isCompressionLoaded(compression) &&
          !missing.has(compression)
        ) {
          step.wanted = compression;
          before = { ...range, from: batch.position, nextOffset: batch.header.baseOffset };
          return 'stop';
        }
        untilMs ??= options.pace.nowMs + stepMs;
        step.wish = runUntil(visit(batch), options.pace, untilMs);
        if (step.wish !== 'go-on') return 'stop';
        const bytes = batch.position + batch.header.byteLength - range.from;
        return bytes >= stepBytes || options.pace.nowMs >= untilMs ? 'stop' : 'go-on';
      });
      const wish = await finished(step.wish, options.pace);
      await options.afterStep?.();
      await options.pace.take(end.position - range.from);
      if (wish === 'stop' || end.kind === 'bad') return end;
      if (options.pace.isStopped) return { ...end, kind: 'stopped' };
      if (end.kind === 'whole') return end;
      const { wanted } = step;
      if (wanted === undefined) {
        range = { ...range, from: end.position, nextOffset: end.nextOffset, epoch: end.epoch };
      } else {
        // What is not installed is met again, and then visited as it is.
        await loadCompression(compressionNames[wanted]).catch(() => missing.add(wanted));
        range = before;
      }
    }
  } finally {
    lease.release();
  }
}

/** What the visit wishes, or the rest of it when the time is over. */
function runUntil(
  visit: Wish | Pausable<Wish>,
  pace: IoPace,
  untilMs: number,
): Wish | Pausable<Wish> {
  if (typeof visit === 'string') return visit;
  for (;;) {
    const next = visit.next();
    if (next.done === true) return next.value;
    if (pace.nowMs >= untilMs) return visit;
  }
}

/** The rest of a visit, in steps of its own; it is left undone when the pace is stopped. */
async function finished(visit: Wish | Pausable<Wish>, pace: IoPace): Promise<Wish> {
  let rest = visit;
  while (typeof rest !== 'string') {
    await pace.pause(0);
    rest = pace.isStopped ? 'stop' : runUntil(rest, pace, pace.nowMs + stepMs);
  }
  return rest;
}
