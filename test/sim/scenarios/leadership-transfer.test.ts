import { describe, expect, it } from 'vitest';
import { openClient } from '../../../client/client.ts';
import { nodeId } from '../../../proto/model/ids.ts';
import { connectClient, createCluster, startCluster } from './setup.ts';

describe('a leadership transfer in which a lagging replica responds to the controller first', {
  tags: 'slow',
}, () => {
  const first = { topic: 't', partition: 0 };

  /** Broker 4 lacks the last record, and brokers 2 and 3 learn of elections `lateMs` late. */
  async function setUp(lateMs: number) {
    const roles = ['controller', 'broker', 'broker', 'broker'] as const;
    const { world, cluster } = createCluster(roles, { sessionMs: 5_000 });
    const { time, network } = world;
    const run = <Value>(promise: Promise<Value>) => time.complete(promise, 20_000);
    for (const node of cluster.nodes) node.start();
    await time.advance(2_000);
    const client = await run(connectClient(cluster));
    await run(client.admin.createTopic({ name: 't', assignment: [[2, 3, 4]] }));
    const producer = client.producer({ acks: 'leader' });
    const send = async () => (await run(producer.send({ topic: 't', value: 'v' }))).offset;
    const delay = (from: number, to: number, latencyMs: number) =>
      network.setDelay(nodeId(from), nodeId(to), { latencyMs, jitterMs: 0 });
    await send();
    await time.advance(200);
    delay(2, 4, 4_000);
    for (const holder of [2, 3]) delay(1, holder, lateMs);
    await send();
    const leader = () => cluster.partitions()[0]?.state.leader;
    const untilElection = () => time.runUntil(() => leader() === undefined, 5_000);
    const sendAfterElection = async () => {
      await time.runUntil(() => leader() !== undefined, 10_000);
      await time.advance(1_000);
      return send();
    };
    const elect = () => void client.admin.electLeader(first, { leader: 3 }).catch(() => undefined);
    return { cluster, client, elect, untilElection, sendAfterElection };
  }

  it('loses no record in a controlled shutdown', async () => {
    const { cluster, untilElection, sendAfterElection } = await setUp(50);
    cluster.node(2)?.restart();
    await untilElection();
    expect(await sendAfterElection()).toBe(2n);
  });

  it('loses no record in a drain', async () => {
    const { client, untilElection, sendAfterElection } = await setUp(50);
    void client.admin.drainBroker(2);
    await untilElection();
    expect(await sendAfterElection()).toBe(2n);
  });

  it('loses no record when both the old and the intended leader respond after the timeout', async () => {
    const { elect, untilElection, sendAfterElection } = await setUp(600);
    elect();
    await untilElection();
    expect(await sendAfterElection()).toBe(2n);
  });

  it('loses no record when the successor shuts down during the election', async () => {
    const { cluster, elect, untilElection, sendAfterElection } = await setUp(200);
    elect();
    await untilElection();
    cluster.node(3)?.restart();
    expect(await sendAfterElection()).toBe(2n);
  });
});

describe('a delayed ready-to-transfer message from a cancelled leadership transfer', {
  tags: 'slow',
}, () => {
  it('does not complete a new transfer, so later acks=leader writes survive', async () => {
    const { world, cluster } = createCluster(['broker', 'broker', 'broker', 'controller'], {
      sessionMs: 10_000,
      heartbeatMs: 1_000,
    });
    const { time, network } = world;
    const [leader, successor, controller] = [nodeId(2), nodeId(3), nodeId(4)];
    for (const node of cluster.nodes) node.start();
    await time.advance(2_000);
    const client = await time.complete(connectClient(cluster), 30_000);
    const assignment = [[leader, successor]];
    await time.complete(client.admin.createTopic({ name: 't', assignment }), 30_000);
    // This client gets its metadata from the leader only.
    const brokers = cluster.addresses.slice(leader - 1, leader);
    const near = await time.complete(openClient(cluster.clientRuntime('near'), { brokers }), 1_000);
    const producer = near.producer({ acks: 'leader' });
    const write = () => time.complete(producer.send({ topic: 't', value: 'v' }), 1_000);
    const state = () => cluster.partitions()[0]?.state;
    const replicaAt = (node: number) => [...(cluster.node(node)?.replicas ?? [])][0];
    const requestTransfer = async (): Promise<void> => {
      client.admin
        .electLeader({ topic: 't', partition: 0 }, { leader: successor })
        .catch(() => undefined);
      await time.runUntil(() => state()?.successor === successor, 500);
    };
    await write();

    const far = { latencyMs: 1_200, jitterMs: 0 };
    network.setDelay(leader, controller, far);
    network.setDelay(controller, leader, far);
    await requestTransfer();
    await time.runUntil(() => state()?.successor === undefined, 2_500);
    await time.advance(100);
    await requestTransfer();
    // The leader learns only now that the first transfer was cancelled.
    const { role } = replicaAt(leader)?.state ?? {};
    await time.runUntil(() => role?.kind === 'leader' && !role.hasReportedReady, 1_500);
    const { offset } = await write();
    await time.advance(6_000);

    expect(replicaAt(state()?.leader ?? 0)?.highWatermark).toBe(Number(offset) + 1);
  });
});

describe('preferred leader balance', { tags: 'slow' }, () => {
  const roles = ['controller', 'broker', 'broker', 'broker'] as const;

  function countPerBroker(nodes: readonly unknown[]): number[] {
    return [2, 3, 4].map((node) => nodes.filter((other) => other === node).length);
  }

  it('is kept for topics created just after a broker restart', async () => {
    const { world, cluster, client } = await startCluster(roles, 2_000);
    const create = (name: string, partitions: number) =>
      world.time.complete(client.admin.createTopic({ name, partitions }), 10_000);
    await create('old', 12);
    cluster.node(4)?.restart();
    await world.time.advance(3_000);
    for (let count = 0; count < 6; count++) await create(`new-${count}`, 1);
    expect(countPerBroker(cluster.partitions().map(({ state }) => state.replicas[0]))).toEqual([
      6, 6, 6,
    ]);
  });

  it.each([0, 3_000])(
    'spreads group coordinators over brokers that join %i ms apart',
    async (apartMs) => {
      const { world, cluster } = createCluster(roles);
      for (const node of cluster.nodes.slice(0, 2)) node.start();
      const client = await world.time.complete(connectClient(cluster), 30_000);
      await world.time.complete(Promise.allSettled([client.groups.describe('g')]), 30_000);
      cluster.node(3)?.start();
      await world.time.advance(apartMs);
      cluster.node(4)?.start();
      await world.time.advance(70_000);
      const leads = countPerBroker(cluster.partitions().map(({ state }) => state.leader));
      expect(Math.min(...leads)).toBeGreaterThanOrEqual(4);
    },
  );
});

describe('a leadership transfer over a slow network under constant writes', {
  tags: 'slow',
}, () => {
  it('elects the intended leader even if the election starts over a second late', async () => {
    const { world, cluster } = createCluster(['controller', 'broker', 'broker'], {
      sessionMs: 10_000,
      heartbeatMs: 1_000,
    });
    const { time, network } = world;
    for (const node of cluster.nodes) node.start();
    await time.advance(2_000);
    const client = await time.complete(connectClient(cluster), 30_000);
    // The second partition opens the link that the leader would otherwise have to dial first.
    const assignment = [
      [2, 3],
      [3, 2],
    ];
    await time.complete(client.admin.createTopic({ name: 't', assignment }), 30_000);
    network.setDefaultDelay({ latencyMs: 400, jitterMs: 0 });
    const write = (): void => {
      void client.producer({ acks: 'all' }).send({ topic: 't', partition: 0, value: 'v' });
      time.clock.after(100, write);
    };
    write();
    await time.advance(3_000);
    const state = () => cluster.partitions()[0]?.state;
    const before = state()?.leaderEpoch ?? 0;
    await time.complete(
      client.admin.electLeader({ topic: 't', partition: 0 }, { leader: 3 }),
      30_000,
    );
    await time.advance(5_000);
    expect(state()).toMatchObject({ leader: 3, leaderEpoch: before + 1 });
  });
});
