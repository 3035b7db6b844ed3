import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { expect, it } from 'vitest';
import { builtCommand } from '../support/built-command.ts';

// npx makes it executable once for a folder, and not again when `dist` has been made anew.
it.skipIf(process.platform === 'win32')('the compiled command runs by itself', async () => {
  const { stdout } = await promisify(execFile)(builtCommand, ['version']);
  expect(stdout).toMatch(/\d+\.\d+\.\d+/);
});
