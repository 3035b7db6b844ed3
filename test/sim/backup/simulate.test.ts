import { expect, it } from 'vitest';
import { simulateDisaster } from './simulate.ts';

it('restores a destroyed cluster without skipping work, in the same way every time', {
  tags: 'slow',
}, async () => {
  const [first, second] = [await simulateDisaster(2), await simulateDisaster(2)];
  expect(first.violation).toBeUndefined();
  expect(first.acknowledged).toBeGreaterThan(10);
  expect(second.traceHash).toBe(first.traceHash);
});
