import { expect, it } from 'vitest';
import { lessons } from '../../../broker/demo/lesson-table.ts';
import { textOf } from '../../house/sources.ts';

it('there are the lessons that the concepts refer to, and the concepts refer to each', () => {
  const rows = textOf('docs/concepts.md').split('\n## The lessons')[1] ?? '';
  const named = [...rows.matchAll(/^\| `([a-z-]+)` \|/gm)].map(([, name]) => name);
  expect(named).toEqual(lessons.map(({ name }) => name));
});
