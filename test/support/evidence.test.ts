import { expect, it } from 'vitest';
import { summarizeViolations } from './evidence.ts';

it('shows a rare kind of violation that follows a flood of another', () => {
  const flood = Array.from({ length: 50 }, (_, offset) => `duplicate at offset ${offset}`);
  expect(summarizeViolations([...flood, 'lost offset 7'])).toEqual([
    ...flood.slice(0, 3),
    'and 47 more of this kind',
    'lost offset 7',
  ]);
});
