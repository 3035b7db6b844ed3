/**
 * The manifest lists what the bucket holds of one partition. These functions compute its next
 * version, which takes effect only if a conditional write replaces exactly the previous one.
 *
 * Invariants:
 * - The listed objects cover [retainedOffset, endOffset) without a gap or an overlap (rule manifest-is-contiguous).
 * - Both offsets only increase, so the record at an uploaded offset never changes.
 * - The start offset lies between them. The records below it are kept only for recovery points.
 * - An object is listed first by the version whose sequence is in its name, or never.
 */

import type { Extent, Manifest } from '../../../proto/generated/highwater/tiering/v1/bucket.ts';
import { invariant } from '../../../proto/model/invariant.ts';
import { type Offset, offset, revision } from '../../../proto/model/offset.ts';
import { beginEpoch, type EpochHistory, trimEpochs } from '../../storage/core/epoch-history.ts';

/** The cluster that owns the bucket. */
export type ManifestOwner = Pick<Manifest, 'clusterId' | 'ownerGeneration'>;

/** The leader on whose behalf a manifest is written. */
export type ManifestWriter = ManifestOwner & Pick<Manifest, 'leaderEpoch' | 'revision'>;

/** What a new object adds to the manifest. */
export interface UploadedObject extends Pick<Manifest, 'nextProducerId'> {
  readonly extent: Extent;
  readonly epochs: EpochHistory;
}

export function emptyManifest(writer: ManifestWriter, start: Offset): Manifest {
  return {
    ...writer,
    sequence: 0,
    retainedOffset: start,
    startOffset: start,
    endOffset: start,
    bytes: 0,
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
  if (writer.ownerGeneration < manifest.ownerGeneration) return undefined;
  const isContested = writer.ownerGeneration === manifest.ownerGeneration && isClaimed(manifest);
  if (isContested && writer.leaderEpoch < manifest.leaderEpoch) return undefined;
  return nextVersion(manifest, writer);
}

/** Fences every leader of the bucket's former owners. Returns undefined if they already are. */
export function transferManifest(manifest: Manifest, owner: ManifestOwner): Manifest | undefined {
  if (manifest.ownerGeneration >= owner.ownerGeneration) return undefined;
  return nextVersion(manifest, { ...owner, revision: revision(0) });
}

/** Whether a leader of the cluster that the manifest names has written it. */
export function isClaimed(manifest: Manifest): boolean {
  return manifest.revision > 0;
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
    bytes: manifest.bytes + extent.bytes,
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

/**
 * Hides the records below `start`, or in a restore reveals retained ones. `neighbors` are the objects
 * from there to the end of their page, or of the manifest.
 */
export function moveStart(
  manifest: Manifest,
  start: Offset,
  neighbors: readonly Extent[],
): Manifest {
  invariant(
    manifest.retainedOffset <= start && start <= manifest.endOffset,
    'the new start offset must lie within the manifest',
  );
  const next = neighbors.at(-1)?.endOffset ?? start;
  const later = extentsFrom([...manifest.pages, ...manifest.objects], next);
  return nextVersion(manifest, {
    startOffset: start,
    bytes: extentBytes(neighbors) + extentBytes(later),
  });
}

/** Stops listing the objects below `from`, which may then be removed. */
export function releaseObjects(manifest: Manifest, from: Offset): Manifest {
  invariant(
    manifest.retainedOffset < from && from <= manifest.startOffset,
    'only records below the start offset may be released',
  );
  return nextVersion(manifest, {
    retainedOffset: from,
    // The epoch of the last deleted record still identifies the history of an emptied manifest.
    epochs: trimEpochs(manifest.epochs, offset(from - 1)),
    pages: extentsFrom(manifest.pages, from),
    objects: extentsFrom(manifest.objects, from),
  });
}

/** Continues a manifest that has no visible records at `start`, beyond its end. */
export function skipTo(manifest: Manifest, start: Offset): Manifest {
  const { clusterId, ownerGeneration, leaderEpoch, revision: at, nextProducerId } = manifest;
  const empty = emptyManifest({ clusterId, ownerGeneration, leaderEpoch, revision: at }, start);
  return nextVersion(manifest, { ...empty, nextProducerId });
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
