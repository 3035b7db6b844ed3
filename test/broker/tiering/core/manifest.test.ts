import { describe, expect, it } from 'vitest';
import { buildPage } from '../../../../broker/tiering/bucket-format.ts';
import {
  appendPage,
  claimManifest,
  extentBytes,
  moveStart,
  releaseObjects,
  skipTo,
  transferManifest,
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

  it('fences a lower epoch', () => {
    expect(
      claimManifest(manifest, { ...manifestWriter, leaderEpoch: leaderEpoch(4) }),
    ).toBeUndefined();
  });

  it('fences a former owner, however high its epoch', () => {
    const former = { ...manifestWriter, ownerGeneration: 1, leaderEpoch: leaderEpoch(9_000_000) };
    expect(claimManifest(manifest, former)).toBeUndefined();
  });

  it('admits any epoch of the new owner after a takeover, and then only higher ones', () => {
    const owner = { clusterId: otherCluster, ownerGeneration: 3 };
    const writerOf = (epoch: number) => ({
      ...manifestWriter,
      ...owner,
      leaderEpoch: leaderEpoch(epoch),
    });
    const transferred = transferManifest(manifest, owner) ?? manifest;
    expect(claimManifest(transferred, manifestWriter)).toBeUndefined();
    const claimed = claimManifest(transferred, writerOf(2)) ?? manifest;
    expect(claimed).toMatchObject(writerOf(2));
    expect(claimManifest(claimed, writerOf(1))).toBeUndefined();
    expect(transferManifest(claimed, owner)).toBeUndefined();
  });
});

describe('deleting records', () => {
  const manifest = sampleManifest(1, 2, 3);
  const paged = appendPage(manifest, buildPage(manifest).extent);
  const emptied = moveStart(paged, offset(6), []);

  it('counts only the remaining objects, but still lists all', () => {
    expect(moveStart(paged, offset(3), manifest.objects.slice(1, 2))).toMatchObject({
      bytes: extentBytes(manifest.objects.slice(1)),
      pages: paged.pages,
    });
    expect(emptied.bytes).toBe(0);
  });

  it('can be undone until the objects are released', () => {
    const reopened = moveStart(emptied, offset(0), manifest.objects.slice(0, 2));
    expect(reopened).toEqual({ ...paged, sequence: reopened.sequence });
    expect(() => moveStart(releaseObjects(emptied, offset(2)), offset(0), [])).toThrow(
      'within the manifest',
    );
  });

  it('keeps the last epoch when every object is released', () => {
    expect(releaseObjects(emptied, offset(6))).toMatchObject({
      pages: [],
      objects: [],
      epochs: [{ epoch: 3 }],
    });
  });

  it('lets the manifest continue beyond its end', () => {
    expect(skipTo(emptied, offset(9))).toMatchObject({
      sequence: emptied.sequence + 1,
      retainedOffset: 9,
      endOffset: 9,
      pages: [],
    });
  });
});
