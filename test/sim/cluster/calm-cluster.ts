/** A cluster in which nothing happens but what a test does to it. */
import type { NodeRules } from '../../../broker/main/machine.ts';
import { type Client, openClient } from '../../../client/client.ts';
import { SeededRandom } from '../../support/runtime/seeded-random.ts';
import { World } from '../world.ts';
import { type ClusterSwarm, drawClusterSwarm } from './cluster-swarm.ts';
import { SimCluster } from './sim-cluster.ts';

/** One node for each role; none is started yet. */
export function calmCluster(
  roles: ClusterSwarm['roles'],
  rules?: NodeRules,
  chosen?: Partial<
    Pick<
      ClusterSwarm,
      | 'sessionMs'
      | 'heartbeatMs'
      | 'electionMs'
      | 'latencyMs'
      | 'snapshots'
      | 'partitionsAtOnce'
      | 'bounds'
      | 'settings'
    >
  >,
): {
  readonly world: World;
  readonly cluster: SimCluster;
} {
  const world = new World(1);
  const swarm: ClusterSwarm = {
    ...drawClusterSwarm(new SeededRandom(1)),
    roles,
    ...{ hasSkew: false, flushMs: 1, latencyMs: 1, jitterMs: 0, crashMode: 'prefix' },
    ...{ sessionMs: 1_000, heartbeatMs: 100, electionMs: 300 },
    ...{ bounds: undefined, compacted: undefined, snapshots: undefined, groupBusyBytes: undefined },
    partitionsAtOnce: undefined,
    ...chosen,
  };
  return { world, cluster: new SimCluster(world, swarm, rules) };
}

/** A client of a cluster whose nodes may still be starting. */
export function clientOf(cluster: SimCluster): Promise<Client> {
  return openClient(cluster.clientRuntime('c'), {
    brokers: cluster.addresses,
    connectTimeoutMs: 20_000,
  });
}

/** The same with every node started so long ago, and a client. */
export async function runningCluster(
  roles: ClusterSwarm['roles'],
  sinceMs: number,
): Promise<ReturnType<typeof calmCluster> & { readonly client: Client }> {
  const { world, cluster } = calmCluster(roles);
  for (const node of cluster.nodes) node.start();
  await world.time.advance(sinceMs);
  return { world, cluster, client: await world.time.complete(clientOf(cluster), 30_000) };
}

/** From now on 100 KB go to a topic at `all`, so often. Nobody waits for them. */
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
