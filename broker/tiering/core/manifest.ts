/**
 * The manifest lists what the bucket holds of one partition. These functions compute its next
 * version, which takes effect only if a conditional write replaces exactly the previous one.
 *
 * Invariants:
 * - The listed objects cover [startOffset, endOffset) without a gap or an overlap (S38).
 * - Both offsets only increase, so the record at an uploaded offset never changes.
 * - An object is listed first by the version whose sequence is in its name, or never.
 */

import { invariant } from '../../../proto/model/invariant.ts';
import type { Extent, Manifest } from '../../../proto/model/manifest.ts';
import { type Offset, offset } from '../../../proto/model/offset.ts';
import { beginEpoch, type EpochHistory, trimEpochs } from '../../storage/core/epoch-history.ts';

/** The leader on whose behalf a manifest is written. */
export type ManifestWriter = Pick<Manifest, 'clusterId' | 'leaderEpoch' | 'revision'>;

/** What a new object adds to the manifest. */
export interface UploadedObject extends Pick<Manifest, 'nextProducerId'> {
  readonly extent: Extent;
  readonly epochs: EpochHistory;
}

export function emptyManifest(writer: ManifestWriter, start: Offset): Manifest {
  return {
    ...writer,
    sequence: 0,
    startOffset: start,
    endOffset: start,
    epochs: [],
    pages: [],
    objects: [],
    nextProducerId: 0,
  };
}

/**
 * Takes the manifest over, or returns undefined if the writer is fenced. Once this version is
 * stored, no earlier write can succeed: neither a former leader's, nor one that has timed out.
 */
export function claimManifest(manifest: Manifest, writer: ManifestWriter): Manifest | undefined {
  const isOwner =
    writer.leaderEpoch === manifest.leaderEpoch &&
    writer.clusterId === manifest.clusterId &&
    manifest.deletedAtMs === undefined;
  if (!isOwner && writer.leaderEpoch <= manifest.leaderEpoch) return undefined;
  return nextVersion(manifest, { ...writer, deletedAtMs: undefined });
}

export function appendObject(
  manifest: Manifest,
  { extent, epochs, nextProducerId }: UploadedObject,
): Manifest {
  invariant(
    extent.baseOffset === manifest.endOffset && extent.sequence === manifest.sequence + 1,
    'an object must be built for the manifest that it extends',
  );
  return nextVersion(manifest, {
    endOffset: extent.endOffset,
    epochs: epochs.reduce<EpochHistory>(
      (history, { epoch, startOffset }) => beginEpoch(history, epoch, startOffset),
      manifest.epochs,
    ),
    objects: [...manifest.objects, extent],
    nextProducerId: Math.max(manifest.nextProducerId, nextProducerId),
  });
}

/** Replaces the oldest objects with the page that lists them. */
export function appendPage(manifest: Manifest, page: Extent): Manifest {
  return nextVersion(manifest, {
    pages: [...manifest.pages, page],
    objects: extentsFrom(manifest.objects, page.endOffset),
  });
}

/** Drops the records below `start`. `neighbors` are the objects of the page that contains it, if any. */
export function raiseStart(
  manifest: Manifest,
  start: Offset,
  neighbors: readonly Extent[],
): Manifest {
  invariant(
    manifest.startOffset < start && start <= manifest.endOffset,
    'the new start offset must lie within the manifest',
  );
  const bytes = extentBytes(extentsFrom(neighbors, start));
  return nextVersion(manifest, {
    startOffset: start,
    // The epoch of the last deleted record still identifies the history of an emptied manifest.
    epochs: trimEpochs(manifest.epochs, offset(start - 1)),
    pages: extentsFrom(manifest.pages, start).map((page) =>
      page.baseOffset < start ? { ...page, bytes } : page,
    ),
    objects: extentsFrom(manifest.objects, start),
  });
}

/** Continues an empty manifest at `start`, beyond its end. */
export function skipTo(manifest: Manifest, start: Offset): Manifest {
  return nextVersion(manifest, {
    startOffset: start,
    endOffset: start,
    epochs: [],
  });
}

export function markDeleted(manifest: Manifest, nowMs: number): Manifest {
  return nextVersion(manifest, { deletedAtMs: Math.floor(nowMs) });
}

function nextVersion(manifest: Manifest, changes: Partial<Manifest>): Manifest {
  return { ...manifest, ...changes, sequence: manifest.sequence + 1 };
}

/** The extents that have records at or above `from`. */
export function extentsFrom(extents: readonly Extent[], from: number): Extent[] {
  return extents.filter(({ endOffset }) => endOffset > from);
}

export function extentAt(extents: readonly Extent[], at: number): Extent | undefined {
  return extents.find(({ baseOffset, endOffset }) => baseOffset <= at && at < endOffset);
}

export function extentBytes(extents: readonly Extent[]): number {
  return extents.reduce((sum, { bytes }) => sum + bytes, 0);
}

/** The size of the record batches in all listed objects. */
export function manifestBytes({ pages, objects }: Manifest): number {
  return extentBytes(pages) + extentBytes(objects);
}
