/** Clients keep the way from a broker to its controller full: what the broker itself has to say gets through (F36). */
import { expect, it } from 'vitest';
import { adminService } from '../../proto/generated/highwater/v1/admin.ts';
import type { HighwaterError } from '../../proto/model/errors.ts';
import { nodeId } from '../../proto/model/ids.ts';
import { connectClient, createCluster } from '../sim/scenarios/setup.ts';

it('large changes hold up neither the heartbeats of their broker nor its answers to elections', async () => {
  const defaults = { sessionMs: 2_000, heartbeatMs: 400, electionMs: 1_000 };
  const { world, cluster } = createCluster(['controller', 'broker', 'broker'], undefined, defaults);
  const { time, network } = world;
  for (const node of cluster.nodes) node.start();
  await time.advance(5_000);
  const client = await time.complete(connectClient(cluster), 30_000);
  const assignment = Array.from({ length: 300 }, () => [3, 2]);
  await time.complete(client.admin.createTopic({ name: 't', assignment }), 30_000);
  await time.advance(2_000);
  network.setDelay(nodeId(2), nodeId(1), { latencyMs: 200, jitterMs: 0 });
  const channel = cluster.clientRuntime('own').connector.connect('host-2:9092', 'control');
  const set = new Map([['retention.ms', '1'.repeat(500_000)]]);
  const request = { requestId: '', name: 't', set, reset: [] };
  const failures = new Set<string>();
  const alter = (): Promise<unknown> =>
    channel
      .unary(adminService.alterTopic, request, { deadlineMs: 10_000 })
      .catch(({ code }: HighwaterError) => failures.add(code));
  const withoutLease = new Set<number>();
  for (let asked = 0; asked < 40; asked++) void alter();
  for (let ms = 0; ms < 2 * defaults.sessionMs; ms += 20) {
    void alter();
    if (ms === 1_100) cluster.node(3)?.kill();
    await time.advance(20);
    const lease = cluster.node(2)?.lease;
    if (lease === undefined || lease.leaseUntil() <= lease.now()) withoutLease.add(ms);
  }
  expect(failures).toContain('OVERLOADED');
  const leaders = new Set(cluster.partitions().map(({ state }) => state.leader));
  expect([[...leaders], [...withoutLease]]).toEqual([[2], []]);
});
