import { symlink } from 'node:fs/promises';
import { afterEach, beforeEach, expect, it } from 'vitest';
import { makeDirectories } from '../../../../proto/runtime/node/make-directories.ts';
import { scratch } from './scratch.ts';

let place: Awaited<ReturnType<typeof scratch>>;
beforeEach(async () => {
  place = await scratch();
});
afterEach(() => place.dispose());

it('a link to a disk that is not mounted is named, also from below it', async () => {
  const link = `${place.root}/link`;
  await symlink(`${place.root}/not-mounted`, link);
  for (const path of [link, `${link}/node-1`, `${link}/node-1/logs`])
    await expect(makeDirectories(path)).rejects.toThrow(`follow-link ${link}: ENOENT`);
});
