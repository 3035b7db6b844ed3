/** A call that is cancelled while Node reads the reset of another. */
import { execFile } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { expect, it } from 'vitest';

const child = fileURLToPath(new URL('crossing-reset-process.ts', import.meta.url));
/** Where it fails it takes all the memory that it gets. */
const bounded = 'ulimit -c 0; ulimit -d 900000; exec "$@"';

it('goes on when the end of one call cancels another of its connection', async () => {
  const command = ['-c', bounded, 'sh', process.execPath, '--import', 'tsx', child];
  const options = { timeout: 30_000, killSignal: 'SIGKILL' } as const;
  const { stdout } = await promisify(execFile)('sh', command, options);
  expect(stdout).toBe('CONNECTION_LOST CANCELLED\n');
});
