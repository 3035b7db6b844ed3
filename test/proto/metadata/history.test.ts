import { describe, expect, it } from 'vitest';
import {
  emptyHistory,
  extendHistory,
  type History,
  haveForked,
  recoveredHistory,
  spansSince,
  wasAbandoned,
} from '../../../proto/metadata/history.ts';
import { emptyImage } from '../../../proto/metadata/image.ts';
import { recoveryRevisionJump } from '../../../proto/metadata/quorum-recovery.ts';
import { record } from '../../../proto/metadata/records.ts';
import { isForeignChange, replay, replaySnapshot } from '../../../proto/metadata/replay.ts';
import { snapshotRecords } from '../../../proto/metadata/snapshot.ts';
import { revision } from '../../../proto/model/offset.ts';

/** Applies one change for each span ID. */
function withChanges(start: History, ...spanIds: number[]): History {
  return spanIds.reduce((before, spanId) => {
    const digest = (before.digest * 31 + spanId) % 2 ** 32;
    const link = { previousDigest: before.digest, digest, spanId, stored: [] };
    return extendHistory(before, revision(before.revision + 1), link) ?? emptyHistory;
  }, start);
}

const shared = withChanges(emptyHistory, 1, 1);
const original = withChanges(shared, 1, 1, 2);
const second = withChanges(shared, 3, 3, 3, 3, 4);

function recover(from: History, isChoice: boolean): History {
  const at = revision(from.revision + recoveryRevisionJump);
  return recoveredHistory(from, at, { id: from.digest, isChoice });
}

describe('two metadata histories', () => {
  it.each([
    ['one is empty', emptyHistory, original, false],
    ['one is behind', shared, original, false],
    ['they are equal', original, original, false],
    ['one stayed in a span that the other left', withChanges(shared, 1), second, true],
    ['each has a span of its own', original, second, true],
    ['only their digests differ', original, { ...original, digest: 7 }, true],
    ['a recovery dropped the changes of one', second, recover(original, false), false],
    ['each was recovered', recover(second, true), recover(original, true), true],
  ])('are compared correctly if %s', (_, a, b, isForked) => {
    expect([haveForked(a, b), haveForked(b, a)]).toEqual([isForked, isForked]);
    expect(haveForked(a, { ...b, spans: spansSince(b, a.revision) })).toBe(isForked);
  });

  it('raise no alarm if the spans that they share have been forgotten', () => {
    const later = withChanges(original, ...Array.from({ length: 300 }, (_, at) => 10 + at));
    expect([later.spans.length, haveForked(original, later)]).toEqual([256, false]);
  });
});

describe('a history counts as abandoned', () => {
  it('only if a choice ended its fork with the other side', () => {
    const chosen = withChanges(recover(original, true), 5);
    const abandoned = [second, original, shared, withChanges(original, 6), chosen];
    expect(abandoned.map((own) => wasAbandoned(own, chosen))).toEqual([
      true,
      false,
      false,
      false,
      false,
    ]);
    expect(wasAbandoned(second, recover(original, false))).toBe(false);
  });
});

describe('replay', () => {
  const link = (previousDigest: number) =>
    record('historyExtended', { previousDigest, digest: 5, spanId: 1, stored: [] });
  const { image } = replay(emptyImage, revision(1), [link(0)]);

  it('keeps the history in a snapshot', () => {
    const restored = replaySnapshot(image.revision, snapshotRecords(image)).image;
    expect(restored.history).toEqual({ ...image.history, digest: 5 });
  });

  it('refuses a change that was decided on another history', () => {
    const results = [5, 6].map((digest) => replay(image, revision(2), [link(digest)]));
    expect(results.map(isForeignChange)).toEqual([false, true]);
  });
});
