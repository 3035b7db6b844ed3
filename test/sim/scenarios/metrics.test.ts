import { describe, expect, it } from 'vitest';
import { invariant } from '../../../proto/model/invariant.ts';
import type { SimNode } from '../cluster/sim-node.ts';
import { connectClient, createCluster, createScraper, startCluster } from './setup.ts';

describe('node metrics', { tags: 'slow' }, () => {
  it('a dedicated controller reports offline partitions when all brokers are down', async () => {
    const { world, cluster } = createCluster(['controller', 'broker']);
    const [controller, broker] = cluster.nodes as [SimNode, SimNode];
    const metric = createScraper(world);
    for (const node of cluster.nodes) node.start();
    await world.time.advance(2_000);
    const { admin } = await world.time.complete(connectClient(cluster), 30_000);
    await world.time.complete(admin.createTopic({ name: 't', assignment: [[2], [2]] }), 30_000);
    expect(await metric(controller, 'partitions_offline')).toBe(0);
    broker.kill();
    await world.time.advance(2_000);
    expect(await metric(controller, 'partitions_offline')).toBe(2);
  });

  it('a dedicated controller is ready from joining the quorum until it stops', async () => {
    const { world, cluster } = createCluster(['controller', 'controller', 'controller']);
    const [first, second] = cluster.nodes as [SimNode, SimNode];
    const metric = createScraper(world);
    for (const node of cluster.nodes) node.start();
    await world.time.advance(2_000);
    for (const node of cluster.nodes) expect(await metric(node, 'ready')).toBe(1);
    for (const node of cluster.nodes) node.kill();
    first.start();
    await world.time.advance(2_000);
    expect(await metric(first, 'ready')).toBe(0);
    second.start();
    await world.time.advance(2_000);
    expect([await metric(first, 'ready'), await metric(second, 'ready')]).toEqual([1, 1]);
    second.kill();
    await world.time.advance(2_000);
    expect(await metric(first, 'ready')).toBe(1);
    void first.running?.controller?.stop();
    expect(await metric(first, 'ready')).toBe(0);
  });

  it('a voter is reported as unresponsive while down and after returning with an empty disk', async () => {
    const both = 'broker,controller';
    const { world, cluster } = await startCluster([both, both, both], 8_000);
    const metric = createScraper(world);
    const active = cluster.activeController;
    const other = cluster.nodes.find((node) => node !== active);
    invariant(active !== undefined && other !== undefined, 'one of three is active');
    const silentAfter = async (change: () => void) => {
      change();
      await world.time.advance(8_000);
      return metric(active, 'voters_unresponsive');
    };
    expect(await silentAfter(() => other.kill())).toBe(1);
    expect(await silentAfter(() => other.start())).toBe(0);
    expect(await metric(other, 'voters_unresponsive')).toBe(0);
    other.kill();
    other.loseDisk();
    expect(await silentAfter(() => other.start())).toBe(1);
    expect(await metric(other, 'ready')).toBe(0);
  });

  it('a dead leader is reported as a lagging follower until it returns', async () => {
    const { world, cluster } = createCluster(['controller', 'broker', 'broker']);
    const [, dead, successor] = cluster.nodes as [SimNode, SimNode, SimNode];
    const { time } = world;
    const lag = (unit: string) =>
      metric(successor, `follower_lag_${unit}{topic="t",partition="0",follower="2"}`);
    const metric = createScraper(world);
    for (const node of cluster.nodes) node.start();
    await time.advance(2_000);
    const client = await time.complete(connectClient(cluster), 30_000);
    await time.complete(client.admin.createTopic({ name: 't', assignment: [[2, 3]] }), 30_000);
    const producer = client.producer({ acks: 'leader' });
    const send = () => time.complete(producer.send({ topic: 't', value: 'v' }), 30_000);
    for (let count = 0; count < 5; count++) await send();
    await time.advance(100);
    dead.kill();
    await time.advance(3_000);
    await send();
    expect(await lag('records')).toBe(1);
    expect(await lag('seconds')).toBeGreaterThan(1);
    expect(await lag('seconds')).toBeLessThan(4);
    dead.start();
    await time.advance(2_000);
    expect([await lag('records'), await lag('seconds'), await lag('bytes')]).toEqual([0, 0, 0]);
  });

  /** A topic whose leader is node 2, with node 3 and 4 as followers. */
  async function withTopic() {
    const { world, cluster, client } = await startCluster(
      ['controller', 'broker', 'broker', 'broker'],
      2_000,
    );
    const { time } = world;
    const topic = { name: 't', assignment: [[2, 3, 4]] };
    await time.complete(client.admin.createTopic(topic), 30_000);
    const [leader, follower] = cluster.brokers as [SimNode, SimNode];
    const producer = client.producer({ acks: 'leader' });
    const send = (bytes: number) => producer.send({ topic: 't', value: Buffer.alloc(bytes) });
    await time.complete(send(1), 30_000);
    await time.advance(100);
    return { time, cluster, client, leader, follower, send, metric: createScraper(world) };
  }

  it('each ISR shrink and expansion is counted by exactly one node', async () => {
    const { time, cluster, leader, follower, metric } = await withTopic();
    const counts = async (): Promise<number[]> => {
      let [shrinks, expands] = [0, 0];
      for (const node of cluster.nodes.filter(({ state }) => state === 'up')) {
        shrinks += (await metric(node, 'isr_shrinks_total')) ?? Number.NaN;
        expands += (await metric(node, 'isr_expands_total')) ?? Number.NaN;
      }
      return [shrinks, expands];
    };
    expect(await counts()).toEqual([0, 0]);
    follower.pause();
    await time.advance(3_000);
    expect(await counts()).toEqual([1, 0]);
    follower.resume();
    await time.advance(3_000);
    expect(await counts()).toEqual([1, 1]);
    // The leader's counters die with it, and another node counts its removal.
    leader.kill();
    await time.advance(3_000);
    expect(await counts()).toEqual([1, 0]);
  });

  it('the death of the last ISR member is counted by a surviving broker', async () => {
    const { world, cluster, client } = await startCluster(
      ['controller', 'broker', 'broker', 'broker'],
      2_000,
    );
    const [alone, ...others] = cluster.brokers as [SimNode, SimNode, SimNode];
    await world.time.complete(client.admin.createTopic({ name: 't', assignment: [[2]] }), 30_000);
    const metric = createScraper(world);
    const shrinks = async () => [
      await metric(others[0], 'isr_shrinks_total'),
      await metric(others[1], 'isr_shrinks_total'),
    ];
    expect(await shrinks()).toEqual([0, 0]);
    alone.kill();
    await world.time.advance(3_000);
    expect(await shrinks()).toEqual([1, 0]);
  });

  it('the follower queue gauge equals the byte lag of a paused follower', async () => {
    const { time, leader, follower, send, metric } = await withTopic();
    const lag = (node: number) =>
      metric(leader, `follower_lag_bytes{topic="t",partition="0",follower="${node}"}`);
    const before = (await metric(leader, 'produced_bytes_total')) ?? 0;
    follower.pause();
    for (const bytes of [10, 5_000, 300]) await time.complete(send(bytes), 500);
    await time.advance(50);
    const written = ((await metric(leader, 'produced_bytes_total')) ?? 0) - before;
    expect(written).toBeGreaterThan(5_310);
    expect([await lag(3), await lag(4)]).toEqual([written, 0]);
    expect(await metric(leader, 'buffered_bytes{stage="followers"}')).toBe(written);
    follower.resume();
    await time.advance(100);
    expect([await lag(3), await metric(leader, 'buffered_bytes{stage="followers"}')]).toEqual([
      0, 0,
    ]);
  });

  it('a retried record is counted once', async () => {
    const { time, client, leader, follower, metric } = await withTopic();
    const config = { 'semi.sync.timeout.ms': 100 };
    await time.complete(
      client.admin.createTopic({ name: 'pair', assignment: [[2, 3]], config }),
      30_000,
    );
    const producer = client.producer({ acks: 'semi-sync' });
    const send = () => producer.send({ topic: 'pair', value: 'v' });
    await time.complete(send(), 30_000);
    const before = (await metric(leader, 'produced_records_total')) ?? 0;
    follower.pause();
    const sending = send();
    await time.advance(1_000);
    follower.resume();
    await time.complete(sending, 30_000);
    expect(await metric(leader, 'produced_records_total')).toBe(before + 1);
  });

  it('the storage queue gauge reports the unflushed bytes', async () => {
    const { time, leader, send, metric } = await withTopic();
    leader.slowDown(200);
    const sending = send(5_000);
    await time.advance(50);
    expect(await metric(leader, 'buffered_bytes{stage="store"}')).toBeGreaterThan(5_000);
    await time.complete(sending, 30_000);
    expect(await metric(leader, 'buffered_bytes{stage="store"}')).toBe(0);
  });

  it('request latency is recorded by method, including rejected requests', async () => {
    const { time, cluster, client, metric } = await withTopic();
    const again = client.admin.createTopic({ name: 't', partitions: 1 });
    await expect(time.complete(again, 30_000)).rejects.toMatchObject({ code: 'TOPIC_EXISTS' });
    let [count, sum] = [0, 0];
    for (const node of cluster.brokers) {
      count +=
        (await metric(node, 'request_duration_seconds_count{method="AdminService/CreateTopic"}')) ??
        0;
      sum +=
        (await metric(node, 'request_duration_seconds_sum{method="AdminService/CreateTopic"}')) ??
        0;
    }
    expect(count).toBe(2);
    // Each request took a round trip to the controller.
    expect(sum).toBeGreaterThanOrEqual(0.004);
  });
});

describe('partition gauges without current metadata', { tags: 'slow' }, () => {
  const gauges = ['led', 'hosted', 'offline', 'under_replicated', 'under_min_isr'];

  it.each([
    ['a controller', 1, [0, 0, 0, 0, 0]],
    ['a broker', 3, [1, 1, 0, 0, 0]],
  ])('are omitted by %s until it reaches the quorum', async (_, id, known) => {
    const roles = ['controller', 'controller', 'broker'] as const;
    const { world, cluster, client } = await startCluster(roles, 2_000);
    await world.time.complete(client.admin.createTopic({ name: 't', partitions: 1 }), 30_000);
    const metric = createScraper(world);
    const scrape = async () => {
      await world.time.advance(5_000);
      const values = [];
      for (const node of cluster.nodes.filter((other) => other.id === id))
        for (const name of gauges) values.push(await metric(node, `partitions_${name}`));
      return values;
    };
    for (const node of cluster.nodes) node.kill();
    for (const other of [1, 3]) cluster.node(other)?.start();
    expect(await scrape()).toEqual(gauges.map(() => undefined));
    cluster.node(2)?.start();
    expect(await scrape()).toEqual(known);
  });

  it('are not exported by a controller while it is removed from the quorum', async () => {
    const roles = ['controller', 'controller', 'controller', 'broker'] as const;
    const { world, cluster, client } = await startCluster(roles, 3_000);
    const [node] = cluster.nodes.filter((other) => other !== cluster.activeController) as [SimNode];
    const metric = createScraper(world);
    const scrapeAfter = async (change: Promise<unknown>) => {
      await world.time.complete(change, 30_000);
      await world.time.advance(5_000);
      const values = [];
      for (const name of ['ready', 'controller_quorum_reachable', 'partitions_offline'])
        values.push(await metric(node, name));
      return values;
    };
    const address = node.running?.addresses.peer ?? '';
    expect(await scrapeAfter(client.admin.removeVoter(node.id))).toEqual([0, 0, undefined]);
    expect(await scrapeAfter(client.admin.addVoter(node.id, { address }))).toEqual([1, 1, 0]);
  });
});
