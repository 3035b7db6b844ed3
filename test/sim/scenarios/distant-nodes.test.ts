import { describe, expect, it } from 'vitest';
import { listQueues } from '../../../tools/console/server/queue-pages.ts';
import { RequestFields } from '../../../tools/console/server/request-fields.ts';
import type { SimNode } from '../cluster/sim-node.ts';
import {
  expectDistantLogWins,
  expectFullLinksHarmless,
  expectKillNoticed,
  expectMemberKeepsPartitions,
  expectResetsHarmless,
  expectSecondResetHarmless,
  expectTransferSucceeds,
  expectUnrefusedDeathNoticed,
  oneVoter,
  startDistant,
  threeVoters,
} from './distant-nodes.ts';
import { createScraper } from './setup.ts';

describe('connection resets between healthy nodes', () => {
  it.each([
    ['one controller', 140, oneVoter],
    ['three controllers', 2, threeVoters],
    ['three controllers', 200, threeVoters],
    ['three controllers', 300, threeVoters],
  ])(
    'cause no fencing, election, ISR shrink or rebalance with %s at %i ms',
    { tags: 'slow' },
    (_, roundTripMs, roles) => expectResetsHarmless(roles, roundTripMs, 12),
  );

  it('cause no fencing if one interrupts the reconnection after another', { tags: 'slow' }, () =>
    expectSecondResetHarmless(140),
  );
});

describe('a dead broker', () => {
  it('is fenced within two round trips if it refuses connections', () => expectKillNoticed(200));

  it.each([1, 80])(
    'is fenced well within its session at %i ms if its links close but nothing refuses a new one',
    { tags: 'slow' },
    expectUnrefusedDeathNoticed,
  );
});

describe('a cluster with distant nodes', { tags: 'slow' }, () => {
  it('elects a distant replica that has the longest log', expectDistantLogWins);

  it('keeps its leases and its controller while records fill thin links', expectFullLinksHarmless);

  it('transfers a busy partition through controllers that are 300 ms away', () =>
    expectTransferSucceeds(300));

  it('keeps the partitions of a consumer that is reset 300 ms away', () =>
    expectMemberKeepsPartitions(300));

  it("shows a queue's jobs in a console that is 300 ms from its coordinator", async () => {
    const { cluster, client, run } = await startDistant(threeVoters, 300);
    await run(client.admin.createTopic({ name: 't', partitions: 3 }));
    await run(client.admin.createQueue({ name: 'q', topics: ['t'] }));
    cluster.network.set({ between: ['client', 'nodes'], roundTrip: 300 });
    const fields = new RequestFields(new URLSearchParams());
    const { queues } = await run(listQueues(client, fields, {}));
    expect(queues).toMatchObject([{ name: 'q', workerCount: 0 }]);
  });

  it('replaces a killed active controller at 300 ms, and fences no other broker', async () => {
    const { world, cluster, client, run, timeUntil, leader } = await startDistant(threeVoters, 300);
    const active = cluster.activeController;
    const others = cluster.nodes.filter((node) => node !== active).map(({ id }) => id);
    await run(client.admin.createTopic({ name: 't', assignment: [[active?.id ?? 0, ...others]] }));
    await world.time.advance(2_000);
    active?.kill();
    expect(await timeUntil(() => others.some((id) => id === leader()))).toBeLessThan(12 * 300);
    await world.time.advance(3_000);
    expect(others.map((id) => cluster.image.brokers.get(id)?.state)).toEqual(['active', 'active']);
    expect(world.reached.get('broker-fenced')).toBe(1);
  });

  it('restarts each node in turn at 300 ms without a timeout or a failed write', async () => {
    const { world, cluster, client, run, timeUntil } = await startDistant(threeVoters, 300);
    await run(client.admin.createTopic({ name: 't', partitions: 3, replicationFactor: 3 }));
    const producer = client.producer({ acks: 'all' });
    for (const node of cluster.nodes) {
      node.restart();
      const writes = [0, 1, 2].map((partition) =>
        producer.send({ topic: 't', partition, value: 'v' }),
      );
      await timeUntil(() => node.starts === 2 && node.running?.readiness.isReady === true);
      await run(Promise.all(writes));
    }
    expect(world.reached.get('clean shutdown')).toBe(3);
    expect(world.reached.has('shutdown-timed-out')).toBe(false);
    expect(world.reached.has('shutdown-without-controller')).toBe(false);
  });
});

describe('the distance between nodes', () => {
  it('is shown by health and the metrics, also for a node without a broker', async () => {
    const { world, cluster, client, run } = await startDistant(['controller', 'broker'], 80);
    await world.time.advance(5_000);
    const { roundTrips, notes } = await run(client.admin.health());
    expect(roundTrips.map(({ from, to }) => [from, to])).toEqual([
      [1, 2],
      [2, 1],
    ]);
    for (const { roundTripMs } of roundTrips) expect(roundTripMs).toBeCloseTo(82, -1);
    expect(notes).toEqual([]);
    const [controller] = cluster.nodes as [SimNode];
    const metric = await createScraper(world)(controller, 'peer_round_trip_seconds{peer="2"}');
    expect(metric).toBeCloseTo(0.082, 2);
  });

  it('gets a warning with the values to use, until the timeouts support it', {
    tags: 'slow',
  }, async () => {
    const { world, cluster, client, run, setRoundTrip } = await startDistant(threeVoters, 2);
    const healthAt = async (roundTripMs: number) => {
      for (const near of [1, 2]) setRoundTrip(near, 3, roundTripMs);
      await world.time.advance(15_000);
      return run(client.admin.health());
    };
    expect((await healthAt(200)).notes).toEqual([]);
    expect(world.reached.has('timeout-too-short')).toBe(false);

    const { status, notes } = await healthAt(340);
    expect(status).toBe('healthy');
    expect(notes).toEqual([
      expect.stringMatching(/^election-ms is 1000, .* 3\d0 ms between .* to 1500 on every node/),
      expect.stringMatching(/^session-ms is 2000, .* 3\d0 ms between .* to 3500 on every node/),
    ]);
    // Once for each setting on each node.
    expect(world.reached.get('timeout-too-short')).toBe(6);

    for (const node of cluster.nodes) {
      node.overrides.set('session-ms', '3500').set('election-ms', '1500');
      node.restart();
      await world.time.advance(10_000);
    }
    expect(await healthAt(340)).toMatchObject({ status: 'healthy', notes: [] });
  });
});
