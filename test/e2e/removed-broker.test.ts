import { expect, it } from 'vitest';
import { startCluster } from '../../broker/testing/cluster.ts';
import { connect } from '../../client/index.ts';
import { GrpcConnector } from '../../proto/rpc/grpc/connector.ts';
import { healthCheck } from '../../proto/rpc/grpc/health.ts';
import { nodeClock } from '../../proto/runtime/node/node-clock.ts';

it('reports not ready over HTTP and gRPC once it has been removed', async () => {
  await using cluster = await startCluster({ nodes: 2 });
  await using hw = await connect({ brokers: [...cluster.brokers] });
  const readiness = async () => (await fetch(`http://${cluster.dashboards[1]}/readyz`)).text();
  const probe = new GrpcConnector({ clock: nodeClock }).connect(cluster.brokers[1] ?? '', 'probe');
  const health = () => probe.unary(healthCheck, { service: '' }, { deadlineMs: 10_000 });
  expect(await readiness()).toBe('ready\n');
  expect(await health()).toEqual({ status: 1 });
  expect(await hw.admin.remove(2)).toEqual({ replicasLeft: 0, kept: [] });
  await using viaRemoved = await connect({ brokers: [cluster.brokers[1] ?? ''] });
  expect(await viaRemoved.admin.leaving(2)).toMatchObject({ isLeaving: true, replicasLeft: 0 });
  await expect.poll(readiness, { timeout: 10_000 }).toContain('does not know this broker any more');
  expect(await health()).toEqual({ status: 2 });
  await probe.close();
});
