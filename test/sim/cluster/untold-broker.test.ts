/** A broker has started anew, and no controller has told it anything since. */
import { expect, it } from 'vitest';
import { clusterDescribeCommand } from '../../../client/cli/commands/cluster.ts';
import { openClient } from '../../../client/client.ts';
import { nodeId } from '../../../proto/model/ids.ts';
import { rejection } from '../../client/support/rejection.ts';
import { runSimulated } from '../../client/support/run-command.ts';
import { startCluster } from '../scenarios/setup.ts';

it('it does not describe a cluster in which no partition is offline', async () => {
  const { world, cluster, client } = await startCluster(['controller', 'broker'], 2_000);
  const run = <Value>(promise: Promise<Value>) => world.time.complete(promise, 60_000);
  await run(client.admin.createTopic({ name: 't', partitions: 1 }));
  for (const node of cluster.nodes) node.kill();
  cluster.node(2)?.start();
  const refusal = await run(rejection(client.admin.describeCluster({ timeoutMs: 3_000 })));
  expect(refusal).toMatchObject({
    code: 'CONTROLLER_NOT_AVAILABLE',
    facts: { unregistered: 'true' },
  });
  cluster.node(1)?.start();
  expect(await run(client.admin.describeCluster())).toMatchObject({ partitions: 1 });
});

it('a new client does not stay with such brokers where another one knows the cluster', async () => {
  const roles = ['controller', 'broker', 'broker', 'broker'] as const;
  const { world, cluster } = await startCluster(roles, 2_000);
  for (const id of [1, 2, 3]) cluster.node(id)?.kill();
  for (const id of [2, 3]) cluster.node(id)?.start();
  await world.time.advance(1_000);
  // Each draws where it begins.
  const opening = Array.from({ length: 12 }, (_, at) =>
    openClient(cluster.clientRuntime(`c${at}`), { brokers: cluster.addresses }),
  );
  const ends = await world.time.complete(Promise.allSettled(opening), 60_000);
  expect(ends.filter(({ status }) => status === 'rejected')).toEqual([]);
});

it('nor where one name stands for them all', async () => {
  const { world, cluster } = await startCluster(['controller', 'broker', 'broker'], 2_000);
  cluster.node(2)?.kill();
  world.network.cutBoth(nodeId(1), nodeId(2));
  cluster.node(2)?.start();
  await world.time.advance(1_000);
  const machine = cluster.clientRuntime('new');
  const behind = ['host-2:9092', 'host-3:9092'];
  const connect = (address: string, purpose: string) =>
    machine.connector.connect(behind.shift() ?? address, purpose);
  const opening = openClient({ ...machine, connector: { connect } }, { brokers: ['all:9092'] });
  await expect(world.time.complete(opening, 60_000)).resolves.toBeDefined();
});

it('a verb does not conclude from it that no controller is active', async () => {
  const { world, cluster } = await startCluster(['controller', 'broker'], 2_000);
  cluster.node(2)?.kill();
  world.network.cutBoth(nodeId(1), nodeId(2));
  cluster.node(2)?.start();
  const place = {
    addresses: [...cluster.addresses],
    clientRuntime: () => cluster.clientRuntime('operator'),
    run: <Value>(promise: Promise<Value>) => world.time.complete(promise, 60_000),
  };
  const { err } = await runSimulated(place, clusterDescribeCommand, '');
  expect(err).not.toContain('No controller is active');
  expect(err).toContain('/readyz');
});
