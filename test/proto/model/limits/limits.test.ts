import { describe, expect, it } from 'vitest';
import { limits } from '../../../../proto/model/limits/limits.ts';
import { readProjectFile } from '../../../support/repository.ts';

describe('docs/reference/limits.md', () => {
  it('says for every limit which deployment reaches it first', () => {
    const documented = readProjectFile('docs/reference/limits.md')
      .split('\n')
      .map((line) => line.split('|'))
      .filter(([, , , reachedFirstBy = '']) => reachedFirstBy.trim() !== '')
      .flatMap(([, , , , names = '']) => names.match(/\w+/g) ?? []);
    expect(Object.keys(limits).filter((name) => !documented.includes(name))).toEqual([]);
  });
});
