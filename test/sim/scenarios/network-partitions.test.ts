import { describe, expect, it } from 'vitest';
import { openClient } from '../../../client/client.ts';
import type { Acks } from '../../../proto/model/acks.ts';
import { nodeId } from '../../../proto/model/ids.ts';
import { MemoryRpcNetwork } from '../../../tools/testing/virtual/rpc/memory-rpc-network.ts';
import { valuesOf } from '../../client/support/records.ts';
import { SimNode } from '../cluster/sim-node.ts';
import { World } from '../world.ts';
import { startCluster } from './setup.ts';

describe('a broker that can connect to its peers but cannot accept their connections', {
  tags: 'slow',
}, () => {
  const brokers = [2, 3, 4];

  /** Starts a controller and three brokers with one partition. Node settings stay mutable. */
  async function written() {
    const world = new World(1);
    world.network.setDefaultDelay({ latencyMs: 1, jitterMs: 0 });
    const rpc = new MemoryRpcNetwork({ latencyMs: () => 1 });
    const nodes = [1, ...brokers].map((id) => {
      const settings = new Map([
        ['roles', id === 1 ? 'controller' : 'broker'],
        ['quorum', '1@host-1:9093'],
        ['session-ms', '1000'],
        ['heartbeat-ms', '100'],
        ['election-ms', '300'],
      ]);
      const disk = { flushMs: 1, crashMode: 'prefix' } as const;
      const clock = { clockRate: 1, wallSkewMs: 0 };
      const node = new SimNode(world, rpc, { id, settings, ...disk, ...clock });
      node.start();
      return { node, settings };
    });
    const clock = world.time.clockFor('c');
    const runtime = {
      clock,
      random: world.random.fork('c'),
      connector: rpc.host('c', clock).connector,
    };
    const write = async () => {
      const addresses = brokers.map((id) => `host-${id}:9092`);
      const client = await openClient(runtime, { brokers: addresses, connectTimeoutMs: 20_000 });
      await world.sleep(1_000);
      await client.admin.createTopic({ name: 't', partitions: 1, replicationFactor: 3 });
      const producer = client.producer({ acks: 'all' });
      await producer.send({ topic: 't', value: 'v' });
      return { client, producer };
    };
    let written: Awaited<ReturnType<typeof write>> | undefined;
    await world.time.complete(
      write().then((result) => {
        written = result;
      }),
      30_000,
    );
    const partitionState = () => {
      const topics = nodes[0]?.node.running?.controller?.image.topics.values() ?? [];
      const [state] = [...topics].flatMap(({ partitions }) => [...partitions.values()]);
      if (state === undefined) throw new Error('the topic is missing');
      return state;
    };
    const nodeOf = (id = 0) => {
      const found = nodes.find(({ node }) => node.id === id);
      if (found === undefined) throw new Error(`no node ${id}`);
      return found;
    };
    if (written === undefined) throw new Error('nothing was written');
    return { world, ...written, partitionState, nodeOf };
  }

  /** Restarts the preferred leader with an unreachable advertised address. */
  async function undialled() {
    const { world, client, producer, partitionState, nodeOf } = await written();
    const [preferred] = partitionState().replicas;
    const { node, settings } = nodeOf(preferred);
    node.kill();
    await world.time.advance(2_000);
    settings.set('advertised-peer-listen', 'host-9:9093');
    node.start();
    await world.time.advance(60_000);
    const write = () => producer.send({ topic: 't', value: 'v' });
    return { world, client, preferred, partitionState, nodeOf, write };
  }

  it('does not regain leadership, and writes continue', async () => {
    const { world, preferred, partitionState, nodeOf, write } = await undialled();
    expect(partitionState().isr).toContain(preferred);
    expect(partitionState().leader).not.toBe(preferred);
    await world.time.complete(write(), 5_000);

    // A controlled shutdown picks the reachable follower.
    const { leader } = partitionState();
    nodeOf(leader).node.restart();
    await world.time.advance(10_000);
    expect([leader, preferred]).not.toContain(partitionState().leader);
  });

  it('is not elected when an equally good replica exists', async () => {
    const { world, preferred, partitionState, nodeOf, write } = await undialled();
    const { leader } = partitionState();
    nodeOf(leader).node.kill();
    await world.time.advance(10_000);
    expect([leader, preferred]).not.toContain(partitionState().leader);
    await world.time.complete(write(), 5_000);
  });

  it('becomes leader when it is the only target replica', async () => {
    const { world, client, preferred = 0, partitionState, write } = await undialled();
    const moving = client.admin.reassignPartition({ topic: 't', partition: 0 }, [preferred]);
    await world.time.complete(moving, 5_000);
    await world.time.advance(60_000);
    expect(partitionState()).toMatchObject({ leader: preferred, replicas: [preferred] });
    await world.time.complete(write(), 5_000);
  });
});

describe('a leader cut off from its followers only', { tags: 'slow' }, () => {
  /** Writes one record to leader 2, then cuts it off from brokers 3 and 4 (rule isolated-leader-yields). */
  async function cutOff(acks: Acks) {
    const { world, cluster, client } = await startCluster(
      ['controller', 'broker', 'broker', 'broker'],
      2_000,
    );
    const { time, network } = world;
    await time.complete(client.admin.createTopic({ name: 't', assignment: [[2, 3, 4]] }), 30_000);
    const producer = client.producer({ acks });
    const write = (value: string) => time.complete(producer.send({ topic: 't', value }), 8_000);
    const cut = (node: number, other: number): void => {
      network.cut(nodeId(node), nodeId(other));
      network.cut(nodeId(other), nodeId(node));
    };
    const read = () =>
      valuesOf(client.reader({ topic: 't', partition: 0, from: 'earliest', follow: false }));
    const state = () => cluster.partitions()[0]?.state;
    const readHealed = async (): Promise<string[]> => {
      network.healAll();
      await time.advance(40_000);
      expect(state()?.leader).toBe(2);
      expect(state()?.isr.toSorted((a, b) => a - b)).toEqual([2, 3, 4]);
      return time.complete(read(), 5_000);
    };
    await write('before');
    await time.advance(500);
    for (const follower of [3, 4]) cut(2, follower);
    return { time, write, cut, state, readHealed };
  }

  it.each(['all', 'semi-sync'] as const)(
    'yields leadership so that an acks=%s write succeeds',
    async (acks) => {
      const { time, write, state, readHealed } = await cutOff(acks);
      expect(await write('meanwhile')).toMatchObject({ offset: 1n, storedBy: [3, 4] });
      await time.advance(40_000);
      expect(state()).toMatchObject({ leader: 3, leaderEpoch: 2 });
      expect(await readHealed()).toEqual(['before', 'meanwhile']);
    },
  );

  it('keeps leadership when it has the only copy of an acknowledged record', async () => {
    const { time, write, state, readHealed } = await cutOff('leader');
    await write('alone');
    await time.advance(20_000);
    expect(state()).toMatchObject({ leader: 2, leaderEpoch: 1, isr: [2] });
    expect(await readHealed()).toEqual(['before', 'alone']);
  });

  it('gives up leadership only once when no broker can reach any other', async () => {
    const { time, cut, state, readHealed } = await cutOff('all');
    cut(3, 4);
    await time.advance(40_000);
    expect(state()).toMatchObject({ leader: 3, leaderEpoch: 2, isr: [3] });
    expect(await readHealed()).toEqual(['before']);
  });

  /** Broker 1 leads five replicas with min ISR 3. The given brokers are cut off from 3, 4 and 5. */
  async function fiveReplicas(...isolated: number[]) {
    const brokers = Array<'broker'>(5).fill('broker');
    const { world, cluster, client } = await startCluster([...brokers, 'controller'], 2_000);
    const { time, network } = world;
    const topic = {
      name: 't',
      assignment: [[1, 2, 3, 4, 5]],
      config: { 'min.insync.replicas': 3 },
    };
    await time.complete(client.admin.createTopic(topic), 30_000);
    await time.advance(500);
    for (const follower of [3, 4, 5])
      for (const node of isolated) network.cutBoth(nodeId(node), nodeId(follower));
    return { time, cluster, client };
  }

  it('keeps leadership when its only up-to-date follower is cut off too', async () => {
    const { time, cluster, client } = await fiveReplicas(1, 2);
    await time.complete(client.producer({ acks: 'leader' }).send({ topic: 't' }), 5_000);
    await time.advance(10_000);
    expect(cluster.partitions()[0]?.state).toMatchObject({
      leader: 1,
      leaderEpoch: 1,
      isr: [1, 2],
    });
  });

  it('transfers leadership to the only follower that can reach it each time it becomes leader', async () => {
    const { time, cluster, client } = await fiveReplicas(1);
    const producer = client.producer({ acks: 'all' });
    for (let offset = 0n; offset < 35n; offset++) {
      const sent = producer.send({ topic: 't', value: 'v' });
      expect(await time.complete(sent, 8_000)).toMatchObject({ offset });
      await time.advance(1_000);
    }
    expect(cluster.partitions()[0]?.state).toMatchObject({ leader: 2, leaderEpoch: 4 });
  });
});

describe('an active controller that voters reach but brokers do not', { tags: 'slow' }, () => {
  /**
   * Writes a record to brokers 1 to 3, then cuts the given brokers off from the active controller
   * (rule isolated-controller-yields).
   */
  async function cutOff(...brokers: number[]) {
    const { world, cluster, client } = await startCluster(
      ['broker', 'broker', 'broker', 'controller', 'controller', 'controller'],
      3_000,
    );
    const { time, network } = world;
    await time.complete(client.admin.createTopic({ name: 't', assignment: [[1, 2, 3]] }), 30_000);
    const producer = client.producer({ acks: 'all' });
    const write = () => time.complete(producer.send({ topic: 't', value: 'v' }), 10_000);
    await write();
    const former = nodeId(cluster.activeController?.id ?? 0);
    for (const broker of brokers) network.cutBoth(nodeId(broker), former);
    const transfers = async () => {
      const events = [];
      for await (const event of client.admin.events({ kind: 'controller-unreachable' }))
        events.push(event);
      return events;
    };
    return { time, cluster, write, former, transfers: () => time.complete(transfers(), 5_000) };
  }

  it.each([[[1, 2, 3]], [[1, 2]]])(
    'transfers leadership once when brokers %j cannot reach it',
    async (brokers) => {
      const { time, cluster, write, former, transfers } = await cutOff(...brokers);
      await time.advance(2_000);
      expect(await write()).toMatchObject({ offset: 1n });
      await time.advance(40_000);
      expect(cluster.isFullyReplicated).toBe(true);
      expect(await transfers()).toMatchObject([
        { subject: `controller ${former}`, details: { brokers: brokers.join(',') } },
      ]);
    },
  );

  it('transfers leadership when restarted brokers cannot register', async () => {
    const { cluster, write } = await cutOff(1, 2, 3);
    for (const broker of cluster.brokers) {
      broker.kill();
      broker.start();
    }
    expect(await write()).toMatchObject({ offset: 1n });
  });

  it('stays active when enough brokers still reach it', async () => {
    const { time, cluster, write, former } = await cutOff(1);
    await time.advance(15_000);
    expect(await write()).toMatchObject({ offset: 1n, storedBy: [2, 3] });
    expect(cluster.activeController?.id).toBe(former);
  });
});
