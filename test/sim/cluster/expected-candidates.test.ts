/** `cluster elect --without` through a node of an earlier version, which drops the expected candidates. */
import { expect, it } from 'vitest';
import { clusterElectCommand } from '../../../client/cli/commands/cluster-elect.ts';
import type { RpcConnector } from '../../../proto/runtime/rpc.ts';
import { runSimulated } from '../../client/support/run-command.ts';
import { startCluster } from '../scenarios/setup.ts';

it('gives up no node that was not named', async () => {
  const roles = ['broker,controller', 'broker', 'broker', 'broker'] as const;
  const { world, cluster, client } = await startCluster(roles, 2_000);
  const run = <Value>(promise: Promise<Value>) => world.time.complete(promise, 60_000);
  await run(client.admin.createTopic({ name: 't', assignment: [[2, 3, 4]] }));
  for (const id of [4, 3, 2]) {
    cluster.node(id)?.kill();
    await world.time.advance(2_000);
  }
  const machine = cluster.clientRuntime('operator');
  const clientRuntime = () => ({ ...machine, connector: dropping(machine.connector) });
  const operator = { addresses: ['host-1:9092'], clientRuntime, run };
  const elect = (lost: string) =>
    runSimulated(operator, clusterElectCommand, `t/0 --unclean --without ${lost}`);
  expect((await elect('2')).err).toContain('broker 3,4 has not responded');
  cluster.node(4)?.start();
  await world.time.advance(4_000);
  expect((await elect('2')).err).toContain('broker 3 has not responded');
  expect((await elect('2,3')).out).toContain('node 4 now leads t/0');
  expect((await elect('2')).out).toContain('node 4 already leads t/0');
});

function dropping(connector: RpcConnector): RpcConnector {
  return {
    connect(address, purpose) {
      const channel = connector.connect(address, purpose);
      return {
        address,
        unary: (method, request, options) =>
          channel.unary(method, { ...request, expectedCandidates: [] }, options),
        stream: (...given) => channel.stream(...given),
        close: () => channel.close(),
      };
    },
  };
}
