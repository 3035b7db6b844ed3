import { execFile } from 'node:child_process';
import { constants } from 'node:http2';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { describe, expect, it } from 'vitest';
import { bundleProgram } from '../../../support/bundle-program.ts';

/** Limits the child's memory, because the Node bug under test allocates without bound. */
const bounded = 'ulimit -c 0; ulimit -d 900000; exec "$@"';

async function runChild(file: string, ...args: readonly string[]): Promise<string> {
  const child = await bundleProgram(fileURLToPath(new URL(file, import.meta.url)));
  const command = ['-c', bounded, 'sh', process.execPath, child, ...args];
  const options = { timeout: 30_000, killSignal: 'SIGKILL' } as const;
  const { stdout } = await promisify(execFile)('sh', command, options);
  return stdout;
}

describe('HTTP/2 stream teardown during frame parsing', () => {
  it("the client survives cancelling a call in reaction to another call's reset", {
    tags: 'slow',
  }, async () => {
    expect(await runChild('crossing-reset-process.ts')).toBe('CONNECTION_LOST CANCELLED\n');
  });

  it("the server survives evicting a call in reaction to another call's reset", async () => {
    const output = await runChild('crossing-frames-process.ts', 'reset');
    expect(output).toBe(`1 ${constants.NGHTTP2_ENHANCE_YOUR_CALM}\n`);
  });

  it('the server rejects a stream that arrives in the same write as a GOAWAY', {
    tags: 'slow',
  }, async () => {
    const output = await runChild('crossing-frames-process.ts', 'goaway');
    expect(output).toBe(`5 ${constants.NGHTTP2_REFUSED_STREAM}\n`);
  });
});
