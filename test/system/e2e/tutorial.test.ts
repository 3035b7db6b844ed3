import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { describe, expect, it } from 'vitest';
import { packagePath } from '../../../proto/runtime/node/package-files.ts';
import { readProjectFile } from '../../support/repository.ts';

/** Concatenates the tutorial's fenced blocks in one language. */
function readBlocks(language: string): string {
  return [...readProjectFile('docs/tutorial.md').matchAll(/^```(\w+)\n(.*?)^```$/gms)]
    .filter(([, tag]) => tag === language)
    .map(([, , body]) => body)
    .join('');
}

describe('tutorial', { tags: 'slow' }, () => {
  it('prints the documented output when its code blocks run in order', async () => {
    const { stdout } = await promisify(execFile)(
      process.execPath,
      ['--input-type=module-typescript', '--eval', readBlocks('ts')],
      { cwd: packagePath('.'), timeout: 50_000 },
    );
    expect(stdout).not.toBe('');
    expect(stdout).toBe(readBlocks('text'));
  });
});
