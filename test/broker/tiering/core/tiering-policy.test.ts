import { describe, expect, it } from 'vitest';
import {
  deletableEnd,
  expiredEnd,
  nextUploadStep,
} from '../../../../broker/tiering/core/tiering-policy.ts';
import { leaderEpoch, offset } from '../../../../proto/model/offset.ts';
import { sampleManifest } from '../fixtures.ts';

const manifest = sampleManifest(1, 1, 3);

describe('nextUploadStep', () => {
  const idle = {
    localStart: offset(0),
    stableEnd: offset(9),
    deleteBefore: 0,
    keepFrom: 0,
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

  it('releases only records that are deleted and in no recovery point', () => {
    const deleted = { ...manifest, startOffset: offset(4) };
    const steps = [0, 2, 9].map((keepFrom) =>
      nextUploadStep(deleted, { ...idle, localStart: offset(4), keepFrom }),
    );
    expect(steps).toEqual([undefined, { kind: 'release', to: 2 }, { kind: 'release', to: 4 }]);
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
  const totalBytes = manifest.bytes;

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
