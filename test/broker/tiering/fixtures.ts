/** Small objects and manifests for tests. */

import { type BuiltObject, ObjectBuilder } from '../../../broker/tiering/bucket-format.ts';
import {
  appendObject,
  emptyManifest,
  type ManifestWriter,
} from '../../../broker/tiering/core/manifest.ts';
import type { Manifest } from '../../../proto/generated/highwater/tiering/v1/bucket.ts';
import { clusterId } from '../../../proto/model/ids.ts';
import { leaderEpoch, offset, revision } from '../../../proto/model/offset.ts';
import { stampBatch } from '../../../proto/records/batch-header.ts';
import { encodeMarker } from '../../../proto/records/control-batch.ts';

export const manifestWriter: ManifestWriter = {
  clusterId: clusterId('0b6f0c5e-1d2a-4f3b-8c4d-5e6f708192a3'),
  ownerGeneration: 2,
  leaderEpoch: leaderEpoch(5),
  revision: revision(10),
};

/** The next object: two batches of one offset each, whose timestamps are their offsets in seconds. */
export function sampleObject(
  manifest = emptyManifest(manifestWriter, offset(0)),
  epoch = 1,
): BuiltObject {
  const builder = new ObjectBuilder(manifest, undefined, 0);
  for (const at of [manifest.endOffset, manifest.endOffset + 1]) {
    const batch = encodeMarker(
      { producerId: 7, producerEpoch: 0, coordinatorEpoch: 0, outcome: 'abort' },
      1_000 * at,
    );
    stampBatch(batch, 0, { baseOffset: offset(at), leaderEpoch: leaderEpoch(epoch) });
    builder.add(batch, [{ producerId: 7, firstOffset: at, markerOffset: at, laterStart: at + 1 }]);
  }
  return builder.finish(8);
}

/** A manifest with one sample object for each of the epochs. */
export function sampleManifest(...epochs: number[]): Manifest {
  return epochs.reduce(
    (manifest, epoch) => appendObject(manifest, sampleObject(manifest, epoch)),
    emptyManifest(manifestWriter, offset(0)),
  );
}
