import { describe, expect, it } from 'vitest';
import { openClient } from '../../../client/client.ts';
import { entryKey, quorumTables, snapshotKey } from '../../../controller/raft/store-rows.ts';
import { MemoryKeyValueStorage } from '../../../tools/testing/virtual/memory-key-value.ts';
import { MemoryRpcNetwork } from '../../../tools/testing/virtual/rpc/memory-rpc-network.ts';
import { SimNode } from '../cluster/sim-node.ts';
import { recoverQuorumFrom } from '../cluster/variants/lost-quorum.ts';
import { World } from '../world.ts';
import { connectClient, createCluster } from './setup.ts';

describe('a controller whose log was replaced by a snapshot', { tags: 'slow' }, () => {
  /**
   * Starts three controllers and a broker. Every entry triggers a snapshot that discards the log.
   */
  async function trimmedCluster() {
    const roles = ['controller', 'controller', 'controller', 'broker'] as const;
    const snapshots = { everyBytes: 1, trailingBytes: 0, chunkBytes: 100 };
    const { world, cluster } = createCluster(roles, { snapshots });
    const { time } = world;
    const run = <Value>(call: Promise<Value>) => time.complete(call, 30_000);
    for (const node of cluster.nodes) node.start();
    const { admin } = await run(connectClient(cluster));
    const create = (name: string) =>
      run(admin.createTopic({ name, partitions: 1, replicationFactor: 1 }));
    await create('early');
    const [first, second, third] = cluster.nodes as [SimNode, SimNode, SimNode, SimNode];
    /** Starts a controller and returns its image at the moment it becomes ready. */
    const readyWith = async (node: SimNode) => {
      node.start();
      await time.runUntil(() => node.running?.controller?.readiness().length === 0, 10_000);
      return node.running?.controller?.image;
    };
    return { world, cluster, time, admin, run, create, readyWith, first, second, third };
  }

  it('restarts at the same metadata revision as the leader', async () => {
    const { time, admin, run, readyWith, second, third } = await trimmedCluster();
    // Make the log end with a new term's no-op entry.
    await run(admin.transferController(second.id));
    await time.advance(500);
    third.kill();
    expect((await readyWith(third))?.revision).toBe(second.running?.controller?.image.revision);
  });

  it.each([
    ['nothing', []],
    ['discarded entries', ['missed', 'missed-too']],
  ])('becomes ready only after catching up, having missed %s', async (_, names) => {
    const { time, create, readyWith, third } = await trimmedCluster();
    await time.advance(100);
    third.kill();
    for (const name of names) await create(name);
    expect((await readyWith(third))?.topics.size).toBe(1 + names.length);
  });

  it("replaces a corrupt snapshot with the leader's and can lead again", async () => {
    const { time, admin, run, create, readyWith, third } = await trimmedCluster();
    await time.advance(100);
    third.kill();
    const options = { durability: 'synced', tables: quorumTables } as const;
    const store = await third.storage.mount(time.clock).open('/data/meta', options);
    await run(store.commit([{ table: 'quorum', key: snapshotKey, value: Buffer.from('bad') }]));
    await run(store.close());
    await readyWith(third);
    await run(admin.transferController(third.id));
    await create('late');
    expect(third.running?.controller?.image.topics.size).toBe(2);
  });

  /**
   * Fills the disk and returns a function that frees it. The in-memory store uses no disk space, so
   * only the controller's own space check is tested.
   */
  function fill({ disk }: SimNode): () => void {
    const { capacityBytes } = disk;
    disk.capacityBytes = 0;
    return () => {
      disk.capacityBytes = capacityBytes;
    };
  }

  it('keeps its log and retries later when the disk is too full for a snapshot', async () => {
    const { world, time, create, third } = await trimmedCluster();
    await time.advance(100);
    const saved = () => third.running?.controller?.quorum.state.snapshot?.index ?? 0;
    const before = saved();
    const freeSpace = fill(third);
    await create('meanwhile');
    await time.advance(100);
    expect([saved(), third.running?.controller?.image.topics.size]).toEqual([before, 2]);
    expect(world.reached.get('quorum-snapshot-no-space')).toBeGreaterThan(0);
    freeSpace();
    await create('late');
    await time.advance(100);
    expect(saved()).toBeGreaterThan(before);
  });

  it('installs the snapshot of the leader once its full disk has space again', async () => {
    const { world, time, create, third } = await trimmedCluster();
    await time.advance(100);
    third.kill();
    for (const name of ['missed', 'missed-too']) await create(name);
    // The broker's next heartbeat reports its new logs, which leads to one more snapshot.
    await time.advance(500);
    third.start();
    await time.runUntil(() => third.running?.controller !== undefined, 10_000);
    const freeSpace = fill(third);
    const known = () => third.running?.controller?.image.topics.size;
    await time.advance(3_000);
    expect([known(), world.reached.get('quorum-snapshot-no-space')]).toEqual([1, 1]);
    freeSpace();
    await time.advance(1_000);
    expect(known()).toBe(3);
  });

  it('can be recovered as the sole voter and send its snapshot to a new one', async () => {
    const { cluster, time, admin, run, create, first, second, third } = await trimmedCluster();
    second.loseDisk();
    third.loseDisk();
    first.kill();
    await run(recoverQuorumFrom(cluster, first));
    first.start();
    second.start();
    await time.advance(3_000);
    await run(admin.addVoter(second.id, { address: `${second.host}:9093` }));
    await run(admin.removeVoter(first.id));
    await create('late');
    expect(second.running?.controller?.image.topics.size).toBe(2);
  });
});

describe('a single-node quorum replaced by voters that its settings do not list', {
  tags: 'slow',
}, () => {
  it.each([
    ['the full log', false],
    ['a snapshot that lists only the original voter', true],
  ])('restarts with and without the original node, from %s', async (_, hasSnapshot) => {
    const world = new World(1);
    const { time } = world;
    world.network.setDefaultDelay({ latencyMs: 1, jitterMs: 0 });
    const rpc = new MemoryRpcNetwork({ latencyMs: () => 1 });
    const nodes = [1, 2, 3].map((id) => {
      const settings = new Map([
        ['quorum', '1@host-1:9093'],
        ['session-ms', '1000'],
        ['heartbeat-ms', '100'],
        ['election-ms', '300'],
      ]);
      const disk = { flushMs: 1, crashMode: 'prefix' } as const;
      const clock = { clockRate: 1, wallSkewMs: 0 };
      return new SimNode(world, rpc, { id, settings, ...disk, ...clock });
    });
    const [first, ...others] = nodes;
    if (first === undefined) throw new Error('expected three nodes');
    first.start();
    await time.advance(5_000);
    if (hasSnapshot) {
      first.kill();
      await time.complete(recoverQuorumFrom({ world }, first), 30_000);
      first.start();
    }
    for (const node of others) node.start();
    await time.advance(5_000);
    const clock = time.clockFor('c');
    const runtime = {
      clock,
      random: world.random.fork('c'),
      connector: rpc.host('c', clock).connector,
    };
    const replace = async (): Promise<void> => {
      const brokers = nodes.map(({ host }) => `${host}:9092`);
      const { admin } = await openClient(runtime, { brokers, connectTimeoutMs: 20_000 });
      await admin.addVoter(2);
      await admin.addVoter(3);
      await admin.removeVoter(1);
    };
    await time.complete(replace(), 60_000);
    first.kill();
    first.start();
    await time.advance(10_000);
    expect(first.running?.broker?.readiness()).toEqual([]);

    for (const node of nodes) node.kill();
    for (const node of others) node.start();
    await time.advance(10_000);
    for (const { running } of others) expect(running?.broker?.readiness()).toEqual([]);
  });
});

describe('a broker whose colocated controller was removed from the voters', {
  tags: 'slow',
}, () => {
  it('finds the current voters after a restart', async () => {
    const { world, cluster } = createCluster(['broker,controller', 'broker', 'controller']);
    const { time } = world;
    const [removed, , added] = cluster.nodes;
    if (removed === undefined || added === undefined) throw new Error('expected three nodes');
    for (const node of cluster.nodes) node.start();
    await time.advance(3_000);
    // Recovery writes a snapshot that lists the survivor as the only voter.
    added.loseDisk();
    removed.kill();
    await time.complete(recoverQuorumFrom(cluster, removed), 30_000);
    for (const node of cluster.nodes) node.start();
    await time.advance(5_000);
    const replace = async (): Promise<void> => {
      const brokers = cluster.addresses;
      const client = await openClient(cluster.clientRuntime('c'), {
        brokers,
        connectTimeoutMs: 20_000,
      });
      await client.admin.addVoter(added.id, { address: `${added.host}:9093` });
      await client.admin.removeVoter(removed.id);
    };
    await time.complete(replace(), 60_000);

    removed.kill();
    removed.start();
    await time.advance(10_000);
    expect(removed.running?.broker?.readiness()).toEqual([]);
    expect(removed.running?.broker?.image.voters.map(({ nodeId }) => nodeId)).toEqual([added.id]);
  });

  it('keeps receiving metadata without delay', async () => {
    const both = 'broker,controller';
    const { world, cluster } = createCluster([both, both, both]);
    const { time } = world;
    for (const node of cluster.nodes) node.start();
    await time.advance(5_000);
    const client = connectClient(cluster);
    for (const { id, running } of cluster.nodes.slice(1)) {
      await time.complete(
        client.then(({ admin }) => admin.removeVoter(id)),
        20_000,
      );
      const removedAt = time.clock.now();
      const hasApplied = () => running?.broker?.image.voters.every(({ nodeId }) => nodeId !== id);
      await time.runUntil(() => hasApplied() === true, 10_000);
      expect(time.clock.now() - removedAt).toBeLessThan(100);
    }
  });
});

describe('a removed voter whose settings do not list the active controller', {
  tags: 'slow',
}, () => {
  const settings = new Map([
    ['quorum', '1@host-1:9093,2@host-2:9093,3@host-3:9093'],
    ['session-ms', '1000'],
    ['heartbeat-ms', '100'],
    ['election-ms', '300'],
  ]);

  it('registers as a broker after restarting with an empty disk', async () => {
    const world = new World(1);
    world.network.setDefaultDelay({ latencyMs: 1, jitterMs: 0 });
    const rpc = new MemoryRpcNetwork({ latencyMs: () => 1 });
    const node = (id: number): SimNode => {
      const disk = { flushMs: 1, crashMode: 'prefix' } as const;
      const clock = { clockRate: 1, wallSkewMs: 0 };
      const created = new SimNode(world, rpc, {
        id,
        settings,
        ...disk,
        ...clock,
      });
      created.start();
      return created;
    };
    const [, , emptied] = [node(1), node(2), node(3)];
    await world.time.advance(3_000);
    const added = node(4);
    await world.time.advance(3_000);
    emptied?.loseDisk();
    const clock = world.time.clockFor('c');
    const { connector } = rpc.host('c', clock);
    const replace = async (): Promise<void> => {
      const runtime = { clock, random: world.random.fork('c'), connector };
      const client = await openClient(runtime, { brokers: ['host-1:9092'] });
      await client.admin.addVoter(4);
      await client.admin.transferController(4);
      await client.admin.removeVoter(3);
    };
    await world.time.complete(replace(), 30_000);
    expect(added.running?.controller?.quorum.isActive).toBe(true);

    emptied?.start();
    await world.time.advance(10_000);
    expect(emptied?.running?.broker?.readiness()).toEqual([]);
  });
});

describe('a controller that lost only its meta directory', { tags: 'slow' }, () => {
  it('no longer counts as a voter, so committed metadata survives', async () => {
    const { world, cluster } = createCluster([
      'broker,controller',
      'broker,controller',
      'broker,controller',
    ]);
    const { time } = world;
    const [first, behind, lost] = cluster.nodes;
    if (first === undefined || behind === undefined || lost === undefined)
      throw new Error('expected three nodes');
    for (const node of cluster.nodes) node.start();
    await time.advance(5_000);
    behind.kill();
    const create = async (): Promise<void> => {
      const brokers = cluster.addresses;
      const client = await openClient(cluster.clientRuntime('c'), {
        brokers,
        connectTimeoutMs: 20_000,
      });
      await client.admin.createTopic({ name: 't', partitions: 1, replicationFactor: 2 });
    };
    await time.complete(create(), 30_000);

    first.kill();
    lost.kill();
    lost.storage = new MemoryKeyValueStorage();
    behind.start();
    lost.start();
    await time.advance(5_000);
    expect(behind.running?.controller?.quorum.status.leader).toBeUndefined();
    first.start();
    await time.advance(5_000);
    const names = (node = first) =>
      [...(node.running?.controller?.image.topics.values() ?? [])].map(({ name }) => name);
    expect([names(), names(behind)]).toEqual([['t'], ['t']]);
  });
});

describe('a controller with a corrupt quorum log', { tags: 'slow' }, () => {
  it('logs the corruption at every start until the log is repaired', async () => {
    const { world, cluster } = createCluster(['controller', 'controller', 'controller']);
    const { time, reached } = world;
    const [damaged, second, third] = cluster.nodes as [SimNode, SimNode, SimNode];
    const eventCounts = () => [
      reached.get('quorum-damaged') ?? 0,
      reached.get('quorum-log-repaired') ?? 0,
    ];
    const run = async (...nodes: readonly SimNode[]): Promise<void> => {
      for (const node of nodes) node.start();
      await time.advance(3_000);
      for (const node of nodes) node.kill();
    };
    await run(...cluster.nodes);
    const options = { durability: 'synced', tables: quorumTables } as const;
    const store = await damaged.storage.mount(time.clock).open('/data/meta', options);
    const key = entryKey(2);
    const value = Buffer.from('bad');
    await time.complete(store.commit([{ table: 'quorum-log', key, value }]), 1_000);
    await time.complete(store.close(), 1_000);

    await run(damaged);
    expect(eventCounts()).toEqual([1, 0]);
    await run(damaged, second, third);
    expect(eventCounts()).toEqual([2, 1]);
    await run(damaged, second);
    expect(eventCounts()).toEqual([2, 1]);
  });
});

describe('a majority of voters returning with empty disks', { tags: 'slow' }, () => {
  it('leaves the intact node waiting to register instead of reporting a version mismatch', async () => {
    const { world, cluster } = createCluster([
      'broker,controller',
      'broker,controller',
      'broker,controller',
    ]);
    const [survivor, ...emptied] = cluster.nodes;
    for (const node of cluster.nodes) node.start();
    await world.time.advance(3_000);
    survivor?.kill();
    for (const node of emptied) node.loseDisk();
    for (const node of emptied) node.start();
    await world.time.advance(2_000);
    survivor?.start();
    await world.time.advance(5_000);
    expect(survivor?.running?.broker?.readiness()).toEqual([
      'not registered with the controllers yet',
    ]);
  });
});
