import * as fc from 'fast-check';
import { expect, it } from 'vitest';
import { binarySearch } from '../../../../proto/model/primitives/binary-search.ts';

it('a binary search finds the first item of a sorted list that is not below a value', async () => {
  await fc.assert(
    fc.property(fc.array(fc.nat(20)), fc.nat(21), (items, wanted) => {
      const sorted = items.toSorted((a, b) => a - b);
      const found = binarySearch(sorted.length, (index) => {
        expect(sorted[index]).toBeDefined();
        return (sorted[index] ?? 0) < wanted;
      });
      expect(found).toBe(items.filter((item) => item < wanted).length);
    }),
  );
});
