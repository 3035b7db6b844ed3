import { describe, expect, it } from 'vitest';
import { lessons } from '../../../broker/demo/lesson-table.ts';
import { readProjectFile } from '../../support/repository.ts';

describe('list of demo lessons', () => {
  it('lists the same lessons as the concepts page', () => {
    const rows = readProjectFile('docs/concepts.md').split('\n## The lessons')[1] ?? '';
    const named = [...rows.matchAll(/^\| `([a-z-]+)` \|/gm)].map(([, name]) => name);
    expect(named).toEqual(lessons.map(({ name }) => name));
  });
});
