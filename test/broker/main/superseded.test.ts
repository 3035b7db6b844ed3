/** Two processes as one broker: a copy of a machine was started beside it, or in the place of one that hung. */
import { cp, mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import type { RunningNode } from '../../../broker/main/running-node.ts';
import { startLoneNode } from './lone-node.ts';

it('the earlier one fails and says why, and the later one serves', async () => {
  const folder = await mkdtemp(join(tmpdir(), 'highwater-superseded-'));
  const controller = await startLoneNode(join(folder, 'controller'), { roles: 'controller' });
  const running = new Set([controller]);
  onTestFinished(async () => {
    await Promise.all([...running].map((node) => node.abandon()));
    await rm(folder, { recursive: true });
  });
  const broker = async (name: string): Promise<RunningNode> => {
    const settings = { 'node-id': '2', roles: 'broker', quorum: `1@${controller.addresses.peer}` };
    const node = await startLoneNode(join(folder, name), { ...settings, 'heartbeat-ms': '50' });
    running.add(node);
    await expect.poll(() => node.broker?.readiness(), { timeout: 20_000 }).toEqual([]);
    return node;
  };
  await (await broker('original')).stop();
  await cp(join(folder, 'original'), join(folder, 'copy'), { recursive: true });

  const earlier = await broker('original');
  const later = await broker('copy');
  expect(await earlier.failed).toMatchObject({
    code: 'STALE_BROKER_EPOCH',
    message: expect.stringContaining('a later incarnation of this node') as string,
  });
  expect(later.broker?.readiness()).toEqual([]);
});
