/** A round waits for a replica that never answers, on a broker that runs. */
import { expect, it } from 'vitest';
import { clusterElectCommand } from '../../../client/cli/commands/cluster-elect.ts';
import { nodeId } from '../../../proto/model/ids.ts';
import { runSimulated } from '../../client/support/run-command.ts';
import { startCluster } from '../scenarios/setup.ts';

/** Broker 2 dies in its hand-over to 3, which is silent; 4 alone may lack writes at semi-sync. */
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
  void client.admin.elect({ topic: 't', partition: 0 }, { leader: 3 }).catch(() => undefined);
  await time.runUntil(() => state()?.leader === undefined, 5_000);
  for (const replica of cluster.node(3)?.replicas ?? []) replica.step({ kind: 'stop' });
  cluster.node(2)?.kill();
  await time.advance(2_000);
  const clientRuntime = () => cluster.clientRuntime('operator');
  const operator = { addresses: ['host-4:9092'], clientRuntime, run };
  const elect = (line: string) => runSimulated(operator, clusterElectCommand, line);
  return { time, cluster, state, elect };
}

it('an unclean election is made once the operator has given it up', async () => {
  const { state, elect } = await withSilentSuccessor();
  expect(await elect('t --leaderless --without 2 --unclean')).toMatchObject({ code: 1 });
  expect(await elect('t --leaderless --without 2,3 --unclean')).toMatchObject({ code: 0 });
  expect(state()).toMatchObject({ leader: 4, uncleanEpoch: 2 });
});

it('the command that a refusal suggests is for that partition, and gives up no node that is down', async () => {
  const { state, elect } = await withSilentSuccessor();
  const refused = await elect('t/0 --unclean --leader 4');
  expect(refused.code).toBe(1);
  const suggested = 't/0 --unclean --leader 4 --without 3';
  expect(refused.err).toContain(`highwater cluster elect ${suggested}`);
  expect((await elect(suggested)).err).toContain('expected candidate broker 2 has not responded');
  expect(state()?.leader).toBeUndefined();
  expect(await elect(`${suggested},2`)).toMatchObject({ code: 0 });
  expect(state()).toMatchObject({ leader: 4, uncleanEpoch: 2 });
});

it.each([3, 4])('broker %i is let go at its stop', async (id) => {
  const { time, cluster } = await withSilentSuccessor();
  await time.advance(10_000);
  const node = cluster.node(id);
  node?.restart();
  await time.advance(5_000);
  expect(node?.starts).toBe(2);
});

it('it is given up also where the node that answers is named too, as for other partitions', async () => {
  const { state, elect } = await withSilentSuccessor();
  expect(await elect('--leaderless --without 2,3,4 --unclean')).toMatchObject({ code: 0 });
  expect(state()).toMatchObject({ leader: 4, uncleanEpoch: 2 });
});
