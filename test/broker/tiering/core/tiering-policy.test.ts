import { describe, expect, it } from 'vitest';
import { manifestBytes } from '../../../../broker/tiering/core/manifest.ts';
import {
  deletableEnd,
  expiredEnd,
  isTopicDeleted,
  nextUploadStep,
} from '../../../../broker/tiering/core/tiering-policy.ts';
import { emptyImage } from '../../../../proto/metadata/image.ts';
import { recoveryRevisionJump } from '../../../../proto/metadata/quorum-recovery.ts';
import { topicId } from '../../../../proto/model/ids.ts';
import { leaderEpoch, offset, revision } from '../../../../proto/model/offset.ts';
import { sampleManifest } from '../fixtures.ts';

const manifest = sampleManifest(1, 1, 3);

describe('nextUploadStep', () => {
  const idle = {
    localStart: offset(0),
    stableEnd: offset(9),
    deleteBefore: 0,
    isUploadDue: false,
    objectsPerPage: 3,
  };

  it.each([
    [{}, undefined],
    [{ isUploadDue: true }, { kind: 'upload', to: 9 }],
    [{ isUploadDue: true, stableEnd: offset(6) }, undefined],
    [{ deleteBefore: 8 }, { kind: 'raise-start', to: 6 }],
    [{ objectsPerPage: 2 }, { kind: 'write-page' }],
    [{ localStart: offset(7) }, { kind: 'report-gap' }],
    [
      { localStart: offset(7), deleteBefore: 7 },
      { kind: 'raise-start', to: 6 },
    ],
  ])('given %j decides on %j', (input, step) => {
    expect(nextUploadStep(manifest, { ...idle, ...input })).toEqual(step);
  });
});

describe('deletableEnd', () => {
  it('stops at the uploaded end and at the high watermark', () => {
    expect([9, 3].map((end) => deletableEnd(manifest, manifest.epochs, offset(end)))).toEqual([
      6, 3,
    ]);
  });

  it('allows nothing on a replica from another history', () => {
    expect(
      deletableEnd(manifest, [{ epoch: leaderEpoch(1), startOffset: offset(0) }], offset(9)),
    ).toBe(0);
  });
});

describe('expiredEnd', () => {
  const totalBytes = manifestBytes(manifest);

  it.each([
    [undefined, undefined, 0],
    [2_000, undefined, 2],
    [0, undefined, 4],
    [undefined, totalBytes / 2, 2],
    [undefined, 0, 6],
  ])(
    'with limits of %s ms and %s bytes expires up to offset %i',
    (retentionMs, retentionBytes, end) => {
      expect(
        expiredEnd(manifest.objects, { retentionMs, retentionBytes }, { totalBytes, nowMs: 5_000 }),
      ).toBe(end);
    },
  );
});

describe('isTopicDeleted', () => {
  it.each([
    ['a newer image', {}, true],
    ['an older image', { revision: revision(9) }, false],
    ["another cluster's image", { clusterId: undefined }, false],
    ['an image after a quorum recovery', { revision: revision(recoveryRevisionJump) }, false],
  ])('judges a topic that is absent from %s', (_, changes, isDeleted) => {
    const image = {
      ...emptyImage,
      clusterId: manifest.clusterId,
      revision: revision(11),
      ...changes,
    };
    expect(isTopicDeleted(topicId(manifest.clusterId), manifest, image)).toBe(isDeleted);
  });
});
