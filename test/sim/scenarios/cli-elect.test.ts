import { describe, expect, it } from 'vitest';
import { nodeId } from '../../../proto/model/ids.ts';
import type { RpcConnector } from '../../../proto/runtime/rpc.ts';
import { sleep } from '../../../proto/runtime/sleep.ts';
import { clusterElectCommand } from '../../../tools/cli/commands/cluster-elect.ts';
import { runSimulated } from '../../client/support/run-command.ts';
import { BackupScene, compacted } from './backups.ts';
import { startCluster } from './setup.ts';

describe('cluster elect --leaderless', { tags: 'slow' }, () => {
  async function threeBrokers() {
    const roles = ['controller', 'broker', 'broker', 'broker'] as const;
    const { world, cluster, client } = await startCluster(roles, 2_000);
    const { time } = world;
    const run = <Value>(promise: Promise<Value>) => time.complete(promise, 40_000);
    let commands = 0;
    const runCli = (line: string, wrap = (connector: RpcConnector) => connector) => {
      const runtime = cluster.clientRuntime(`operator-${commands++}`);
      const clientRuntime = () => ({ ...runtime, connector: wrap(runtime.connector) });
      const operator = { addresses: [...cluster.addresses], clientRuntime, run };
      return runSimulated(operator, clusterElectCommand, `--leaderless ${line}`);
    };
    return { time, cluster, client, run, runCli };
  }

  /** Node 4 has one record of each partition. Nodes 2 and 3 have two and are down. */
  async function twoNodesDown() {
    const { time, cluster, client, run, runCli } = await threeBrokers();
    const node = (id: number) => cluster.nodes[id - 1];
    const config = { 'min.insync.replicas': '1' } as const;
    const leadersByTopic = { a: [2, 2, 3], b: [2] };
    for (const [name, leaders] of Object.entries(leadersByTopic))
      await run(
        client.admin.createTopic({ name, config, assignment: leaders.map((id) => [id, 4]) }),
      );
    const producer = client.producer({ acks: 'all' });
    const write = async () => {
      for (const [topic, leaders] of Object.entries(leadersByTopic))
        for (const partition of leaders.keys())
          await run(producer.send({ topic, partition, value: 'v' }));
    };
    await write();
    node(4)?.kill();
    await write();
    for (const id of [2, 3]) node(id)?.kill();
    node(4)?.start();
    await time.advance(4_000);
    const leaders = () =>
      cluster
        .partitions()
        .toSorted((x, y) => x.topic.name.localeCompare(y.topic.name))
        .map(({ state }) => state.leader);
    return { time, node, client, run, runCli, leaders };
  }

  const none = undefined;
  const parsed = (lines: string): unknown[] =>
    lines
      .trim()
      .split('\n')
      .map((line): unknown => JSON.parse(line));

  it('lists all offline partitions and elects none until --without names the missing node', async () => {
    const { runCli, leaders } = await twoNodesDown();
    const preview = await runCli('--dry-run --unclean --without 2 --json');
    expect(parsed(preview.out)).toMatchObject(
      ['a', 'a', 'a', 'b'].map((topic) => ({ topic, nodeId: 4, storedEnd: 1 })),
    );
    expect(preview.err).toContain('Node 3 has not responded for a/2,');
    const { code, err } = await runCli('--unclean');
    expect(err).toContain('Nodes 2, 3 have not responded for a/0 and 3 more,');
    expect({ code, leaders: leaders() }).toEqual({ code: 1, leaders: [none, none, none, none] });
  });

  it('forces elections only for the partitions of the lost broker, not those of a broker that returns', async () => {
    const { time, node, client, run, runCli, leaders } = await twoNodesDown();
    expect(await runCli('b --unclean --without 2')).toMatchObject({ code: 0, err: '' });
    expect(leaders()).toEqual([none, none, none, 4]);
    const { code, out } = await runCli('--unclean --without 2 --json');
    expect(code).toBe(1);
    expect(parsed(out)).toEqual([
      { topic: 'a', partition: 0, leader: 4, unclean: true, storedEnd: 1 },
      { topic: 'a', partition: 1, leader: 4, unclean: true, storedEnd: 1 },
      { topic: 'a', partition: 2, unclean: false },
    ]);
    node(3)?.start();
    await time.advance(4_000);
    expect(await runCli('--unclean')).toMatchObject({
      code: 0,
      out: 'Every partition of the cluster has a leader.\n',
    });
    const sent = client.producer({ acks: 'all' }).send({ topic: 'a', partition: 2, value: 'v' });
    expect(await run(sent)).toMatchObject({ offset: 2n });
  });

  it('elects no other replica when the best candidate dies after reporting its log end offset', async () => {
    const { time, cluster, client, run, runCli } = await threeBrokers();
    const config = { 'min.insync.replicas': '1' } as const;
    await run(client.admin.createTopic({ name: 'a', config, assignment: [[2, 3, 4]] }));
    const producer = client.producer({ acks: 'all' });
    for (const id of [4, 3, 2]) {
      await run(producer.send({ topic: 'a', value: 'v' }));
      cluster.node(id)?.kill();
      await time.advance(2_000);
    }
    for (const id of [3, 4]) cluster.node(id)?.start();
    await time.advance(4_000);
    const result = await runCli('--unclean --without 2', (connector) =>
      beforeUnclean(connector, () => {
        cluster.node(3)?.kill();
        return sleep(time.clock, 2_000);
      }),
    );
    expect(cluster.partitions().map(({ state }) => state.leader)).toEqual([none]);
    expect(result.code).toBe(1);
    expect(result.err).toContain('Node 3 has not responded for a/0,');
  });

  /** Awaits `hook` before each unclean election request. */
  function beforeUnclean(connector: RpcConnector, hook: () => Promise<void>): RpcConnector {
    return {
      connect(address, purpose) {
        const channel = connector.connect(address, purpose);
        return {
          address,
          async unary(method, request, options) {
            if ((request as { readonly unclean?: boolean }).unclean === true) await hook();
            return channel.unary(method, request, options);
          },
          stream: (...args) => channel.stream(...args),
          receivedBytes: () => 0,
          close: () => channel.close(),
        };
      },
    };
  }

  it('does not suggest altering __groups, which would be rejected', async () => {
    const { time, cluster, client, run, runCli } = await threeBrokers();
    await run(client.admin.createTopic({ name: 'a' }));
    await run(client.producer().send({ topic: 'a', value: 'v' }));
    const consumer = client.consumer({ group: 'g', topics: ['a'], from: 'earliest' });
    await run(consumer[Symbol.asyncIterator]().next());
    await run(consumer.close());
    for (const id of [4, 3, 2]) {
      cluster.node(id)?.kill();
      await time.advance(2_000);
    }
    cluster.node(4)?.start();
    await time.advance(4_000);
    const { err } = await runCli('--unclean --without 2,3');
    expect(err).toContain('__groups/0 has fewer live replicas (1)');
    expect(err.match(/topic alter \S+/g)).toEqual(['topic alter a']);
  });

  it('fails immediately when no replica is available', async () => {
    const { time, node, runCli } = await twoNodesDown();
    node(4)?.kill();
    node(3)?.start();
    await time.advance(4_000);
    const { code, err } = await runCli('--unclean --without 2,4');
    expect(code).toBe(1);
    expect(err).toContain('No replica of a/0 and 2 more has responded');
  });

  it('rejects ambiguous or malformed arguments', async () => {
    const { runCli } = await twoNodesDown();
    for (const line of ['', 'a/0 --unclean', '--unclean --leader 4', '--unclean --without x'])
      expect(await runCli(line)).toMatchObject({ code: 2 });
  });
});

describe('an election blocked by an unresponsive replica on a live broker', {
  tags: 'slow',
}, () => {
  /**
   * Broker 2 dies while transferring leadership to 3, which never reports. Broker 4 may lack
   * semi-sync writes.
   */
  async function withSilentSuccessor() {
    const roles = ['controller', 'broker', 'broker', 'broker'] as const;
    const { world, cluster, client } = await startCluster(roles, 2_000);
    const { time } = world;
    const run = <Value>(promise: Promise<Value>) => time.complete(promise, 60_000);
    const state = () => cluster.partitions()[0]?.state;
    await run(client.admin.createTopic({ name: 't', assignment: [[2, 3, 4]] }));
    await run(client.producer({ acks: 'semi-sync' }).send({ topic: 't', value: 'v' }));
    await time.advance(300);
    world.network.setDelay(nodeId(1), nodeId(3), { latencyMs: 50, jitterMs: 0 });
    world.network.setDelay(nodeId(1), nodeId(2), { latencyMs: 50, jitterMs: 0 });
    void client.admin
      .electLeader({ topic: 't', partition: 0 }, { leader: 3 })
      .catch(() => undefined);
    await time.runUntil(() => state()?.leader === undefined, 5_000);
    for (const replica of cluster.node(3)?.replicas ?? []) replica.step({ kind: 'stop' });
    cluster.node(2)?.kill();
    await time.advance(2_000);
    const clientRuntime = () => cluster.clientRuntime('operator');
    const operator = { addresses: ['host-4:9092'], clientRuntime, run };
    const elect = (line: string) => runSimulated(operator, clusterElectCommand, line);
    return { time, cluster, state, elect };
  }

  it('can be forced once --without names that broker', async () => {
    const { state, elect } = await withSilentSuccessor();
    expect(await elect('t --leaderless --without 2 --unclean')).toMatchObject({ code: 1 });
    expect(await elect('t --leaderless --without 2,3 --unclean')).toMatchObject({ code: 0 });
    expect(state()).toMatchObject({ leader: 4, uncleanEpoch: 2 });
  });

  it('makes the CLI suggest a command that excludes only that broker, not stopped ones', async () => {
    const { state, elect } = await withSilentSuccessor();
    const rejected = await elect('t/0 --unclean --leader 4');
    expect(rejected.code).toBe(1);
    const suggested = 't/0 --unclean --leader 4 --without 3';
    expect(rejected.err).toContain(`highwater cluster elect ${suggested}`);
    expect((await elect(suggested)).err).toContain('expected candidate broker 2 has not reported');
    expect(state()?.leader).toBeUndefined();
    expect(await elect(`${suggested},2`)).toMatchObject({ code: 0 });
    expect(state()).toMatchObject({ leader: 4, uncleanEpoch: 2 });
  });

  it.each([3, 4])('does not block the shutdown of broker %i', async (id) => {
    const { time, cluster } = await withSilentSuccessor();
    await time.advance(10_000);
    const node = cluster.node(id);
    node?.restart();
    await time.advance(5_000);
    expect(node?.starts).toBe(2);
  });

  it('can be forced when --without also names the responding broker', async () => {
    const { state, elect } = await withSilentSuccessor();
    expect(await elect('--leaderless --without 2,3,4 --unclean')).toMatchObject({ code: 0 });
    expect(state()).toMatchObject({ leader: 4, uncleanEpoch: 2 });
  });
});

describe('cluster elect --without when several replicas are down', { tags: 'slow' }, () => {
  it('waits for every node that was not named', async () => {
    const roles = ['broker,controller', 'broker', 'broker', 'broker'] as const;
    const { world, cluster, client } = await startCluster(roles, 2_000);
    const run = <Value>(promise: Promise<Value>) => world.time.complete(promise, 60_000);
    await run(client.admin.createTopic({ name: 't', assignment: [[2, 3, 4]] }));
    for (const id of [4, 3, 2]) {
      cluster.node(id)?.kill();
      await world.time.advance(2_000);
    }
    // A new runtime would repeat the same request IDs, and get the remembered rejection.
    const runtime = cluster.clientRuntime('operator');
    const clientRuntime = () => runtime;
    const operator = { addresses: ['host-1:9092'], clientRuntime, run };
    const elect = (lost: string) =>
      runSimulated(operator, clusterElectCommand, `t/0 --unclean --without ${lost}`);
    expect((await elect('2')).err).toContain('brokers 3,4 have not reported');
    cluster.node(4)?.start();
    await world.time.advance(4_000);
    expect((await elect('2')).err).toContain('broker 3 has not reported');
    expect((await elect('2,3')).out).toContain('node 4 now leads t/0');
    expect((await elect('2')).out).toContain('node 4 already leads t/0');
  });
});

describe('an unclean election requested during a clean one', { tags: 'slow' }, () => {
  it.each(['t/0 --unclean', 't --leaderless --without 2,3 --unclean'])(
    'cluster elect %s waits for a live replica that has all acknowledged records',
    async (line) => {
      const roles = ['controller', 'broker', 'broker', 'broker'] as const;
      const { world, cluster, client } = await startCluster(roles, 2_000);
      const { time, network } = world;
      const run = <Value>(promise: Promise<Value>) => time.complete(promise, 20_000);
      const state = () => cluster.partitions()[0]?.state;
      await run(client.admin.createTopic({ name: 't', assignment: [[2, 3, 4]] }));
      const producer = client.producer({ acks: 'all' });
      const send = () => run(producer.send({ topic: 't', value: 'v' }));
      await send();
      network.cutBoth(nodeId(2), nodeId(4));
      await send();
      network.setDelay(nodeId(1), nodeId(3), { latencyMs: 300, jitterMs: 0 });
      cluster.node(2)?.kill();
      await time.runUntil(() => state()?.leader === undefined, 5_000);
      await time.advance(10);

      const clientRuntime = () => cluster.clientRuntime('operator');
      const operator = { addresses: ['host-4:9092'], clientRuntime, run };
      expect(await runSimulated(operator, clusterElectCommand, line)).toMatchObject({ code: 0 });
      expect((await send()).offset).toBe(2n);
      expect(state()).toMatchObject({ leader: 3, uncleanEpoch: undefined });
    },
  );
});

it('cluster elect says when the bucket has more records than the winner', { tags: 'slow' }, () => {
  const script = async (scene: BackupScene): Promise<void> => {
    const { cluster } = scene;
    await scene.create({ accounts: { ...compacted, 'min.insync.replicas': 1 } }, [2, 3]);
    await scene.send('accounts', 'a');
    cluster.node(3)?.kill();
    await scene.send('accounts', 'b', 'c');
    await scene.admin.backups.create();
    cluster.node(2)?.kill();
    cluster.node(3)?.start();
    await scene.world.sleep(3_000);
    const operator = {
      addresses: [...cluster.addresses],
      clientRuntime: () => cluster.clientRuntime('operator'),
      run: <Value>(promise: Promise<Value>) => promise,
    };
    const line = '--leaderless --unclean --without 2 --dry-run';
    expect((await runSimulated(operator, clusterElectCommand, line)).err).toMatch(
      /The bucket has accounts\/0 up to offset 3, but the winner only up to 1\..*topic restore accounts --at \d+/,
    );
  };
  return BackupScene.play(script, {}, ['controller', 'broker', 'broker']);
});
