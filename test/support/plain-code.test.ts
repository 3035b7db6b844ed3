import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { plainCode } from './plain-code.ts';

it('leaves no `using` in a program: Node 20 could not start it', async () => {
  const path = await plainCode(join(import.meta.dirname, '../../broker/main/node.ts'));
  expect((await readFile(path, 'utf8')).match(/^\s*(await )?using \w+ =.*/gm)).toBeNull();
});
