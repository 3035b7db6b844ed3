import { describe, expect, it } from 'vitest';
import { readProjectFile } from '../../support/repository.ts';
import { countRoundTrips, operations } from './round-trips.ts';

const page = 'docs/reference/round-trips.md';
const rows = readProjectFile(page).matchAll(/^\| (.+) \| ([\d.]+) \| ([\d.]+) \|$/gm);
const published = new Map([...rows].map(([, name, ...counts]) => [name, counts.map(Number)]));

describe(`the round trips in ${page}`, () => {
  it('are those of the operations that are measured', () => {
    expect([...published.keys()]).toEqual(Object.keys(operations));
  });

  it.each(Object.entries(operations))(
    'are exact: %s',
    { tags: 'slow' },
    async (name, operation) => {
      expect([
        await countRoundTrips(operation, 'nodes'),
        await countRoundTrips(operation, 'client'),
      ]).toEqual(published.get(name));
    },
  );
});
