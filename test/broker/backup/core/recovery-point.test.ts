import { describe, expect, it } from 'vitest';
import { indexRanges } from '../../../../broker/backup/backup-bucket.ts';
import { findLoss, Garbage, type Point } from '../../../../broker/backup/core/recovery-point.ts';
import type {
  LogRange,
  PointRoot,
} from '../../../../proto/generated/highwater/backup/v1/copies.ts';
import { recoveryRevisionJump } from '../../../../proto/metadata/quorum-recovery.ts';
import { partitionNumber, topicId } from '../../../../proto/model/ids.ts';
import { offset, revision } from '../../../../proto/model/offset.ts';
import { uuid } from '../../../proto/metadata/metadata-builders.ts';
import { manifestWriter, sampleManifest } from '../../tiering/fixtures.ts';

const key = { topicId: topicId(uuid(1)), partition: partitionNumber(0), tierEpoch: 0 };
const progress = { topic: '__groups', partition: partitionNumber(0), uncleanEpoch: 0, page: '' };

function point(sequence: number, range?: Partial<LogRange>, root?: Partial<PointRoot>): Point {
  const defaults = {
    ...key,
    copy: '',
    startOffset: offset(0),
    endOffset: offset(100),
    uncleanEpoch: 0,
  };
  const times = { startedAtMs: 0, completedAtMs: 0 };
  return {
    entry: {
      sequence,
      page: `${sequence}-root`,
      clusterId: manifestWriter.clusterId,
      metadataSequence: 1,
      isRequested: false,
      ...times,
    },
    root: {
      ownerGeneration: 2,
      revision: revision(20),
      nextProducerId: 0,
      gaps: [],
      newerShards: [],
      metadata: '1-metadata',
      logs: `${sequence}-logs`,
      shards: [progress],
      ...root,
    },
    ...indexRanges({
      ranges: range === undefined ? [] : [{ ...defaults, ...range }],
      unfinishedArchives: [],
    }),
  };
}

describe('Garbage', () => {
  it('has the old pages that no anchor names', () => {
    const garbage = new Garbage([point(3), point(7)]);
    const pages = ['1-metadata', '3-logs', '5-logs', '7-logs', '7-failed', '8-logs'];
    expect(pages.filter((name) => garbage.hasPage(name))).toEqual(['5-logs', '7-failed']);
  });

  it("spares a copy that was begun after the horizon's, however long ago", () => {
    const copies = ['1.held', '2.old', '4.current', '5.renewal', '8.later'];
    const among = (garbage: Garbage) => copies.filter((name) => garbage.hasCopy(name, key));
    expect(
      among(new Garbage([point(1, { copy: '1.held' }), point(7, { copy: '4.current' })])),
    ).toEqual(['2.old']);
    expect(among(new Garbage([point(7)]))).toEqual(copies.slice(0, -1));
    expect(among(new Garbage([]))).toEqual([]);
  });

  it('keeps tiered records from the lowest start of any anchor', () => {
    const [held, horizon] = [
      point(1, { startOffset: offset(10) }),
      point(7, { startOffset: offset(50) }),
    ];
    expect(new Garbage([held, horizon]).keepFrom(key)).toBe(10);
    expect(new Garbage([point(1), horizon]).keepFrom(key)).toBe(50);
    expect(new Garbage([horizon]).keepFrom({ ...key, tierEpoch: 9 })).toBe(0);
  });

  it.each([
    ['is older', {}, {}, true],
    ['is newer', { revision: revision(21) }, {}, false],
    ['belongs to a former owner', { ownerGeneration: 1, revision: revision(99) }, {}, true],
    ['belongs to a later owner', { ownerGeneration: 3 }, {}, false],
    [
      'may have been lost in a quorum recovery',
      {},
      { revision: revision(recoveryRevisionJump) },
      false,
    ],
  ])(
    'judges a manifest that the horizon does not name and that %s',
    (_, changes, root, isGarbage) => {
      expect(
        new Garbage([point(7, undefined, root)]).hasManifest({ ...sampleManifest(1), ...changes }),
      ).toBe(isGarbage);
    },
  );
});

describe('findLoss', () => {
  it.each([
    ['nothing', point(2, {}), undefined],
    ['an unclean election', point(2, { uncleanEpoch: 4 }), 'an unclean election'],
    [
      'one in a coordinator',
      point(2, {}, { shards: [{ ...progress, uncleanEpoch: 4 }] }),
      'an unclean election',
    ],
    [
      'a quorum recovery',
      point(2, {}, { revision: revision(recoveryRevisionJump) }),
      'a quorum recovery',
    ],
    ['a restore', point(2, { uncleanEpoch: 4 }, { ownerGeneration: 3 }), undefined],
  ])('judges %s between two points', (_, next, reason) => {
    expect(findLoss(point(1, {}), next)).toBe(reason);
  });
});
