/** Set-up for scripted scenarios: simulated clusters without random faults or workload. */
import { nodeMetrics } from '../../../broker/metrics/node-metrics.ts';
import { createNodeView } from '../../../broker/metrics/node-view.ts';
import type { MetricsRegistry } from '../../../broker/metrics/registry.ts';
import { type Client, openClient } from '../../../client/client.ts';
import { SeededRandom } from '../../../tools/testing/virtual/seeded-random.ts';
import { SimCluster } from '../cluster/sim-cluster.ts';
import type { SimNode } from '../cluster/sim-node.ts';
import { type ClusterSwarm, drawClusterSwarm } from '../cluster/swarm.ts';
import { World } from '../world.ts';

/** Creates one stopped node for each entry of `roles`. */
export function createCluster(
  roles: ClusterSwarm['roles'],
  overrides?: Partial<
    Pick<
      ClusterSwarm,
      | 'sessionMs'
      | 'heartbeatMs'
      | 'electionMs'
      | 'latencyMs'
      | 'network'
      | 'snapshots'
      | 'partitionsAtOnce'
      | 'initialFeatureLevel'
      | 'bounds'
      | 'fetchSessionBytes'
      | 'coordinators'
      | 'settings'
      | 'usesAcls'
      | 'changesQueueSettings'
      | 'tiering'
      | 'racks'
    >
  >,
  world = new World(1),
): {
  readonly world: World;
  readonly cluster: SimCluster;
} {
  const swarm: ClusterSwarm = {
    ...drawClusterSwarm(new SeededRandom(1)),
    roles,
    ...{ hasSkew: false, flushMs: 1, latencyMs: 1, jitterMs: 0, crashMode: 'prefix' },
    ...{ sessionMs: 1_000, heartbeatMs: 100, electionMs: 300 },
    ...{ bounds: undefined, compacted: undefined, snapshots: undefined, groupBusyBytes: undefined },
    partitionsAtOnce: undefined,
    slowFlushMs: undefined,
    repairAfterMs: undefined,
    racks: undefined,
    ...overrides,
  };
  return { world, cluster: new SimCluster(world, swarm) };
}

/** Connects a client, allowing time for the nodes to start. */
export function connectClient(cluster: SimCluster): Promise<Client> {
  return openClient(cluster.clientRuntime('c'), {
    brokers: cluster.addresses,
    connectTimeoutMs: 20_000,
  });
}

/** Creates a cluster, runs it for `warmUpMs` and connects a client. */
export async function startCluster(
  roles: ClusterSwarm['roles'],
  warmUpMs: number,
  overrides?: Parameters<typeof createCluster>[1],
): Promise<ReturnType<typeof createCluster> & { readonly client: Client }> {
  const { world, cluster } = createCluster(roles, overrides);
  for (const node of cluster.nodes) node.start();
  await world.time.advance(warmUpMs);
  return { world, cluster, client: await world.time.complete(connectClient(cluster), 30_000) };
}

/** Sends a 100 KB record at `acks=all` every `everyMs`, without awaiting the results. */
export function writeSteadily(
  { time }: World,
  client: Client,
  topic: string,
  everyMs: number,
): void {
  const producer = client.producer({ acks: 'all' });
  const value = Buffer.alloc(100_000);
  const write = (): void => {
    void producer.send({ topic, value });
    time.clock.after(everyMs, write);
  };
  write();
}

/**
 * Returns a function that reads one metric sample, named with its labels, without HTTP. Counters
 * start at a process's first scrape.
 */
export function createScraper({
  time,
}: World): (node: SimNode, name: string) => Promise<number | undefined> {
  const registries = new Map<SimNode['running'], MetricsRegistry>();
  return async ({ id, running }, name) => {
    const registry = registries.getOrInsertComputed(running, () =>
      nodeMetrics(createNodeView({ ...running, nodeId: id, clock: time.clock })),
    );
    const lines = (await time.complete(registry.render(), 5_000)).split('\n');
    const line = lines.find((sample) => sample.startsWith(`highwater_${name} `));
    return line === undefined ? undefined : Number(line.split(' ')[1]);
  };
}
