/** `cluster elect --leaderless`, where one node is lost for good and another only restarts. */
import { expect, it } from 'vitest';
import { clusterElectCommand } from '../../../client/cli/commands/cluster-elect.ts';
import { sleep } from '../../../client/waiting.ts';
import type { RpcConnector } from '../../../proto/runtime/rpc.ts';
import { runSimulated } from '../../client/support/run-command.ts';
import { startCluster } from '../scenarios/setup.ts';

async function threeBrokers() {
  const roles = ['controller', 'broker', 'broker', 'broker'] as const;
  const { world, cluster, client } = await startCluster(roles, 2_000);
  const { time } = world;
  const run = <Value>(promise: Promise<Value>) => time.complete(promise, 40_000);
  let commands = 0;
  const type = (line: string, through = (connector: RpcConnector) => connector) => {
    const machine = cluster.clientRuntime(`operator-${commands++}`);
    const clientRuntime = () => ({ ...machine, connector: through(machine.connector) });
    const place = { addresses: [...cluster.addresses], clientRuntime, run };
    return runSimulated(place, clusterElectCommand, `--leaderless ${line}`);
  };
  return { time, cluster, client, run, type };
}

/** Node 4 has one record of each partition, and nodes 2 and 3, which are down, have two of theirs. */
async function twoNodesDown() {
  const { time, cluster, client, run, type } = await threeBrokers();
  const node = (id: number) => cluster.nodes[id - 1];
  const config = { 'min.insync.replicas': '1' };
  const places = { a: [2, 2, 3], b: [2] };
  for (const [name, leaders] of Object.entries(places))
    await run(client.admin.createTopic({ name, config, assignment: leaders.map((id) => [id, 4]) }));
  const producer = client.producer({ acks: 'all' });
  const write = async () => {
    for (const [topic, leaders] of Object.entries(places))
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
  return { time, node, client, run, type, leaders };
}

const none = undefined;
const parsed = (lines: string): unknown[] =>
  lines
    .trim()
    .split('\n')
    .map((line): unknown => JSON.parse(line));

it('shows all that wait, and elects none unless a silent node is given up', async () => {
  const { type, leaders } = await twoNodesDown();
  const preview = await type('--dry-run --unclean --without 2 --json');
  expect(parsed(preview.out)).toMatchObject(
    ['a', 'a', 'a', 'b'].map((topic) => ({ topic, node: 4, storedEnd: 1 })),
  );
  expect(preview.err).toContain('Node 3 has not responded for a/2,');
  const { code, err } = await type('--unclean');
  expect(err).toContain('Node 2, 3 has not responded for a/0 and 3 more,');
  expect({ code, leaders: leaders() }).toEqual({ code: 1, leaders: [none, none, none, none] });
});

it('elects what waits for the lost node, and nothing is lost of the one that comes back', async () => {
  const { time, node, client, run, type, leaders } = await twoNodesDown();
  expect(await type('b --unclean --without 2')).toMatchObject({ code: 0, err: '' });
  expect(leaders()).toEqual([none, none, none, 4]);
  const { code, out } = await type('--unclean --without 2 --json');
  expect(code).toBe(1);
  expect(parsed(out)).toEqual([
    { topic: 'a', partition: 0, leader: 4, unclean: true, storedEnd: 1 },
    { topic: 'a', partition: 1, leader: 4, unclean: true, storedEnd: 1 },
    { topic: 'a', partition: 2, unclean: false },
  ]);
  node(3)?.start();
  await time.advance(4_000);
  expect(await type('--unclean')).toMatchObject({
    code: 0,
    out: 'Every partition of the cluster has a leader.\n',
  });
  const sent = client.producer({ acks: 'all' }).send({ topic: 'a', partition: 2, value: 'v' });
  expect(await run(sent)).toMatchObject({ offset: 2n });
});

it('does not elect another where the one that has most goes down after it has answered', async () => {
  const { time, cluster, client, run, type } = await threeBrokers();
  const config = { 'min.insync.replicas': '1' };
  await run(client.admin.createTopic({ name: 'a', config, assignment: [[2, 3, 4]] }));
  const producer = client.producer({ acks: 'all' });
  for (const id of [4, 3, 2]) {
    await run(producer.send({ topic: 'a', value: 'v' }));
    cluster.node(id)?.kill();
    await time.advance(2_000);
  }
  for (const id of [3, 4]) cluster.node(id)?.start();
  await time.advance(4_000);
  const typed = await type('--unclean --without 2', (connector) =>
    beforeUnclean(connector, () => {
      cluster.node(3)?.kill();
      return sleep(time.clock, 2_000);
    }),
  );
  expect(cluster.partitions().map(({ state }) => state.leader)).toEqual([none]);
  expect(typed.code).toBe(1);
  expect(typed.err).toContain('Node 3 has not responded for a/0,');
});

/** Holds up each request for an unclean election until something has happened. */
function beforeUnclean(connector: RpcConnector, happen: () => Promise<void>): RpcConnector {
  return {
    connect(address, purpose) {
      const channel = connector.connect(address, purpose);
      return {
        address,
        async unary(method, request, options) {
          if ((request as { readonly unclean?: boolean }).unclean === true) await happen();
          return channel.unary(method, request, options);
        },
        stream: (...given) => channel.stream(...given),
        close: () => channel.close(),
      };
    },
  };
}

it('advises no change of the settings of __groups, which would be refused', async () => {
  const { time, cluster, client, run, type } = await threeBrokers();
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
  const { err } = await type('--unclean --without 2,3');
  expect(err).toContain('__groups/0 has fewer live replicas (1)');
  expect(err.match(/topic alter \S+/g)).toEqual(['topic alter a']);
});

it('says at once where no replica is there to be elected', async () => {
  const { time, node, type } = await twoNodesDown();
  node(4)?.kill();
  node(3)?.start();
  await time.advance(4_000);
  const { code, err } = await type('--unclean --without 2,4');
  expect(code).toBe(1);
  expect(err).toContain('No replica of a/0 and 2 more has responded');
});

it('refuses what would be a guess', async () => {
  const { type } = await twoNodesDown();
  for (const line of ['', 'a/0 --unclean', '--unclean --leader 4', '--unclean --without x'])
    expect(await type(line)).toMatchObject({ code: 2 });
});
