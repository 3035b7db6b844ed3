/** An unclean election is asked for during a round that is about to end cleanly. */
import { expect, it } from 'vitest';
import { clusterElectCommand } from '../../../client/cli/commands/cluster-elect.ts';
import { nodeId } from '../../../proto/model/ids.ts';
import { runSimulated } from '../../client/support/run-command.ts';
import { startCluster } from '../scenarios/setup.ts';

it.each(['t/0 --unclean', 't --leaderless --without 2,3 --unclean'])(
  'cluster elect %s waits for a replica that runs and has what was acknowledged',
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
