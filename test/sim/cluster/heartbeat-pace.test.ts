/** `heartbeat-ms` and `session-ms` hold down to the least values that they may have. */
import { expect, it } from 'vitest';
import { createCluster } from '../scenarios/setup.ts';
import type { SimNode } from './sim-node.ts';

it.each([
  { sessionMs: 100, heartbeatMs: 400, renewals: 40 },
  { sessionMs: 1_000, heartbeatMs: 10, renewals: 100 },
])(
  'with sessions of $sessionMs ms and heartbeat-ms $heartbeatMs the lease is renewed $renewals times a second',
  async ({ renewals, ...patience }) => {
    const { world, cluster } = createCluster(['controller', 'broker'], undefined, patience);
    const [broker] = cluster.brokers as [SimNode];
    for (const node of cluster.nodes) node.start();
    await world.time.advance(2_000);
    const ends = new Set<number>();
    world.watch({ name: 'lease', check: () => void ends.add(broker.lease.leaseUntil()) });
    await world.time.advance(1_000);
    expect(ends.size).toBeGreaterThanOrEqual(renewals);
    expect(ends.size).toBeLessThanOrEqual(renewals + 1);
  },
);
