import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { startSingleNode } from '../lone-node.ts';

it('responds to HEAD /api/live without using up a subscriber slot', async () => {
  const data = await mkdtemp(join(tmpdir(), 'highwater-head-'));
  const node = await startSingleNode(data);
  const signal = AbortSignal.timeout(3_000);
  for (let time = 0; time < 40; time++) {
    const url = `http://${node.addresses.http}/api/live`;
    expect((await fetch(url, { method: 'HEAD', signal })).status).toBe(200);
  }
  await node.kill();
  await rm(data, { recursive: true });
});
