import { describe, expect, it } from 'vitest';
import { RecentImages } from '../../../broker/cluster/recent-images.ts';
import { emptyImage, type MetadataImage } from '../../../proto/metadata/image.ts';
import { encodeRecords, type MetadataRecord, record } from '../../../proto/metadata/records.ts';
import { topicId } from '../../../proto/model/ids.ts';
import { limits } from '../../../proto/model/limits/limits.ts';
import { revision } from '../../../proto/model/offset.ts';
import { after, clusterOf, state, uuid } from '../../proto/metadata/metadata-builders.ts';
import { liveHeapBytes } from '../../support/live-heap.ts';

function image(at: number): MetadataImage {
  return { ...emptyImage, revision: revision(at) };
}

/** What the controller records for a request that creates a topic. */
function creation(n: number): MetadataRecord[] {
  const partitions = [state([1, 2, 3])];
  const topic = { topicId: topicId(uuid(n)), name: `topic-${n}`, isInternal: false, partitions };
  return [
    record('topicCreated', { ...topic, config: new Map() }),
    record('requestDone', { requestId: uuid(n), response: Buffer.alloc(0), revision: revision(0) }),
  ];
}

describe('cache of recent metadata images', () => {
  it('finds an image only by its exact revision', () => {
    const recent = new RecentImages();
    const images = [3, 4, 9].map(image);
    for (const entry of images) recent.add(entry, 100);
    expect([3, 4, 9].map((at) => recent.at(revision(at)))).toEqual(images);
    expect([0, 2, 5, 10].map((at) => recent.at(revision(at)))).toEqual(Array(4).fill(undefined));
  });

  it('evicts the oldest images at its byte limit but always keeps the latest', () => {
    const recent = new RecentImages(1_000_000);
    for (let at = 1; at <= 1_000; at++) recent.add(image(at), 900);
    const kept = Array.from({ length: 1_000 }, (_, i) => i + 1).filter(
      (at) => recent.at(revision(at)) !== undefined,
    );
    expect(kept.length).toBeGreaterThan(30);
    expect(kept.length).toBeLessThan(40);
    expect(kept.at(-1)).toBe(1_000);
    expect(kept[0]).toBe(1_001 - kept.length);
    recent.add(image(1_001), 2_000_000);
    expect(recent.at(revision(1_000))).toBeUndefined();
    expect(recent.at(revision(1_001))).toBeDefined();
  });

  it('retains no more heap than its limit when small changes touch large maps', {
    tags: 'slow',
  }, () => {
    const first = limits.maxRememberedRequests;
    let latest = clusterOf(1, 2, 3);
    for (let n = 0; n < first; n += 500)
      latest = after(latest, ...Array.from({ length: 500 }, (_, i) => creation(n + i)).flat());
    const recent = new RecentImages();
    for (let n = first; n < first + 2_000; n++) {
      const records = creation(n);
      latest = after(latest, ...records);
      recent.add(latest, encodeRecords(records).length);
    }
    const withHistory = liveHeapBytes();
    recent.restart(latest);
    expect(withHistory - liveHeapBytes()).toBeLessThan(limits.maxMetadataHistoryBytes);
    expect(recent.at(latest.revision)).toBe(latest);
  });

  it('drops earlier images when restarted from a snapshot', () => {
    const recent = new RecentImages();
    for (const at of [3, 4]) recent.add(image(at), 100);
    recent.restart(image(20));
    expect(recent.at(revision(4))).toBeUndefined();
    expect(recent.at(revision(20))).toBeDefined();
  });
});
