import { expect, it } from 'vitest';
import { simulateOperator } from './simulate.ts';

it("survives an operator's actions, in the same way every time", { tags: 'slow' }, async () => {
  const [first, second] = [await simulateOperator(1), await simulateOperator(1)];
  expect(first.violation).toBeUndefined();
  expect(first.reached.get('operator lowered the replication factor')).toBeGreaterThan(0);
  expect(second.traceHash).toBe(first.traceHash);
});
