/** Who is answered on the HTTP address of a node. */
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { startLoneNode } from './lone-node.ts';

it('where there are tokens the metrics, which name topics, ask for one; health does not', async () => {
  const folder = await mkdtemp(join(tmpdir(), 'highwater-http-access-'));
  await writeFile(join(folder, 'tokens'), 's3cret prometheus read\n');
  const node = await startLoneNode(join(folder, 'data'), { 'tokens-file': join(folder, 'tokens') });
  const status = async (path: string, headers = {}) =>
    (await fetch(`http://${node.addresses.http}${path}`, { method: 'HEAD', headers })).status;
  const told = [
    await status('/metrics'),
    await status('/metrics', { authorization: 'Bearer guessed' }),
    await status('/metrics', { authorization: 'Bearer s3cret' }),
    await status('/healthz'),
  ];
  await node.abandon();
  await rm(folder, { recursive: true });
  expect(told).toEqual([401, 401, 200, 200]);
});
