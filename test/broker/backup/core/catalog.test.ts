import { describe, expect, it } from 'vitest';
import {
  anchorsOf,
  emptyCatalog,
  nextSequence,
  publishPoint,
  setHold,
  takeOver,
} from '../../../../broker/backup/core/catalog.ts';
import type {
  Catalog,
  PointEntry,
} from '../../../../proto/generated/highwater/backup/v1/copies.ts';
import { clusterId } from '../../../../proto/model/ids.ts';
import { uuid } from '../../../proto/metadata/metadata-builders.ts';

const [owner, successor] = [clusterId(uuid(1)), clusterId(uuid(2))];
const empty = emptyCatalog(uuid(3), owner);

function publish(
  catalog: Catalog,
  atMs: number,
  options: Partial<PointEntry> & {
    readonly retentionMs?: number;
    readonly lossReason?: string;
  } = {},
): Catalog {
  const { retentionMs = 100, lossReason, ...changes } = options;
  const times = { startedAtMs: atMs, completedAtMs: atMs };
  const entry = {
    sequence: nextSequence(catalog),
    page: '',
    clusterId: catalog.owner,
    metadataSequence: 1,
    isRequested: false,
    ...times,
    ...changes,
  };
  return publishPoint(catalog, { entry, lossReason, lockEpoch: 7, cutoffMs: atMs - retentionMs });
}

const publishAll = (...times: number[]) =>
  times.reduce((catalog, atMs) => publish(catalog, atMs), empty);
const sequences = ({ points }: Pick<Catalog, 'points'>) => points.map(({ sequence }) => sequence);

describe('publishPoint', () => {
  it('keeps the last point before the retention, so that a restore can go back that far', () => {
    expect(sequences(publishAll(10, 20, 30, 125))).toEqual([2, 3, 4]);
    expect(sequences(publishAll(10, 20, 1_000_000))).toEqual([2, 3]);
  });

  it('never makes a partial point the horizon, because it may not name a copy that was begun for it', () => {
    const partial = publish(publishAll(10), 20, { gapCount: 1 });
    expect(sequences(publish(partial, 1_000, { gapCount: 1 }))).toEqual([1, 2, 3]);
    expect(publish(partial, 1_000).horizon).toBe(1);
    expect(sequences(publish(publish(partial, 1_000), 2_000))).toEqual([3, 4]);
  });

  it('lets nothing be removed until a point is older than the retention', () => {
    expect(anchorsOf(publishAll(10, 20))).toEqual([]);
  });

  it('refuses a former owner, and a point that another has overtaken', () => {
    expect(() => publish(takeOver(empty, successor, true), 10, { clusterId: owner })).toThrow(
      `belongs to cluster ${successor}`,
    );
    expect(() => publish(publishAll(10), 20, { sequence: 1 })).toThrow('another broker');
  });

  it('keeps the times in order when a clock goes back', () => {
    expect(publishAll(50, 40).points.map(({ completedAtMs }) => completedAtMs)).toEqual([50, 51]);
  });

  it('dates points back once a clock that had jumped ahead has returned', () => {
    const times = ({ points }: Catalog) => points.map(({ completedAtMs }) => completedAtMs);
    expect(times(publishAll(10, 1e9, 1e9 + 10, 40))).toEqual([10, 40, 41, 42]);
    expect(times(publishAll(1e9, 1e9 + 10, 40))).toEqual([1e9, 1e9 + 10, 1e9 + 11]);
  });

  it('keeps the old points through a flood of requested ones', { tags: 'slow' }, () => {
    let catalog = empty;
    for (let count = 1; count <= 2_000; count++)
      catalog = publish(catalog, count <= 1_000 ? 30_000 * count : 3e7 + 500 * (count - 1_000), {
        retentionMs: Infinity,
        isRequested: count > 1_000,
      });
    expect(sequences(catalog).filter((sequence) => sequence <= 1_000).length).toBeGreaterThan(25);
  });

  it('holds the point before a loss until it is released', () => {
    const later = publish(
      publish(publish(publishAll(10), 20, { lossReason: 'a loss' }), 500),
      1_000,
    );
    expect(sequences(later)).toEqual([1, 3, 4]);
    expect(sequences({ points: anchorsOf(later) })).toEqual([1, 3]);
    expect(sequences(setHold(later, 1, undefined))).toEqual([3, 4]);
  });

  it('spaces old points further apart, but keeps the recent and the requested ones', {
    tags: 'slow',
  }, () => {
    let catalog = empty;
    for (let count = 1; count <= 2_880; count++)
      catalog = publish(catalog, 30_000 * count, {
        retentionMs: Infinity,
        isRequested: count === 100,
      });
    const kept = sequences(catalog);
    const gaps = kept.slice(1).map((sequence, index) => sequence - (kept[index] ?? 0));
    expect(kept).toHaveLength(1_000);
    expect(kept).toContain(100);
    expect(Math.max(...gaps.slice(-240))).toBe(1);
    expect(Math.max(...gaps)).toBeLessThanOrEqual(20);
  });
});

describe('takeOver', () => {
  const catalog = publishAll(10);

  it('raises the generation once, and the lock epoch every time', () => {
    const first = takeOver(catalog, successor, true);
    const second = takeOver(first, successor, true);
    expect([first.ownerGeneration, second.ownerGeneration]).toEqual([2, 2]);
    expect(second.lockEpoch).toBeGreaterThan(first.lockEpoch);
  });

  it('holds the last point of the old data unless that is restored', () => {
    const restoring = takeOver(catalog, successor, true);
    const holds = [
      restoring,
      takeOver(catalog, successor, false),
      takeOver(restoring, successor, false),
    ];
    expect(holds.map(({ points }) => points[0]?.holdReason !== undefined)).toEqual([
      false,
      true,
      true,
    ]);
  });
});
