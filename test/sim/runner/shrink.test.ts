import { expect, it } from 'vitest';
import { shrink } from './shrink.ts';

it('minimizing a failed simulation keeps only the faults and components needed to reproduce it', async () => {
  const needed = [3, 17];
  const smaller = await shrink(20, ({ faults, leftOut }) => {
    const happens = (fault: number): boolean => faults?.includes(fault) ?? true;
    return Promise.resolve(needed.every(happens) && !leftOut.includes('operator'));
  });
  expect(smaller.faults).toEqual(needed);
  expect(smaller.leftOut).toContain('readers');
  expect(smaller.leftOut).not.toContain('operator');
});

it('minimizing a failed simulation removes all faults when the failure needs none', async () => {
  expect((await shrink(20, () => Promise.resolve(true))).faults).toEqual([]);
});
