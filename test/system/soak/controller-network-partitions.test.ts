/**
 * Blocks individual directions between real processes while clients read and write metadata. Each
 * partition may cause at most one controller election, and the history must be linearizable.
 */
import { readFile } from 'node:fs/promises';
import { expect, test } from 'vitest';
import { type Client, connect } from '../../../client/index.ts';
import { until } from '../../../tools/testing/cluster-view.ts';
import { checkRegisters } from '../../support/linearizability.ts';
import { ProcessCluster } from '../../support/process-cluster.ts';
import { RegisterClients } from '../../support/register-clients.ts';

/** Node IDs of the active controller, the two standbys and a broker. */
interface Roles {
  readonly active: number;
  readonly standbyA: number;
  readonly standbyB: number;
  readonly broker: number;
}

type Links = readonly (readonly [from: number, to: number])[];

const scenarios: readonly { readonly name: string; readonly blocked: (roles: Roles) => Links }[] = [
  {
    name: 'active cannot send to one standby',
    blocked: ({ active, standbyA }) => [[active, standbyA]],
  },
  {
    name: 'active cannot receive from one standby',
    blocked: ({ active, standbyA }) => [[standbyA, active]],
  },
  {
    name: 'active and one standby are partitioned',
    blocked: ({ active, standbyA }) => [
      [active, standbyA],
      [standbyA, active],
    ],
  },
  {
    name: 'the standbys are partitioned from each other',
    blocked: ({ standbyA, standbyB }) => [
      [standbyA, standbyB],
      [standbyB, standbyA],
    ],
  },
  {
    name: 'one standby can send but not receive',
    blocked: ({ active, standbyA, standbyB }) => [
      [active, standbyA],
      [standbyB, standbyA],
    ],
  },
  {
    name: 'active cannot send to either standby',
    blocked: ({ active, standbyA, standbyB }) => [
      [active, standbyA],
      [active, standbyB],
    ],
  },
  {
    name: 'active cannot receive from either standby',
    blocked: ({ active, standbyA, standbyB }) => [
      [standbyA, active],
      [standbyB, active],
    ],
  },
  {
    name: 'a broker and active are partitioned',
    blocked: ({ active, broker }) => [
      [active, broker],
      [broker, active],
    ],
  },
  {
    // The broker's metadata goes stale, so it must not serve linearizable reads from it.
    name: 'a broker cannot receive from any controller',
    blocked: ({ active, standbyA, standbyB, broker }) => [
      [active, broker],
      [standbyA, broker],
      [standbyB, broker],
    ],
  },
];

const partitionMs = 3_000;
const controllers = [3, 4, 5];

test('asymmetric and partial partitions cause at most one controller election and keep reads linearizable', async () => {
  const cluster = await ProcessCluster.start({ nodes: 2, controllers: 3, network: 'local' });
  try {
    const client = await connect({ brokers: cluster.brokers });
    const registers = ['one', 'two', 'three'];
    for (const name of registers)
      await client.admin.createTopic({ name, partitions: 1, replicationFactor: 1 });
    const clients = new RegisterClients(cluster.brokers, registers, 8);
    const isWithinOneElection: Record<string, boolean> = {};
    const leadersAtFirst = await countElections(cluster);
    for (const { name, blocked } of scenarios) {
      await clients.waitForProgress(10);
      const before = await quorumState(client);
      const [standbyA = 0, standbyB = 0] = controllers.filter((node) => node !== before.controller);
      const leadersBefore = await countElections(cluster);
      for (const [from, to] of blocked({
        active: before.controller,
        standbyA,
        standbyB,
        broker: 1,
      }))
        cluster.network.cut(from, to);
      await new Promise((resolve) => setTimeout(resolve, partitionMs));
      cluster.network.healAll();
      await clients.waitForProgress(5);
      const after = await quorumState(client);
      const leaders = (await countElections(cluster)) - leadersBefore;
      isWithinOneElection[name] = after.term - before.term <= 1 && leaders <= 1;
    }
    await clients.stop();
    await client.close();
    // Two scenarios must depose the active controller, which proves that the proxies work.
    expect((await countElections(cluster)) - leadersAtFirst).toBeGreaterThanOrEqual(2);
    expect(isWithinOneElection).toEqual(
      Object.fromEntries(scenarios.map(({ name }) => [name, true])),
    );
    const { operations } = clients;
    expect(operations.filter(({ kind }) => kind === 'write').length).toBeGreaterThan(100);
    expect(operations.filter(({ kind }) => kind === 'read').length).toBeGreaterThan(200);
    expect(checkRegisters(operations)).toEqual({ kind: 'linearizable' });
  } finally {
    await cluster.stop();
  }
});

async function quorumState(client: Client): Promise<{ controller: number; term: number }> {
  const { controller = 0, term } = await until(
    () => client.admin.describeCluster({ timeoutMs: 1_000 }),
    (cluster) => cluster.controller !== undefined,
    'an active controller',
  );
  return { controller, term };
}

/** Counts the elections won so far, from the controllers' logs. */
async function countElections(cluster: ProcessCluster): Promise<number> {
  const logs = await Promise.all(
    controllers.map((node) => readFile(cluster.node(node).logPath, 'utf8')),
  );
  return logs.reduce((sum, log) => sum + log.split('"quorum-leader"').length - 1, 0);
}
