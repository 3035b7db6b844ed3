/**
 * Scans a segment in the background, in short rate-limited steps. The file stays open throughout,
 * so the scan completes even if the segment is replaced or deleted in the meantime.
 */

import { isCompressionLoaded, loadCompression } from '../../../proto/records/compression/codecs.ts';
import { type CompressionId, compressionNames } from '../../../proto/records/compression-id.ts';
import type { Clock } from '../../../proto/runtime/clock.ts';
import { sleep } from '../../../proto/runtime/sleep.ts';
import { TimeSlice } from '../../../proto/runtime/time-slicing.ts';
import type { TokenBucket } from '../../../proto/runtime/token-bucket.ts';
import type { HandlePool } from '../segment/handle-pool.ts';
import {
  type ScannedBatch,
  type ScanRange,
  type ScanResult,
  scanSegment,
} from '../segment/segment-scan.ts';

/** A step is limited in time too, because a few bytes can decompress to millions of records. */
const stepLimits = { maxBytes: 512 * 1024, maxMs: 25 };

/** Work that yields wherever it may be suspended. The scan decides whether to suspend it. */
export type Pausable<Result> = Generator<undefined, Result, undefined>;

/** True once every 1,024 records, which take a few milliseconds to process. */
export function mayPauseAt(recordIndex: number): boolean {
  return recordIndex % 1_024 === 1_023;
}

export interface ScannedSegment {
  readonly path: string;
  readonly bytes: number;
  readonly baseOffset: number;
}

export interface ThrottledScanOptions {
  readonly handles: HandlePool;
  readonly clock: Clock;
  /** Limits the bytes read per second. Closing it stops the scan. */
  readonly throttle: TokenBucket;
  /** Whether to load each batch's compression codec, if installed, before visiting the batch. */
  readonly loadCodecs: boolean;
  /** Called between steps, when nothing references the previous step's bytes. */
  afterStep?(): Promise<void>;
}

type Decision = 'continue' | 'stop';
type Visit = Decision | Pausable<Decision>;

/** Verifies and visits every batch. A batch's bytes stay valid while its visit is suspended. */
export async function scanThrottled(
  segment: ScannedSegment,
  options: ThrottledScanOptions,
  visit: (batch: ScannedBatch) => Visit,
): Promise<ScanResult> {
  const { throttle, clock } = options;
  const unavailable = new Set<CompressionId>();
  const mustLoad = (codec: CompressionId): boolean =>
    options.loadCodecs && !isCompressionLoaded(codec) && !unavailable.has(codec);
  const lease = await options.handles.lease(segment.path, 'write');
  let range: ScanRange = {
    from: 0,
    to: segment.bytes,
    nextOffset: segment.baseOffset,
    epoch: -1,
    checkCrc: true,
    stopAtUnreadable: true,
  };
  try {
    for (;;) {
      const step: { visit: Visit; needsCodec?: ScannedBatch } = { visit: 'continue' };
      let slice: TimeSlice | undefined;
      const end = await scanSegment(lease.handle, range, (batch) => {
        if (mustLoad(batch.header.compression)) {
          step.needsCodec = batch;
          return 'stop';
        }
        slice ??= new TimeSlice(clock, stepLimits);
        step.visit = runSlice(visit(batch), slice);
        slice.spend(1, batch.header.byteLength);
        return step.visit !== 'continue' || slice.isExhausted ? 'stop' : 'continue';
      });
      const decision = await finishVisit(step.visit, options);
      await options.afterStep?.();
      await throttle.take(end.position - range.from);
      if (decision === 'stop' || end.kind === 'bad') return end;
      if (throttle.isClosed) return { ...end, kind: 'stopped' };
      if (end.kind === 'whole') return end;
      if (step.needsCodec === undefined) {
        range = { ...range, from: end.position, nextOffset: end.nextOffset, epoch: end.epoch };
      } else {
        // Resume at the same batch. If the codec is not installed, it is visited regardless.
        const { compression, baseOffset } = step.needsCodec.header;
        await loadCompression(compressionNames[compression]).catch(() =>
          unavailable.add(compression),
        );
        range = { ...range, from: step.needsCodec.position, nextOffset: baseOffset };
      }
    }
  } finally {
    lease.release();
  }
}

/** Returns the visit's decision, or the suspended visit if the slice runs out first. */
function runSlice(visit: Visit, slice: TimeSlice): Visit {
  if (typeof visit === 'string') return visit;
  for (;;) {
    const next = visit.next();
    if (next.done === true) return next.value;
    if (slice.isExhausted) return visit;
  }
}

/** Resumes a suspended visit slice by slice, and abandons it if the throttle is closed. */
async function finishVisit(
  visit: Visit,
  { clock, throttle }: ThrottledScanOptions,
): Promise<Decision> {
  let rest = visit;
  while (typeof rest !== 'string') {
    if (!throttle.isClosed) await sleep(clock, 0);
    rest = throttle.isClosed ? 'stop' : runSlice(rest, new TimeSlice(clock, stepLimits));
  }
  return rest;
}
