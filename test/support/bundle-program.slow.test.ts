import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { bundleProgram } from './bundle-program.ts';

it('bundleProgram compiles away `using` declarations, which Node 20 cannot parse', async () => {
  const path = await bundleProgram(join(import.meta.dirname, '../../broker/main/node.ts'));
  expect((await readFile(path, 'utf8')).match(/^\s*(await )?using \w+ =.*/gm)).toBeNull();
});
