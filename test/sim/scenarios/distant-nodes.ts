/**
 * Scenarios in which healthy nodes are far apart, with the default timeouts (rules failure-detection and
 * step-down-without-majority).
 */
import { deepStrictEqual, ok, strictEqual } from 'node:assert';
import { nodeId } from '../../../proto/model/ids.ts';
import type { ClusterSwarm } from '../cluster/swarm.ts';
import { connectClient, createCluster } from './setup.ts';

const both = 'broker,controller';
export const threeVoters = [both, both, both] as const;
export const oneVoter = ['controller', 'broker', 'broker', 'broker'] as const;

/** Starts nodes that are all `roundTripMs` apart and use TLS, and a client next to them. */
export async function startDistant(roles: ClusterSwarm['roles'], roundTripMs: number) {
  const timeouts = { sessionMs: 2_000, heartbeatMs: 400, electionMs: 1_000 };
  const { world, cluster } = createCluster(roles, timeouts);
  const { time, network } = world;
  const setRoundTrip = (a: number, b: number, ms: number): void => {
    const delay = { latencyMs: ms / 2, jitterMs: ms / 20 };
    network.setDelay(nodeId(a), nodeId(b), delay);
    network.setDelay(nodeId(b), nodeId(a), delay);
  };
  const ids = cluster.nodes.map(({ id }) => id);
  const pairs = ids.flatMap((a) => ids.filter((b) => a < b).map((b) => [a, b] as const));
  for (const [a, b] of pairs) setRoundTrip(a, b, roundTripMs);
  network.handshakeRoundTrips = 1;
  for (const node of cluster.nodes) node.start();
  const isActive = (id: number) => cluster.image.brokers.get(nodeId(id))?.state === 'active';
  const hasFormed = () => cluster.brokers.every(({ id }) => isActive(id));
  ok(await time.runUntil(hasFormed, 20_000), 'the cluster did not form');
  const run = <Value>(promise: Promise<Value>) => time.complete(promise, 60_000);
  const client = await run(connectClient(cluster));
  /** The time until `condition` holds. */
  const timeUntil = async (condition: () => boolean): Promise<number> => {
    const startMs = time.now();
    ok(await time.runUntil(condition, 30_000), `not within 30 s: ${String(condition)}`);
    return time.now() - startMs;
  };
  const leader = () => cluster.partitions().find(({ topic }) => topic.name === 't')?.state.leader;
  return { world, cluster, client, run, pairs, setRoundTrip, isActive, timeUntil, leader };
}

/** Resets the links of each node in turn, and then all links, while a group reads what is written. */
export async function expectResetsHarmless(
  roles: ClusterSwarm['roles'],
  roundTripMs: number,
  resets: number,
): Promise<void> {
  const { world, cluster, client, run, pairs, timeUntil } = await startDistant(roles, roundTripMs);
  await run(client.admin.createTopic({ name: 't', partitions: 3, replicationFactor: 3 }));
  let [written, read] = [0, 0];
  void client.consumer({ group: 'g', topics: ['t'], from: 'earliest' }).run(() => void read++);
  const producer = client.producer({ acks: 'all' });
  const write = async (): Promise<void> => {
    await producer.send({ topic: 't', partition: written++ % 3, value: 'v' });
  };
  await run(write());
  await timeUntil(() => read === 1);
  const harms = ['broker-fenced', 'broker-degraded', 'quorum-campaign', 'isr-shrink-proposed'];
  const observe = async () => ({
    ...Object.fromEntries(harms.map((event) => [event, world.reached.get(event) ?? 0])),
    generation: (await run(client.groups.describe('g'))).generation,
  });
  const before = await observe();

  for (let reset = 0; reset < resets; reset++) {
    const victim = cluster.nodes[reset % (roles.length + 1)]?.id;
    const writes = [write()];
    // Vary the phase of the heartbeats.
    await world.time.advance(world.random.below(400));
    for (const [a, b] of pairs) if ([a, b].includes(victim ?? a)) world.network.lose(a, b);
    writes.push(write(), write());
    await world.time.advance(3_000);
    await run(Promise.all(writes));
  }
  await timeUntil(() => read === written);
  deepStrictEqual(
    await observe(),
    before,
    `rule failure-detection: resets at ${roundTripMs} ms harmed healthy nodes`,
  );
}

/** A second reset breaks the connections that were to replace the first ones, at each stage in turn. */
export async function expectSecondResetHarmless(roundTripMs: number): Promise<void> {
  const { world, cluster } = await startDistant(oneVoter, roundTripMs);
  for (let gap = 0.25; gap < 5; gap += 0.25) {
    await world.time.advance(3_000);
    cluster.network.reset(2, 'nodes');
    await world.time.advance(gap * roundTripMs);
    cluster.network.reset(2, 'nodes');
  }
  await world.time.advance(3_000);
  const fencings = world.reached.get('broker-fenced') ?? 0;
  strictEqual(
    fencings,
    0,
    `rule failure-detection: two resets at ${roundTripMs} ms fenced a healthy broker`,
  );
}

/** Every node leads a partition whose records take its links 10 seconds to copy. */
export async function expectFullLinksHarmless(): Promise<void> {
  const { world, cluster, client, run } = await startDistant(threeVoters, 20);
  await run(client.admin.createTopic({ name: 't', partitions: 3, replicationFactor: 3 }));
  await world.time.advance(2_000);
  const observe = () => ['broker-fenced', 'quorum-campaign'].map((e) => world.reached.get(e) ?? 0);
  const before = observe();
  cluster.network.set({ between: ['nodes', 'nodes'], bandwidth: 100_000 });
  const producer = client.producer({ acks: 'leader' });
  const value = Buffer.alloc(1_000_000);
  await run(
    Promise.all([0, 1, 2].map((partition) => producer.send({ topic: 't', partition, value }))),
  );
  for (let second = 0; second < 15; second++) {
    await world.time.advance(1_000);
    const unready = cluster.nodes.filter((node) => node.running?.readiness.isReady !== true);
    const writes = [0, 1, 2].map((partition) => producer.send({ topic: 't', partition }));
    const startMs = world.time.now();
    await run(Promise.all(writes));
    const tookMs = world.time.now() - startMs;
    ok(
      unready.length === 0 && tookMs < 100,
      `rule failure-detection: a lease ran out, and writes took ${tookMs} ms`,
    );
  }
  await world.time.advance(1_000);
  deepStrictEqual(
    observe(),
    before,
    'rule failure-detection: replication on a thin link harmed healthy nodes',
  );
  const { topic } = cluster.partitions().find((each) => each.topic.name === 't') ?? {};
  for (const { id } of cluster.nodes)
    strictEqual(cluster.replica(id, topic?.topicId ?? '', 0)?.logEndOffset, 16);
}

/** A killed process refuses connections, which ends its session without any wait. */
export async function expectKillNoticed(roundTripMs: number): Promise<void> {
  const { cluster, isActive, timeUntil } = await startDistant(oneVoter, roundTripMs);
  cluster.node(2)?.kill();
  const tookMs = await timeUntil(() => !isActive(2));
  ok(
    tookMs < 2 * roundTripMs + 10,
    `rule failure-detection: a killed broker was fenced only after ${tookMs} ms`,
  );
}

/** The links close, but nothing refuses a new connection, as when a proxy outlives the broker. */
export async function expectUnrefusedDeathNoticed(roundTripMs: number): Promise<void> {
  const { world, cluster, isActive, timeUntil } = await startDistant(oneVoter, roundTripMs);
  world.network.lose(nodeId(1), nodeId(2));
  await world.time.advance(0.6 * roundTripMs);
  cluster.node(2)?.losePower();
  const tookMs = await timeUntil(() => !isActive(2));
  ok(
    tookMs < 210 + 7 * roundTripMs,
    `rule failure-detection: a dead broker was fenced only after ${tookMs} ms`,
  );
}

/** Broker 3 alone has copied the last write, and is farther from the controller than broker 4. */
export async function expectDistantLogWins(): Promise<void> {
  const scene = await startDistant(oneVoter, 2);
  const { world, cluster, client, run, leader } = scene;
  scene.setRoundTrip(1, 3, 200);
  await run(client.admin.createTopic({ name: 't', assignment: [[2, 4, 3]] }));
  await run(client.producer({ acks: 'all' }).send({ topic: 't', value: 'everywhere' }));
  await world.time.advance(10_000);
  world.network.cut(nodeId(2), nodeId(4));
  await run(client.producer({ acks: 'leader' }).send({ topic: 't', value: 'on two' }));
  await world.time.advance(20);
  cluster.node(2)?.losePower();
  await scene.timeUntil(() => ![2, undefined].includes(leader()));
  strictEqual(
    leader(),
    3,
    'rule elections-compare-logs: the election did not wait for the longer log',
  );
}

/** Two brokers hand over a busy partition, through a quorum that is farther from both. */
export async function expectTransferSucceeds(roundTripMs: number): Promise<void> {
  const roles = ['controller', 'controller', 'controller', 'broker', 'broker'] as const;
  const scene = await startDistant(roles, roundTripMs);
  const { world, client, run, leader } = scene;
  scene.setRoundTrip(4, 5, 150);
  await run(client.admin.createTopic({ name: 't', assignment: [[4, 5]] }));
  const producer = client.producer({ acks: 'leader' });
  const write = (): void => {
    void producer.send({ topic: 't', value: 'v' });
    world.time.clock.after(20, write);
  };
  write();
  for (const [index, successor] of [5, 4, 5, 4].entries()) {
    await world.time.advance(2_000);
    const elected = client.admin.electLeader({ topic: 't', partition: 0 }, { leader: successor });
    // The transfer has to queue behind other changes.
    for (let other = 0; other < 10; other++) {
      void client.admin.alterTopic('t', { 'retention.ms': 1e9 + 10 * index + other });
      await world.time.advance(roundTripMs / 2);
    }
    await run(elected);
    await scene.timeUntil(() => leader() !== undefined);
    await world.time.advance(2_000);
    strictEqual(
      leader(),
      successor,
      `rule elections-compare-logs: transfer ${index + 1} failed at ${roundTripMs} ms`,
    );
  }
}

/** A distant consumer's connections are reset, and it takes five round trips to get new ones. */
export async function expectMemberKeepsPartitions(roundTripMs: number): Promise<void> {
  const { world, cluster, client, run } = await startDistant(['controller', 'broker'], 2);
  cluster.network.set({ between: ['client', 'nodes'], roundTrip: roundTripMs });
  await run(client.admin.createTopic({ name: 't', partitions: 1 }));
  void client.consumer({ group: 'g', topics: ['t'] }).run(() => undefined);
  await world.time.advance(8_000);
  const before = await run(client.groups.describe('g'));
  strictEqual(before.members.length, 1);

  cluster.network.reset('client', 'nodes');
  // The simulated client connects without the round trips of TLS and of HTTP/2's settings.
  cluster.network.cut('client', 'nodes');
  await world.time.advance(3 * roundTripMs);
  cluster.network.healAll();
  await world.time.advance(8_000);
  const { generation } = await run(client.groups.describe('g'));
  strictEqual(generation, before.generation, 'rule consumer-groups: a reset rebalanced the group');
}
