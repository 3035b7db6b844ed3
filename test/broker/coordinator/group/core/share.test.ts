import { describe, expect, it } from 'vitest';
import { sharedPartitions } from '../../../../../broker/coordinator/group/core/share.ts';

describe('sharedPartitions', () => {
  it.each([1, 32, 33, 100, 997])(
    'spreads %i partitions evenly, with three members each if possible',
    (partitions) => {
      for (const members of [1, 2, 3, 4, 7, 50, 400]) {
        const arcs = Array.from({ length: members }, (_, rank) =>
          sharedPartitions(rank, members, partitions),
        );
        const counts = Array.from(
          Map.groupBy(arcs.flat(), (partition) => partition).values(),
          ({ length }) => length,
        );
        expect(counts).toHaveLength(partitions);
        expect(Math.min(...counts)).toBeGreaterThanOrEqual(Math.min(3, members));
        expect(Math.max(...counts) - Math.min(...counts)).toBeLessThanOrEqual(1);
      }
    },
  );
});
