/**
 * Rebuilds producer state from the latest usable snapshot plus the batches after it.
 * Without a snapshot, the whole log is replayed (rule producer-state-follows-log).
 *
 * A corrupt batch is skipped unless its header is plausible: a wrong sequence would make new batches
 * count as retries. Skipping normally costs only deduplication. In a log with transactions it could
 * hide a marker or turn an abort into a commit, so there the replay fails.
 */
import type { TopicIdPartition } from '../../../proto/model/ids.ts';
import { offset } from '../../../proto/model/offset.ts';
import { type BatchHeader, crcMatches } from '../../../proto/records/batch-header.ts';
import { isControl, isTransactional } from '../../../proto/records/control-batch.ts';
import type { ProducerState } from '../core/producer-state.ts';
import type { LogConfig } from '../log-config.ts';
import type { LogContext } from '../log-context.ts';
import { corruptionError } from '../segment/segment.ts';
import { findPosition } from '../segment/segment-lookup.ts';
import { scanFile } from '../segment/segment-scan.ts';
import type { SegmentSet } from '../segment/segment-set.ts';

export interface ReplayRequest {
  readonly key: TopicIdPartition;
  readonly segments: SegmentSet;
  readonly config: LogConfig;
  readonly end: number;
  /** See `LogMetadata.hasTransactions`. */
  readonly hasTransactions: boolean;
  /**
   * By default, unreadable sectors are skipped like corrupt headers and left for the scrubber to
   * find. Failing on them would bring the node down after every restart.
   */
  readonly failIfUnreadable?: boolean;
}

/** Returns the state that covers exactly the batches below `request.end`. */
export function replayProducers(
  context: LogContext,
  request: ReplayRequest,
): Promise<ProducerState> {
  return context.producers.replays.run(() => replay(context, request));
}

async function replay(context: LogContext, request: ReplayRequest): Promise<ProducerState> {
  await context.producers.turn();
  const { key, segments, end, failIfUnreadable = false } = request;
  const [first = segments.active] = segments.all();
  const oldest = first.baseOffset;
  const latest = context.store.producersAt(key, end);
  // After a truncation below the high watermark, the only snapshot left may be followed by deleted
  // batches. Using it would accept a retry of the first of those as a new batch.
  const snapshot = latest !== undefined && latest.endOffset >= oldest ? latest : undefined;
  const state = context.producers.restore(request.config, snapshot);
  context.producers.onSaved(state, key, snapshot?.endOffset);
  const from = snapshot?.endOffset ?? oldest;
  const isStrict = request.hasTransactions || state.transactions !== undefined;
  if (isStrict && snapshot === undefined && oldest > savedLogStart(context, key))
    throw corruptionError(first, 0, 'the preceding segment is missing');
  if (from >= end) return state;

  const nowMs = context.clock.wall();
  const start = await findPosition(context.handles, segments, offset(from), !failIfUnreadable);
  for (const segment of segments.all()) {
    if (segment.baseOffset >= end) break;
    if (isStrict && segment.bytes === 0 && segment.endOffset > Math.max(from, segment.baseOffset))
      throw corruptionError(segment, 0, 'unexpected end of file');
    if (segment.baseOffset < start.segmentBase || segment.bytes === 0) continue;
    const isFirst = segment.baseOffset === start.segmentBase;
    const range = {
      from: isFirst ? start.position : 0,
      to: segment.bytes,
      nextOffset: isFirst ? start.offset : segment.baseOffset,
      epoch: -1,
      checkCrc: isStrict,
      stopAtUnreadable: !failIfUnreadable,
      beforeChunk: () => context.producers.turn(),
    };
    const scan = await scanFile(
      context.handles,
      segment.path,
      range,
      ({ header, chunk, position }) => {
        if (header.baseOffset >= end) return 'stop';
        if (!isStrict && !crcMatches(chunk, header) && !isPlausible(header, state))
          return 'continue';
        // Compaction may have merged empty batches across the snapshot's end.
        const isValid = header.lastOffset < from || state.applyBatch(chunk, header, nowMs);
        if (isStrict && !isValid)
          throw corruptionError(segment, position, 'invalid transaction marker');
        return 'continue';
      },
    );
    if (isStrict && (scan.nextOffset ?? 0) < Math.min(end, segment.endOffset))
      throw corruptionError(segment, scan.position, scan.reason ?? 'unexpected end of file');
  }
  return state;
}

/** Whether the header agrees with itself, and continues the sequence of its producer. */
function isPlausible(header: BatchHeader, state: ProducerState): boolean {
  if (isControl(header) || isTransactional(header)) return false;
  return header.recordCount === header.lastOffsetDelta + 1 && state.check(header).kind === 'fresh';
}

/** It is raised before any segment is deleted. */
function savedLogStart({ store }: LogContext, key: TopicIdPartition): number {
  const metadata = store.metadata(key);
  return typeof metadata === 'object' ? metadata.logStartOffset : Infinity;
}
