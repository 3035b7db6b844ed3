/** A cluster that began with one node, whose settings know of no other, and has gone over to new ones. */
import { expect, it } from 'vitest';
import { openClient } from '../../../client/client.ts';
import { MemoryRpcNetwork } from '../../support/rpc/memory-rpc-network.ts';
import { World } from '../world.ts';
import { SimNode } from './sim-node.ts';
import { recoverQuorumFrom } from './variants/lost-quorum.ts';

it.each([
  ['from a log that tells it all', false],
  ['from a snapshot in which the first one votes alone', true],
])(
  'has its nodes back after a restart, the first one too, and goes on once that is gone, %s',
  async (_, hasSnapshot) => {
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
      return new SimNode(world, rpc, { id, settings, ...disk, ...clock, rules: undefined });
    });
    const [first, ...others] = nodes;
    if (first === undefined) throw new Error('there are three nodes');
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
    const machine = {
      clock,
      random: world.random.fork('c'),
      connector: rpc.host('c', clock).connector,
    };
    const replace = async (): Promise<void> => {
      const brokers = nodes.map(({ host }) => `${host}:9092`);
      const { admin } = await openClient(machine, { brokers, connectTimeoutMs: 20_000 });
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
  },
);
