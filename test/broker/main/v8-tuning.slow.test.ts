import { execFile } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { describe, expect, it } from 'vitest';
import { bundleProgram } from '../../support/bundle-program.ts';

describe('tuneGarbageCollector', () => {
  it('keeps full collections rare while 1 GB of batches is allocated', async () => {
    const source = fileURLToPath(new URL('gc-workload-process.ts', import.meta.url));
    const { stdout, stderr } = await promisify(execFile)(process.execPath, [
      await bundleProgram(source),
    ]);
    // V8 reports unknown flags on stderr.
    expect(stderr).toBe('');
    const { collections, marks, youngMiB } = JSON.parse(stdout) as Record<string, number>;
    expect(collections).toBeGreaterThan(25);
    expect(marks).toBeLessThan(5);
    // Both semi-spaces.
    expect(youngMiB).toBeLessThan(48);
  });
});
