/**
 * Scans a segment in the background, in short rate-limited steps. The file stays open throughout,
 * so the scan completes even if the segment is replaced or deleted in the meantime.
 */

import { beginActivity } from '../../../proto/runtime/activity.ts';
import type { Clock } from '../../../proto/runtime/clock.ts';
import { schedulerOf } from '../../../proto/runtime/scheduler.ts';
import type { TokenBucket } from '../../../proto/runtime/token-bucket.ts';
import type { HandlePool } from '../segment/handle-pool.ts';
import {
  allocateChunk,
  type ScannedBatch,
  type ScanRange,
  type ScanResult,
  scanSegment,
} from '../segment/segment-scan.ts';

/** The batches of a step are verified without a pause. */
const maxBatchesPerStep = 4_096;

/** Work that yields wherever the scan may suspend it. If it yields a promise, the scan waits for that. */
export type Pausable<Result> = Generator<Promise<unknown> | undefined, Result, unknown>;

/** The `await` of pausable work. A rejection fails the scan. */
export function* pauseFor<Result>(pending: Promise<Result>): Pausable<Result> {
  return (yield pending) as Result;
}

/** True once every 1,024 records, which take under a millisecond to process. */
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
  /** Called between steps, when nothing references the previous step's bytes. */
  afterStep?(): Promise<void>;
}

type Decision = 'continue' | 'stop';
type Visit = Decision | Pausable<Decision>;

/**
 * Verifies and visits every batch, one read at a time. A batch's bytes stay valid while its visit is
 * suspended. The position of a `stopped` result may lie beyond the last batch visited.
 */
export async function scanThrottled(
  segment: ScannedSegment,
  options: ThrottledScanOptions,
  visit: (batch: ScannedBatch) => Visit,
): Promise<ScanResult> {
  const { throttle } = options;
  const file = await options.handles.openForScan(segment.path);
  let range: ScanRange = {
    from: 0,
    to: segment.bytes,
    nextOffset: segment.baseOffset,
    epoch: -1,
    checkCrc: true,
    stopAtUnreadable: true,
    singleChunk: allocateChunk(segment.bytes),
  };
  try {
    for (;;) {
      const batches: ScannedBatch[] = [];
      const end = await scanSegment(file, range, (batch) =>
        batches.push(batch) < maxBatchesPerStep ? 'continue' : 'stop',
      );
      const decision = await runPausable(visitAll(batches, visit), options);
      await options.afterStep?.();
      await throttle.take(end.position - range.from);
      if (decision === 'continue' && end.kind === 'bad') return end;
      if (decision === 'stop' || throttle.isClosed) return { ...end, kind: 'stopped' };
      if (end.kind === 'whole') return end;
      range = { ...range, from: end.position, nextOffset: end.nextOffset, epoch: end.epoch };
    }
  } finally {
    await file.close();
  }
}

function* visitAll(
  batches: readonly ScannedBatch[],
  visit: (batch: ScannedBatch) => Visit,
): Pausable<Decision> {
  for (const batch of batches) {
    if (batch !== batches[0]) yield;
    const visited = visit(batch);
    if ((typeof visited === 'string' ? visited : yield* visited) === 'stop') return 'stop';
  }
  return 'continue';
}

/** Runs `work` with a pause after each slice, and abandons it if the throttle is closed. */
async function runPausable(
  work: Pausable<Decision>,
  { clock, throttle }: ThrottledScanOptions,
): Promise<Decision> {
  const lane = schedulerOf(clock).background;
  beginActivity('log-cleaner');
  for (let awaited: unknown; ;) {
    if (lane.mustYield()) {
      await lane.yield();
      if (throttle.isClosed) return 'stop';
      beginActivity('log-cleaner');
    }
    const next = work.next(awaited);
    if (next.done === true) return next.value;
    awaited = next.value && (await next.value);
  }
}
