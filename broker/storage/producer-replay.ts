/**
 * Producer state at an offset, from the log: the latest snapshot that covers nothing above it, and
 * the heads of the batches in between. Without a snapshot all of the log is replayed (rule B6.4).
 */
import { offset } from '../../proto/model/offset.ts';
import { ProducerState, type ProducerStateSettings } from './core/producer-state.ts';
import type { LogConfig } from './log-config.ts';
import type { LogContext } from './log-context.ts';
import type { LogKey } from './log-key.ts';
import { findPosition } from './log-places.ts';
import { scanFile } from './segment-scan.ts';
import type { SegmentSet } from './segment-set.ts';

/** Which log, and up to where. */
export interface ReplayRequest {
  readonly key: LogKey;
  readonly segments: SegmentSet;
  readonly config: LogConfig;
  readonly end: number;
  /**
   * Fails where the disk cannot read some of it. Otherwise that is passed over, like bad heads: the search for
   * damage finds it, and a log that could not go on before would end its node at each start.
   */
  readonly failIfUnreadable?: boolean;
}

/** The state that covers exactly what lies below `end`. */
export async function replayProducers(
  context: LogContext,
  request: ReplayRequest,
): Promise<ProducerState> {
  const { key, segments, end, failIfUnreadable = false } = request;
  const oldest = segments.all()[0]?.baseOffset ?? 0;
  const latest = context.store.producersAt(key, end);
  // A cut below the watermark may leave only one behind which batches are deleted. By it a retry of the first of
  // them would be its producer's next batch.
  const snapshot = latest !== undefined && latest.endOffset >= oldest ? latest : undefined;
  const state = new ProducerState(producerSettings(context, request.config), snapshot);
  const from = snapshot?.endOffset ?? oldest;
  if (from >= end || !context.rules.replaysProducers) return state;

  const takenMs = context.clock.wall();
  const start = await findPosition(context.handles, segments, offset(from), !failIfUnreadable);
  for (const segment of segments.all()) {
    if (segment.baseOffset < start.segmentBase || segment.bytes === 0) continue;
    if (segment.baseOffset >= end) break;
    const isFirst = segment.baseOffset === start.segmentBase;
    const range = {
      from: isFirst ? start.position : 0,
      to: segment.bytes,
      nextOffset: isFirst ? start.offset : segment.baseOffset,
      epoch: -1,
      checkCrc: false,
      stopAtUnreadable: !failIfUnreadable,
    };
    await scanFile(context.handles, segment.path, range, ({ header }) => {
      if (header.baseOffset >= end) return 'stop';
      if (header.baseOffset >= from) state.apply(header, takenMs);
      return 'continue';
    });
  }
  return state;
}

/** Bounds of the state of one log. */
export function producerSettings(context: LogContext, config: LogConfig): ProducerStateSettings {
  return {
    expiryMs: config.producerExpiryMs,
    maxProducers: context.limits.maxProducersPerLog,
    rules: context.rules,
  };
}
