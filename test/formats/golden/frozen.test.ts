/** Keeps the promises of docs/reference/compatibility.md that reading the golden data does not test. */
import { describe, expect, it } from 'vitest';
import { digestOfLevel, frozenLevels, loadCapture } from './archive.ts';
import { schemaLines } from './schema-lines.ts';

describe.each([...frozenLevels])('frozen feature level %i', (level, digest) => {
  it('has the golden data that it was frozen with', async () => {
    expect(await digestOfLevel(level)).toBe(digest);
  });

  it('has lost no field, enum value or method of its schema, and none has changed', async () => {
    const current = new Set(schemaLines());
    const frozen = await loadCapture(level, 'schema');
    expect(frozen).not.toEqual([]);
    expect(frozen.filter((line) => !current.has(line))).toEqual([]);
  });
});
