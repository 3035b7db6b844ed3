/** A follower's validation of replicated batches: checksums, offsets and epochs (rule follower-validates-batches). */
import { leaderEpoch, type Offset } from '../../../proto/model/offset.ts';
import { nextBatch } from '../../../proto/records/batch-header.ts';
import { viewOf } from '../../../proto/records/byte-view.ts';
import { decodeMarker, isControl } from '../../../proto/records/control-batch.ts';
import { replacesMarkers, sliceEmptyBatch } from '../../../proto/records/empty-batch.ts';
import type { EpochHistory, EpochStart } from '../../storage/core/epoch-history.ts';
import { mayHideTombstone } from '../core/batch-repair.ts';
import type { ReplicatedBatches } from '../replica.ts';

export interface ValidatedBatches {
  readonly endOffset: Offset;
  readonly epochs: EpochHistory;
  /** One view for each batch. */
  readonly batches: readonly Buffer[];
  /** Whether any batch stands in for compacted transaction markers. */
  readonly hadMarkers: boolean;
  readonly hidesTombstone: boolean;
}

/** Splits and validates the batches. Returns undefined if any of them is invalid. */
export function validateBatches(
  batches: ReplicatedBatches,
  isSuspect = false,
): ValidatedBatches | undefined {
  const { bytes } = batches;
  const epochs: EpochStart[] = [];
  const views: Buffer[] = [];
  let end: Offset = batches.baseOffset;
  let epoch = -1;
  let at = 0;
  let hadMarkers = false;
  let hidesTombstone = false;
  while (at < bytes.length) {
    const batch = nextBatch(bytes, at);
    if (batch.kind !== 'batch') return undefined;
    if (isControl(batch) && decodeMarker(bytes, batch) === undefined) return undefined;
    hadMarkers ||= replacesMarkers(batch);
    hidesTombstone ||= mayHideTombstone(batch, isSuspect);
    // Offsets are contiguous even in a compacted log, where empty batches fill the gaps.
    const isFirst = at === 0;
    const continues = isFirst
      ? batch.baseOffset <= end && batch.lastOffset >= end
      : batch.baseOffset === end;
    if (!continues) return undefined;
    if (batch.leaderEpoch < epoch || batch.leaderEpoch > batches.leaderEpoch) return undefined;
    if (batch.leaderEpoch > epoch) {
      epoch = batch.leaderEpoch;
      const startOffset = isFirst ? batches.baseOffset : batch.baseOffset;
      epochs.push({ epoch: leaderEpoch(epoch), startOffset });
    }
    const view = viewOf(bytes, at, batch.byteLength);
    const start = isFirst ? batches.baseOffset : batch.baseOffset;
    // The leader's compaction may have merged empty batches across this log's end. Trim those.
    if (batch.baseOffset < start && batch.recordCount > 0) return undefined;
    views.push(batch.baseOffset < start ? sliceEmptyBatch(view, start) : view);
    end = (batch.lastOffset + 1) as Offset;
    at += batch.byteLength;
  }
  return { endOffset: end, epochs, batches: views, hadMarkers, hidesTombstone };
}
