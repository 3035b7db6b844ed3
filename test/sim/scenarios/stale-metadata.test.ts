import { describe, expect, it } from 'vitest';
import { type Client, openClient } from '../../../client/client.ts';
import { nodeId } from '../../../proto/model/ids.ts';
import { clusterDescribeCommand } from '../../../tools/cli/commands/cluster.ts';
import { valuesOf } from '../../client/support/records.ts';
import { rejection } from '../../client/support/rejection.ts';
import { runSimulated } from '../../client/support/run-command.ts';
import { connectClient, createCluster, startCluster } from './setup.ts';

describe('brokers that clients reach but the controller does not', { tags: 'slow' }, () => {
  const keyed = { topic: 't', key: 'kk', value: 'a' };

  async function withTopic() {
    const roles = ['controller', 'broker', 'broker', 'broker', 'broker'] as const;
    const { world, cluster, client } = await startCluster(roles, 2_000);
    const run = <Value>(promise: Promise<Value>) => world.time.complete(promise, 60_000);
    await run(client.admin.createTopic({ name: 't', assignment: [[5]] }));
    const cutOff = (ids: readonly number[], sinceMs = 5_000): Promise<void> => {
      for (const id of ids) world.network.cutBoth(nodeId(1), nodeId(id));
      return world.time.advance(sinceMs);
    };
    /** Adds partitions and returns the key's new partition. */
    const grow = async (): Promise<number> => {
      await run(client.admin.addPartitions('t', 4));
      const partition = await run(partitionBy(client));
      expect(partition).not.toBe(0);
      return partition;
    };
    /** Opens several clients, since each picks its first broker at random. */
    const open = (brokers = cluster.addresses): Promise<Client>[] =>
      Array.from({ length: 8 }, (_, at) =>
        openClient(cluster.clientRuntime(`c${at}`), { brokers }),
      );
    return { time: world.time, cluster, admin: client.admin, run, cutOff, grow, open };
  }

  async function partitionBy(client: Client): Promise<number> {
    return (await client.producer().send(keyed)).partition;
  }

  it.each([
    ['all brokers', undefined],
    ['one stale broker', ['host-2:9092']],
  ])('a client bootstrapped from %s uses the current partition count', async (_, brokers) => {
    const { run, cutOff, grow, open } = await withTopic();
    await cutOff([2, 3, 4]);
    const partition = await grow();
    const placed = await run(Promise.all(open(brokers).map((client) => client.then(partitionBy))));
    expect(new Set(placed)).toEqual(new Set([partition]));
  });

  it('a new client keeps searching when no broker had metadata at first', async () => {
    const { time, cluster, run, cutOff, grow, open } = await withTopic();
    await cutOff([2, 3]);
    const partition = await grow();
    cluster.node(2)?.kill();
    cluster.node(2)?.start();
    cluster.node(3)?.pause();
    const opening = open(['host-2:9092', 'host-3:9092']);
    await time.advance(2_500);
    cluster.node(3)?.resume();
    const placed = await run(Promise.all(opening.map((client) => client.then(partitionBy))));
    expect(new Set(placed)).toEqual(new Set([partition]));
  });

  it('a client keeps switching brokers when the next one also has stale metadata', async () => {
    const { time, run, cutOff, grow, open } = await withTopic();
    const clients = await run(Promise.all(open()));
    await cutOff([2, 3, 4]);
    const partition = await grow();
    await time.advance(15_000);
    expect(new Set(await run(Promise.all(clients.map(partitionBy))))).toEqual(new Set([partition]));
  });

  it('a reader can use a replica that its broker does not know about', async () => {
    const { time, admin, run, cutOff, open } = await withTopic();
    const clients = await run(Promise.all(open(['host-2:9092']).slice(0, 1)));
    await run(Promise.all(clients.map(partitionBy)));
    await cutOff([2], 0);
    await run(admin.reassignPartition({ topic: 't', partition: 0 }, [5, 4]));
    await time.advance(500);
    const read = (client: Client) =>
      valuesOf(client.reader({ topic: 't', readFrom: 4, follow: false }));
    expect(await run(Promise.all(clients.map(read)))).toEqual([['a']]);
  });

  it('a new client accepts stale metadata when no broker has any newer', async () => {
    const { cluster, run, open, time } = await withTopic();
    cluster.node(1)?.kill();
    cluster.node(2)?.kill();
    cluster.node(3)?.pause();
    await time.advance(5_000);
    for (const { admin } of await run(Promise.all(open())))
      expect(await run(admin.listTopics({ cached: true }))).toMatchObject([{ name: 't' }]);
  });
});

describe('a restarted broker that has no metadata yet', { tags: 'slow' }, () => {
  it('rejects describeCluster instead of reporting a healthy, empty cluster', async () => {
    const { world, cluster, client } = await startCluster(['controller', 'broker'], 2_000);
    const run = <Value>(promise: Promise<Value>) => world.time.complete(promise, 60_000);
    await run(client.admin.createTopic({ name: 't', partitions: 1 }));
    for (const node of cluster.nodes) node.kill();
    cluster.node(2)?.start();
    const failure = await run(rejection(client.admin.describeCluster({ timeoutMs: 3_000 })));
    expect(failure).toMatchObject({
      code: 'CONTROLLER_NOT_AVAILABLE',
      details: { unregistered: 'true' },
    });
    cluster.node(1)?.start();
    expect(await run(client.admin.describeCluster())).toMatchObject({ partitions: 1 });
  });

  it('is skipped by new clients when another broker has metadata', async () => {
    const roles = ['controller', 'broker', 'broker', 'broker'] as const;
    const { world, cluster } = await startCluster(roles, 2_000);
    for (const id of [1, 2, 3]) cluster.node(id)?.kill();
    for (const id of [2, 3]) cluster.node(id)?.start();
    await world.time.advance(1_000);
    // Open several clients, since each picks its first broker at random.
    const opening = Array.from({ length: 12 }, (_, at) =>
      openClient(cluster.clientRuntime(`c${at}`), { brokers: cluster.addresses }),
    );
    const ends = await world.time.complete(Promise.allSettled(opening), 60_000);
    expect(ends.filter(({ status }) => status === 'rejected')).toEqual([]);
  });

  it('is skipped when one host name resolves to all brokers', async () => {
    const { world, cluster } = await startCluster(['controller', 'broker', 'broker'], 2_000);
    cluster.node(2)?.kill();
    world.network.cutBoth(nodeId(1), nodeId(2));
    cluster.node(2)?.start();
    await world.time.advance(1_000);
    const runtime = cluster.clientRuntime('new');
    const resolved = ['host-2:9092', 'host-3:9092'];
    const connect = (address: string, purpose: string) =>
      runtime.connector.connect(resolved.shift() ?? address, purpose);
    const opening = openClient({ ...runtime, connector: { connect } }, { brokers: ['all:9092'] });
    await expect(world.time.complete(opening, 60_000)).resolves.toBeDefined();
  });

  it('does not make the CLI claim that no controller is active', async () => {
    const { world, cluster } = await startCluster(['controller', 'broker'], 2_000);
    cluster.node(2)?.kill();
    world.network.cutBoth(nodeId(1), nodeId(2));
    cluster.node(2)?.start();
    const operator = {
      addresses: [...cluster.addresses],
      clientRuntime: () => cluster.clientRuntime('operator'),
      run: <Value>(promise: Promise<Value>) => world.time.complete(promise, 60_000),
    };
    const { err } = await runSimulated(operator, clusterDescribeCommand, '');
    expect(err).not.toContain('No controller is active');
    expect(err).toContain('/readyz');
  });
});

describe('a node that restarts from an old metadata snapshot', { tags: 'slow' }, () => {
  it('does not make a new client write with outdated topic metadata', async () => {
    const roles = ['broker,controller', 'controller', 'controller'] as const;
    const snapshots = { everyBytes: 1_500, trailingBytes: 500, chunkBytes: 4_096 };
    const { world, cluster } = createCluster(roles, { snapshots });
    const run = <Value>(promise: Promise<Value>) => world.time.complete(promise, 60_000);
    for (const node of cluster.nodes) node.start();
    const first = await run(connectClient(cluster));
    await world.time.advance(1_000);
    for (const name of ['grown', 'recreated']) await run(first.admin.createTopic({ name }));
    await run(first.admin.createTopic({ name: 'fills-the-log', partitions: 60 }));
    await run(first.admin.addPartitions('grown', 4));
    await run(first.admin.deleteTopic('recreated'));
    await run(first.admin.createTopic({ name: 'recreated' }));
    const keyed = { topic: 'grown', key: 'kk', value: 'a' };
    const { partition } = await run(first.producer().send(keyed));
    expect(partition).not.toBe(0);

    for (const node of cluster.nodes) node.kill();
    cluster.node(1)?.start();
    const sent = connectClient(cluster).then((client) => {
      const producer = client.producer();
      const sends = [producer.send(keyed), producer.send({ topic: 'recreated', value: 'b' })];
      return Promise.all(sends.map((send) => send.then((receipt) => receipt.partition, String)));
    });
    await world.time.advance(1_000);
    for (const id of [2, 3]) cluster.node(id)?.start();
    expect(await run(sent)).toEqual([partition, 0]);
  });
});

describe('connecting when only a broker is back after an outage', { tags: 'slow' }, () => {
  it('fails with CONTROLLER_NOT_AVAILABLE instead of CONNECTION_LOST', async () => {
    const { world, cluster } = await startCluster(['controller', 'broker', 'broker'], 2_000);
    const connect = () => world.time.complete(connectClient(cluster), 30_000);
    for (const node of cluster.nodes) node.kill();
    await expect(connect()).rejects.toMatchObject({ code: 'CONNECTION_LOST' });
    cluster.node(2)?.start();
    await expect(connect()).rejects.toMatchObject({
      code: 'CONTROLLER_NOT_AVAILABLE',
      message: expect.stringContaining('responded, but') as string,
      retriable: true,
      outcome: 'not-written',
    });
  });
});
