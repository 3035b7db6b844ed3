import { describe, expect, it } from 'vitest';
import { continuesUploaded } from '../../../../broker/replication/core/uploaded-log.ts';
import { leaderEpoch, offset } from '../../../../proto/model/offset.ts';
import { sampleManifest } from '../../tiering/fixtures.ts';

describe('continuesUploaded', () => {
  const uploaded = sampleManifest(1, 3);

  it.each([
    ['has the uploaded records and more', { start: 2, end: 9, epoch: 3 }, true],
    ['has deleted the uploaded records', { start: 4, end: 9, epoch: 5 }, true],
    ['ends before them', { start: 2, end: 3, epoch: 3 }, false],
    ['has other records at their offsets', { start: 0, end: 9, epoch: 1 }, false],
  ])('judges a log that %s', (_, { start, end, epoch }, continues) => {
    const history = [{ epoch: leaderEpoch(epoch), startOffset: offset(start) }];
    expect(continuesUploaded({ start: offset(start), end: offset(end), history }, uploaded)).toBe(
      continues,
    );
  });
});
