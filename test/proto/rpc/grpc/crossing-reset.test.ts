/** Streams that are ended while Node reads the frames of their connection. */
import { execFile } from 'node:child_process';
import { constants } from 'node:http2';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { expect, it } from 'vitest';
import { plainCode } from '../../../support/plain-code.ts';

/** Where it fails it takes all the memory that it gets. */
const bounded = 'ulimit -c 0; ulimit -d 900000; exec "$@"';

async function outputOf(file: string, ...given: readonly string[]): Promise<string> {
  const child = await plainCode(fileURLToPath(new URL(file, import.meta.url)));
  const command = ['-c', bounded, 'sh', process.execPath, child, ...given];
  const options = { timeout: 30_000, killSignal: 'SIGKILL' } as const;
  const { stdout } = await promisify(execFile)('sh', command, options);
  return stdout;
}

it('goes on when the end of one call cancels another of its connection', async () => {
  expect(await outputOf('crossing-reset-process.ts')).toBe('CONNECTION_LOST CANCELLED\n');
});

it('serves on when the reset of one call makes it cut another of its connection', async () => {
  const output = await outputOf('crossing-frames-process.ts', 'reset');
  expect(output).toBe(`1 ${constants.NGHTTP2_ENHANCE_YOUR_CALM}\n`);
});

it('refuses a call that comes in one write with the GOAWAY of its caller', async () => {
  const output = await outputOf('crossing-frames-process.ts', 'goaway');
  expect(output).toBe(`5 ${constants.NGHTTP2_REFUSED_STREAM}\n`);
});
