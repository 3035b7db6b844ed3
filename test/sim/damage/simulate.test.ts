import { expect, it } from 'vitest';
import { simulateDamage } from './simulate.ts';

it('repairs damage on several brokers at once, in the same way every time', {
  tags: 'slow',
}, async () => {
  const [first, second] = [await simulateDamage(1), await simulateDamage(1)];
  expect(first.violation).toBeUndefined();
  expect(first.reached.get('batches-repaired')).toBeGreaterThan(3);
  expect(second.traceHash).toBe(first.traceHash);
});
