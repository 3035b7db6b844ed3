import { describe, expect, it } from 'vitest';
import { buildPage } from '../../../../broker/tiering/bucket-format.ts';
import {
  appendPage,
  claimManifest,
  extentBytes,
  manifestBytes,
  markDeleted,
  raiseStart,
} from '../../../../broker/tiering/core/manifest.ts';
import { clusterId } from '../../../../proto/model/ids.ts';
import { leaderEpoch, offset } from '../../../../proto/model/offset.ts';
import { manifestWriter, sampleManifest } from '../fixtures.ts';

describe('claimManifest', () => {
  const manifest = sampleManifest(1);
  const otherCluster = clusterId('1b6f0c5e-1d2a-4f3b-8c4d-5e6f708192a3');

  it('changes the manifest even for its owner, so that a timed-out write cannot land', () => {
    expect(claimManifest(manifest, manifestWriter)?.sequence).toBe(manifest.sequence + 1);
  });

  it('fences a lower epoch, and the same epoch of another cluster or a deleted topic', () => {
    expect(
      claimManifest(manifest, { ...manifestWriter, leaderEpoch: leaderEpoch(4) }),
    ).toBeUndefined();
    expect(claimManifest(manifest, { ...manifestWriter, clusterId: otherCluster })).toBeUndefined();
    expect(claimManifest(markDeleted(manifest, 1), manifestWriter)).toBeUndefined();
  });

  it('lets a higher epoch of any cluster take over and cancel a deletion', () => {
    const writer = { ...manifestWriter, clusterId: otherCluster, leaderEpoch: leaderEpoch(6) };
    expect(claimManifest(markDeleted(manifest, 1), writer)).toMatchObject({
      ...writer,
      deletedAtMs: undefined,
    });
  });
});

describe('raiseStart', () => {
  const manifest = sampleManifest(1, 2, 3);
  const paged = appendPage(manifest, buildPage(manifest).extent);

  it('counts only the remaining objects of a page', () => {
    const raised = raiseStart(paged, offset(3), manifest.objects.slice(0, 2));
    expect(manifestBytes(raised)).toBe(extentBytes(manifest.objects.slice(1)));
  });

  it('keeps the last epoch when every record is deleted', () => {
    expect(raiseStart(paged, offset(6), [])).toMatchObject({
      pages: [],
      objects: [],
      epochs: [{ epoch: 3 }],
    });
  });
});
