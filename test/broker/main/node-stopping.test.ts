import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { startSingleNode } from './lone-node.ts';

it('reports not ready as soon as shutdown begins', async () => {
  const data = await mkdtemp(join(tmpdir(), 'highwater-stopping-'));
  const node = await startSingleNode(data);
  await expect.poll(() => node.broker?.readiness()).toEqual([]);
  const stopped = node.stop();
  expect(node.broker?.readiness()).toEqual(['stopping: transferring partition leadership']);
  await stopped;
  await rm(data, { recursive: true });
});
