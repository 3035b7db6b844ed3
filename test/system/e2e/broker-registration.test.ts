import { cp, mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, expect, it, onTestFinished } from 'vitest';
import { createNodeRuntime } from '../../../broker/main/disk-runtime.ts';
import { type RunningNode, startNode } from '../../../broker/main/node.ts';
import { connect } from '../../../client/index.ts';
import { GrpcConnector } from '../../../proto/rpc/grpc/connector.ts';
import { healthCheck } from '../../../proto/rpc/grpc/health.ts';
import { nodeClock } from '../../../proto/runtime/node/node-clock.ts';
import { startDevCluster } from '../../../tools/testing/dev-cluster.ts';
import { createFaultyRuntime } from '../../../tools/testing/faults/faulty-runtime.ts';
import { singleNodeConfig, startSingleNode } from '../../broker/main/single-node.ts';

const readinessOf = (node: RunningNode) => expect.poll(() => node.broker?.readiness());

/** Starts broker 2 and keeps an older copy of its data directory, as from a cloned machine. */
async function originalAndCopy(sessionMs: number) {
  const folder = await mkdtemp(join(tmpdir(), 'highwater-superseded-'));
  const timing = { 'session-ms': String(sessionMs), 'heartbeat-ms': '50' };
  const controller = await startSingleNode(join(folder, 'controller'), {
    ...timing,
    roles: 'controller',
  });
  const running = new Set([controller]);
  onTestFinished(async () => {
    await Promise.all([...running].map((node) => node.kill()));
    await rm(folder, { recursive: true });
  });
  const start = async (name: string) => {
    const own = { 'node-id': '2', roles: 'broker', quorum: `1@${controller.addresses.peer}` };
    const settings = singleNodeConfig(join(folder, name), { ...own, ...timing });
    const { runtime, faults } = createFaultyRuntime(settings, (clock) =>
      createNodeRuntime(settings, {}, clock),
    );
    const node = await startNode(settings, runtime, new AbortController().signal);
    running.add(node);
    return { node, faults };
  };
  const first = await start('original');
  await readinessOf(first.node).toEqual([]);
  await first.node.stop();
  await cp(join(folder, 'original'), join(folder, 'copy'), { recursive: true });
  const original = await start('original');
  await readinessOf(original.node).toEqual([]);
  return { original, startCopy: async () => (await start('copy')).node };
}

describe('two processes with the same broker ID', { tags: 'slow' }, () => {
  it('the second process is rejected while the first is alive', async () => {
    const { original, startCopy } = await originalAndCopy(60_000);
    const reason = `live broker at ${original.node.addresses.grpc}, and one of the two data directories is a copy`;
    await readinessOf(await startCopy()).toEqual([expect.stringContaining(reason)]);
    expect(original.node.broker?.readiness()).toEqual([]);
  });

  it('the second process replaces a hung first one, which fails when it resumes', async () => {
    const { original, startCopy } = await originalAndCopy(500);
    original.faults.pause();
    const copy = await startCopy();
    await readinessOf(copy).toEqual([]);
    original.faults.resume();
    expect(await original.node.failed).toMatchObject({
      code: 'STALE_BROKER_EPOCH',
      message: expect.stringMatching(
        /a later incarnation .* another process was started as node 2/,
      ) as string,
    });
    await readinessOf(copy).toEqual([]);
  });
});

describe('broker removal', { tags: 'slow' }, () => {
  it('makes the removed broker report not ready over HTTP and gRPC', async () => {
    await using cluster = await startDevCluster({ nodes: 2 });
    await using hw = await connect({ brokers: [...cluster.brokers] });
    const readiness = async () => (await fetch(`http://${cluster.httpAddresses[1]}/readyz`)).text();
    const probe = new GrpcConnector({ clock: nodeClock }).connect(
      cluster.brokers[1] ?? '',
      'probe',
    );
    const health = () => probe.unary(healthCheck, { service: '' }, { timeoutMs: 10_000 });
    expect(await readiness()).toBe('ready\n');
    expect(await health()).toEqual({ status: 1 });
    expect(await hw.admin.removeBroker(2)).toEqual({ replicasLeft: 0, blockedReplicas: [] });
    await using viaRemoved = await connect({ brokers: [cluster.brokers[1] ?? ''] });
    expect(await viaRemoved.admin.decommissionProgress(2)).toMatchObject({
      isRequested: true,
      replicasLeft: 0,
    });
    await expect.poll(readiness).toContain('does not know this broker any more');
    expect(await health()).toEqual({ status: 2 });
    await probe.close();
  });
});
