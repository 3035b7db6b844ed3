/** What a node asks of V8 differs with the version of Node: `.ci/run` has this on newer ones too. */
import { execFile } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { expect, it } from 'vitest';
import { plainCode } from '../../support/plain-code.ts';

it('a GB of batches dies young, in a young heap that stays small', async () => {
  const source = fileURLToPath(new URL('passing-batches-process.ts', import.meta.url));
  const { stdout, stderr } = await promisify(execFile)(process.execPath, [await plainCode(source)]);
  // There V8 tells of a flag that it does not know.
  expect(stderr).toBe('');
  const { collections, marks, youngMiB } = JSON.parse(stdout) as Record<string, number>;
  expect(collections).toBeGreaterThan(25);
  expect(marks).toBeLessThan(5);
  // Both halves.
  expect(youngMiB).toBeLessThan(48);
});
