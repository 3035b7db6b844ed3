import type { ClusterSwarm } from '../../sim/cluster/swarm.ts';
import { startCluster } from '../../sim/scenarios/setup.ts';

/** Starts complete nodes on virtual time, for `runSimulated`. */
export async function simulatedNodes(
  roles: ClusterSwarm['roles'] = ['broker,controller', 'broker', 'broker'],
) {
  const { world, cluster, client } = await startCluster(roles, 2_000);
  let clients = 0;
  return {
    time: world.time,
    cluster,
    client,
    admin: client.admin,
    addresses: [...cluster.addresses],
    clientRuntime: () => cluster.clientRuntime(`cli${clients++}`),
    run: <Value>(promise: Promise<Value>) => world.time.complete(promise, 120_000),
  };
}
