import { spawnSync } from 'node:child_process';
import { expect, it } from 'vitest';
import { devLayout } from '../../../broker/main/dev-layout.ts';
import { scratch } from '../../proto/ports/node/scratch.ts';

const built = new URL('../../../dist/broker/main/dev-layout.js', import.meta.url).href;
const firstStart = `import { devLayout } from '${built}'; await devLayout(process.cwd(), { count: 1 });`;

it('a layout that could not be written is chosen anew by the next start', async (context) => {
  const { root: cwd, dispose } = await scratch();
  context.onTestFinished(dispose);
  const withoutRoom = ['-c', 'ulimit -f 0 && exec "$@"', 'sh', process.execPath];
  const words = [...withoutRoom, '--input-type=module', '--eval', firstStart];
  expect(spawnSync('sh', words, { cwd, encoding: 'utf8' }).stderr).toContain('EFBIG');
  expect((await devLayout(cwd, { count: 1 })).nodes).toHaveLength(1);
});
