/** Decides what a leader uploads next, and what may be deleted from the disks and the bucket. */

import type { Extent, Manifest } from '../../../proto/generated/highwater/tiering/v1/bucket.ts';
import { type Offset, offset } from '../../../proto/model/offset.ts';
import type { TopicSettings } from '../../../proto/model/settings/topic-settings.ts';
import { type EpochHistory, epochAt } from '../../storage/core/epoch-history.ts';
import { extensionFor, type QueueHold } from '../../storage/core/log-policies.ts';

export interface UploadInput {
  readonly localStart: Offset;
  /** The last stable offset. Only committed records of decided transactions are uploaded. */
  readonly stableEnd: Offset;
  /** The offset below which records have expired, or a client wants them deleted. */
  readonly deleteBefore: number;
  /** No recovery point needs the records below this offset. */
  readonly keepFrom: number;
  /** Whether the waiting records fill an object, have waited long enough, or are wanted now. */
  readonly isUploadDue: boolean;
  readonly objectsPerPage: number;
}

export type UploadStep =
  | {
      readonly kind: 'upload' | 'raise-start' | 'release' | 'delete-local' | 'skip';
      readonly to: Offset;
    }
  | { readonly kind: 'write-page' | 'report-gap' };

/** The leader's next step, or undefined if it has nothing to do. */
export function nextUploadStep(manifest: Manifest, input: UploadInput): UploadStep | undefined {
  const { startOffset, endOffset } = manifest;
  const { localStart, stableEnd, deleteBefore } = input;
  const start = offset(Math.min(deleteBefore, endOffset));
  if (start > startOffset) return { kind: 'raise-start', to: start };
  const needed = offset(Math.min(input.keepFrom, startOffset));
  if (needed > manifest.retainedOffset) return { kind: 'release', to: needed };
  if (hasGap(manifest, localStart)) return { kind: 'report-gap' };
  // Before the topic was tiered, retention may have gone further here than on the first uploader.
  if (localStart > endOffset) return { kind: 'skip', to: localStart };
  if (localStart < startOffset && startOffset <= stableEnd)
    return { kind: 'delete-local', to: startOffset };
  if (manifest.objects.length > input.objectsPerPage) return { kind: 'write-page' };
  // Even records to be deleted are uploaded first, so that the manifest always ends between batches.
  const isDue = input.isUploadDue || deleteBefore > endOffset;
  return isDue && stableEnd > endOffset ? { kind: 'upload', to: stableEnd } : undefined;
}

/**
 * Whether offsets are missing between uploaded records and the local log. A manifest can continue
 * after them only once it is empty, and only retention or an operator may empty it.
 */
export function hasGap({ startOffset, endOffset }: Manifest, localStart: Offset): boolean {
  return startOffset < endOffset && endOffset < localStart;
}

/**
 * The offset below which a replica may delete its local records (rule local-or-in-manifest). A replica from a history
 * that an unclean election has lost keeps them: its epochs are the only evidence that it diverges.
 */
export function deletableEnd(
  manifest: Manifest,
  history: EpochHistory,
  highWatermark: Offset,
): number {
  const end = Math.min(manifest.endOffset, highWatermark);
  if (end === 0) return 0;
  const uploadedEpoch = epochAt(manifest.epochs, offset(end - 1));
  return uploadedEpoch === undefined || uploadedEpoch === epochAt(history, offset(end - 1))
    ? end
    : 0;
}

/**
 * The end of the expired objects among `oldest`, or 0. `totalBytes` is the size of the partition,
 * counting each record once. An object without timestamps ages from its upload.
 */
export function expiredEnd(
  oldest: readonly Extent[],
  {
    retentionMs = Infinity,
    retentionBytes = Infinity,
  }: Pick<TopicSettings, 'retentionMs' | 'retentionBytes'>,
  { totalBytes, nowMs }: { readonly totalBytes: number; readonly nowMs: number },
  hold?: QueueHold,
): number {
  let end = 0;
  let remainingBytes = totalBytes;
  for (const { endOffset, bytes, maxTimestamp, uploadedAtMs } of oldest) {
    remainingBytes -= bytes;
    const ageMs = nowMs - (maxTimestamp < 0 ? uploadedAtMs : maxTimestamp);
    const maxAgeMs = retentionMs + extensionFor(hold, endOffset);
    if (ageMs <= maxAgeMs && remainingBytes < retentionBytes) break;
    end = endOffset;
  }
  return end;
}

/**
 * Whether an object that `manifest` does not list can never be listed (rule listed-objects-never-change).
 * This holds however old the manifest is, so neither a clock nor a deposed leader can cause a wrong
 * deletion.
 */
export function isAbandoned(objectSequence: number, manifest: Manifest): boolean {
  return objectSequence <= manifest.sequence;
}
