/** Clients ask for more changes than controllers with slow disks can commit: no broker loses its lease (F36). */
import { expect, it } from 'vitest';
import { adminService } from '../../proto/generated/highwater/v1/admin.ts';
import type { HighwaterError } from '../../proto/model/errors.ts';
import { connectClient, createCluster } from '../sim/scenarios/setup.ts';

interface Flood {
  /** It comes through so many brokers; one more is left alone. */
  readonly through: number;
  /** So many changes at each of them, so often. */
  readonly count: number;
  readonly everyMs: number;
  readonly deadlineMs: number;
}

const defaults = { sessionMs: 2_000, heartbeatMs: 400, electionMs: 1_000 };

async function flooded({ through, count, everyMs, deadlineMs }: Flood) {
  const brokers = Array.from({ length: through + 1 }, () => 'broker' as const);
  const { world, cluster } = createCluster(
    ['controller', 'controller', 'controller', ...brokers],
    undefined,
    defaults,
  );
  const { time } = world;
  for (const node of cluster.nodes) node.start();
  await time.advance(5_000);
  const client = await time.complete(connectClient(cluster), 30_000);
  await time.complete(client.admin.createTopic({ name: 't', assignment: [[4]] }), 30_000);
  for (const node of cluster.nodes) if (node.isVoter) node.slowDown(400);
  const { connector } = cluster.clientRuntime('own');
  const channels = cluster.addresses
    .slice(0, through)
    .map((at) => connector.connect(at, 'control'));
  const failures = new Set<string>();
  let retentionMs = 1e9;
  const alter = (channel: (typeof channels)[number]): Promise<unknown> => {
    const set = new Map([['retention.ms', `${retentionMs++}`]]);
    const request = { requestId: '', name: 't', set, reset: [] };
    return channel.unary(adminService.alterTopic, request, { deadlineMs });
  };
  const withoutLease = new Set<number>();
  for (let ms = 0; ms < 2 * defaults.sessionMs; ms += 10) {
    for (const channel of ms % everyMs === 0 ? channels : [])
      for (let asked = 0; asked < count; asked++)
        alter(channel).catch(({ code }: HighwaterError) => failures.add(code));
    await time.advance(10);
    for (const { id, lease } of cluster.brokers)
      if (lease.leaseUntil() <= lease.now()) withoutLease.add(id);
  }
  // Every place is given back.
  await time.advance(10_000);
  await time.complete(client.admin.createTopic({ name: 'later', assignment: [[4]] }), 30_000);
  return { withoutLease: [...withoutLease], failures: [...failures] };
}

it('changes with short deadlines leave room for the heartbeats of their broker', async () => {
  const flood = { through: 1, count: 100, everyMs: 10, deadlineMs: 10 };
  const { withoutLease, failures } = await flooded(flood);
  expect(withoutLease).toEqual([]);
  expect(failures).toContain('OVERLOADED');
});

it('changes that come through many brokers do not hold up heartbeats', async () => {
  const flood = { through: 8, count: 700, everyMs: 1_000, deadlineMs: 10_000 };
  const { withoutLease, failures } = await flooded(flood);
  expect(withoutLease).toEqual([]);
  expect(failures).toContain('OVERLOADED');
});
