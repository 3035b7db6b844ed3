/** A node whose settings name itself and other controllers, but not the one that is active by now. */
import { expect, it } from 'vitest';
import { openClient } from '../../../client/client.ts';
import { MemoryRpcNetwork } from '../../support/rpc/memory-rpc-network.ts';
import { World } from '../world.ts';
import { SimNode } from './sim-node.ts';

const settings = new Map([
  ['quorum', '1@host-1:9093,2@host-2:9093,3@host-3:9093'],
  ['session-ms', '1000'],
  ['heartbeat-ms', '100'],
  ['election-ms', '300'],
]);

it('registers with an empty disk all the same, though its own controller hears of nothing', async () => {
  const world = new World(1);
  world.network.setDefaultDelay({ latencyMs: 1, jitterMs: 0 });
  const rpc = new MemoryRpcNetwork({ latencyMs: () => 1 });
  const node = (id: number): SimNode => {
    const disk = { flushMs: 1, crashMode: 'prefix' } as const;
    const clock = { clockRate: 1, wallSkewMs: 0 };
    const made = new SimNode(world, rpc, { id, settings, ...disk, ...clock, rules: undefined });
    made.start();
    return made;
  };
  const [, , emptied] = [node(1), node(2), node(3)];
  await world.time.advance(3_000);
  const added = node(4);
  await world.time.advance(3_000);
  emptied?.loseDisk();
  const clock = world.time.clockFor('c');
  const { connector } = rpc.host('c', clock);
  const replace = async (): Promise<void> => {
    const machine = { clock, random: world.random.fork('c'), connector };
    const client = await openClient(machine, { brokers: ['host-1:9092'] });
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
