import { expect, it } from 'vitest';
import { assignRows } from '../../../../../tools/console/web/core/label-rows.ts';

const span = (left: number) => ({ left, right: left + 100 });

it('moves a label down only if it would overlap a later one', () => {
  expect(assignRows([0, 60, 120, 300].map(span), 3)).toEqual([0, 1, 0, 0]);
});

it('leaves out the oldest labels where the rows do not suffice', () => {
  expect(assignRows([0, 10, 20].map(span), 2)).toEqual([undefined, 1, 0]);
});
