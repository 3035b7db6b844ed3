/** The batches that keep their own heads in a pass, so that a replay of the log ends in the same state (rule B6.4). */
import { type Offset, offset } from '../../../proto/model/offset.ts';
import { unpackProducers } from '../core/packed-producers.ts';
import { ProducerState } from '../core/producer-state.ts';
import type { LogLifecycle } from '../log-lifecycle.ts';
import { producerSettings, replayProducers } from '../producer-replay.ts';
import type { SegmentSet } from '../segment-set.ts';

/**
 * The batches that producer state remembers at an offset from which on nothing is ever replayed
 * differently: the end of what is compacted, or a snapshot between there and the watermark.
 */
export async function rememberedBatches(
  life: LogLifecycle,
  segments: SegmentSet,
  end: Offset | number,
): Promise<ReadonlySet<number>> {
  const { context, state, key, config } = life;
  const from = context.store.snapshotEnds(key).find((at) => at >= end && at <= state.highWatermark);
  const snapshot = from === undefined ? undefined : context.store.producersAt(key, from);
  const producers =
    snapshot !== undefined && snapshot.endOffset >= end
      ? new ProducerState(producerSettings(context, config), snapshot)
      : await life.operation(() =>
          replayProducers(context, {
            key,
            segments,
            config,
            end: offset(end),
            failIfUnreadable: true,
          }),
        );
  const entries = [...unpackProducers(producers.snapshot(end).producers)];
  return new Set(entries.flatMap((entry) => entry.batches.map((batch) => batch.baseOffset)));
}
