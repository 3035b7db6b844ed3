import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import type { RunningNode } from '../../../broker/main/node.ts';
import { GrpcConnector } from '../../../proto/rpc/grpc/connector.ts';
import { healthCheck } from '../../../proto/rpc/grpc/health.ts';
import { nodeClock } from '../../../proto/runtime/node/node-clock.ts';
import { startSingleNode } from './lone-node.ts';

const readyz = async (node: RunningNode): Promise<string> =>
  (await fetch(`http://${node.addresses.http}/readyz`)).text();

/** Bootstraps a single-node cluster. `restart` starts its node again with other settings. */
async function clusterOfOne(id: number) {
  const data = await mkdtemp(join(tmpdir(), 'highwater-other-'));
  const own = { 'node-id': `${id}`, quorum: `${id}@127.0.0.1:1` };
  let node = await startSingleNode(data, own);
  onTestFinished(async () => {
    await node.kill();
    await rm(data, { recursive: true });
  });
  await expect.poll(() => readyz(node), { timeout: 10_000 }).toBe('ready\n');
  const restart = async (settings: Record<string, string>): Promise<RunningNode> => {
    await node.stop();
    node = await startSingleNode(data, { ...own, ...settings });
    return node;
  };
  return { node, voter: `${id}@${node.addresses.peer}`, restart };
}

it('reports not ready, and leaves the configured voters unaffected', async () => {
  const [one, two, three] = await Promise.all([clusterOfOne(1), clusterOfOne(2), clusterOfOne(3)]);
  const quorum = `1@127.0.0.1:1,${two.voter},${three.voter}`;
  const reason = /^the data directory belongs to a different cluster.*node 2 is in .*node 3 is in /;
  const both = await one.restart({ quorum });
  await expect.poll(() => both.broker?.readiness(), { timeout: 10_000 }).toEqual([]);
  await expect.poll(() => readyz(both)).toMatch(reason);
  const probe = new GrpcConnector({ clock: nodeClock }).connect(both.addresses.grpc, 'probe');
  const health = await probe.unary(healthCheck, { service: '' }, { deadlineMs: 10_000 });
  await probe.close();
  expect(health).toEqual({ status: 2 });
  const controller = await one.restart({ quorum, roles: 'controller' });
  await expect.poll(() => readyz(controller)).toMatch(reason);
  expect([await readyz(two.node), await readyz(three.node)]).toEqual(['ready\n', 'ready\n']);
});
