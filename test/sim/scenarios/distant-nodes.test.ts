import { describe, expect, it } from 'vitest';
import {
  expectDistantLogWins,
  expectKillNoticed,
  expectResetsHarmless,
  expectTransferSucceeds,
  expectUnrefusedDeathNoticed,
  oneVoter,
  startDistant,
  threeVoters,
} from './distant-nodes.ts';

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

  it('transfers a busy partition through controllers that are 300 ms away', () =>
    expectTransferSucceeds(300));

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
