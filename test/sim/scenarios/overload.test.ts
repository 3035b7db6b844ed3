import { describe, expect, it } from 'vitest';
import { adminService } from '../../../proto/generated/highwater/v1/admin.ts';
import type { HighwaterError } from '../../../proto/model/errors.ts';
import { nodeId } from '../../../proto/model/ids.ts';
import { readGroups } from '../../../tools/console/server/group-pages.ts';
import { connectClient, createCluster } from './setup.ts';

describe('slow controllers flooded with admin requests', { tags: 'slow' }, () => {
  interface Flood {
    /** Number of brokers that forward the flood. One more broker stays idle. */
    readonly through: number;
    /** Requests per broker in each burst. */
    readonly count: number;
    readonly everyMs: number;
    readonly timeoutMs: number;
  }

  const defaults = { sessionMs: 2_000, heartbeatMs: 400, electionMs: 1_000 };

  async function flooded({ through, count, everyMs, timeoutMs }: Flood) {
    const brokers = Array.from({ length: through + 1 }, () => 'broker' as const);
    const { world, cluster } = createCluster(
      ['controller', 'controller', 'controller', ...brokers],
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
      return channel.unary(adminService.alterTopic, request, { timeoutMs });
    };
    const withoutLease = new Set<number>();
    for (let ms = 0; ms < 2 * defaults.sessionMs; ms += 10) {
      for (const channel of ms % everyMs === 0 ? channels : [])
        for (let sent = 0; sent < count; sent++)
          alter(channel).catch(({ code }: HighwaterError) => failures.add(code));
      await time.advance(10);
      for (const { id, lease } of cluster.brokers)
        if (lease.leaseUntil() <= lease.now()) withoutLease.add(id);
    }
    // All queue slots must be released afterwards.
    await time.advance(10_000);
    await time.complete(client.admin.createTopic({ name: 'later', assignment: [[4]] }), 30_000);
    return { withoutLease: [...withoutLease], failures: [...failures] };
  }

  it('keep renewing leases when the requests have short deadlines', async () => {
    const flood = { through: 1, count: 100, everyMs: 10, timeoutMs: 10 };
    const { withoutLease, failures } = await flooded(flood);
    expect(withoutLease).toEqual([]);
    expect(failures).toContain('OVERLOADED');
  });

  it('keep renewing leases when the requests come through many brokers', async () => {
    const flood = { through: 8, count: 700, everyMs: 1_000, timeoutMs: 10_000 };
    const { withoutLease, failures } = await flooded(flood);
    expect(withoutLease).toEqual([]);
    expect(failures).toContain('OVERLOADED');
  });
});

describe('a controller link saturated by large admin requests', { tags: 'slow' }, () => {
  it('still delivers heartbeats and election reports in time', async () => {
    const defaults = { sessionMs: 2_000, heartbeatMs: 400, electionMs: 1_000 };
    const { world, cluster } = createCluster(['controller', 'broker', 'broker'], defaults);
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
        .unary(adminService.alterTopic, request, { timeoutMs: 10_000 })
        .catch(({ code }: HighwaterError) => failures.add(code));
    const withoutLease = new Set<number>();
    for (let sent = 0; sent < 40; sent++) void alter();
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
});

describe('the web console with many partitions and high latency', { tags: 'slow' }, () => {
  const browserWaitsMs = 10_000;

  it('returns the first groups before the browser times out', async () => {
    const { world, cluster } = createCluster(['broker,controller'], { latencyMs: 200 });
    const { time } = world;
    const run = <Value>(promise: Promise<Value>) => time.complete(promise, 60_000);
    for (const node of cluster.nodes) node.start();
    const client = await run(connectClient(cluster));
    await run(client.admin.createTopic({ name: 'wide', partitions: 2_500 }));
    await run(client.admin.createTopic({ name: 'orders', partitions: 1 }));
    const reset = (_: unknown, at: number) =>
      client.groups.reset(`group-${at}`, { topic: 'orders', to: 'earliest' });
    await run(Promise.all(Array.from({ length: 50 }, reset)));
    const reading = readGroups(client, time.clock, new AbortController().signal);
    const { count, groups } = await time.complete(reading, browserWaitsMs);
    expect(count).toBe(50);
    expect(groups[0]?.group).toBe('group-0');
  });
});
