import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { expect, it } from 'vitest';
import { builtCommand } from '../support/built-command.ts';

// npx sets the executable bit only once, not after `dist` is rebuilt.
it.skipIf(process.platform === 'win32')('can be executed directly', async () => {
  const { stdout } = await promisify(execFile)(builtCommand, ['version']);
  expect(stdout).toMatch(/\d+\.\d+\.\d+/);
});
