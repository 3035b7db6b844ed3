import { execFile } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { describe, expect, it } from 'vitest';
import { packagePath } from '../../../proto/runtime/node/package-files.ts';
import { bundleProgram } from '../../support/bundle-program.ts';

describe('V8 flags', () => {
  const tuneAll = `it.delayMemoryReducer(); await it.compileEagerly(async () => {}); it.tuneGarbageCollector(1e6)`;
  const runCluster = 'await (await it.startCluster())[Symbol.asyncDispose]()';

  it.each([
    ['are changed by default', 'broker/main/v8-tuning', tuneAll, '', true],
    ['are left alone with HIGHWATER_V8_TUNING=off', 'broker/main/v8-tuning', tuneAll, 'off', false],
    ['are left alone by an in-process cluster', 'tools/testing/index', runCluster, '', false],
  ])('%s', { tags: 'slow' }, async (_, module, code, setting, isChanged) => {
    // The tag is a hash of V8's version and flags.
    const script = `
      import { cachedDataVersionTag } from 'node:v8';
      const before = cachedDataVersionTag();
      const it = await import(${JSON.stringify(packagePath(`dist/${module}.js`))});
      ${code};
      process.stdout.write(String(cachedDataVersionTag() !== before));`;
    const env = { ...process.env, HIGHWATER_V8_TUNING: setting };
    const { stdout } = await promisify(execFile)(
      process.execPath,
      ['--input-type=module', '-e', script],
      { env },
    );
    expect(stdout).toBe(String(isChanged));
  });
});

describe('tuneGarbageCollector', { tags: 'slow' }, () => {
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
