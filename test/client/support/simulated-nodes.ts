import { startCluster } from '../../sim/scenarios/setup.ts';

/** Starts three complete nodes on virtual time, for `runSimulated`. */
export async function simulatedNodes() {
  const { world, cluster, client } = await startCluster(
    ['broker,controller', 'broker', 'broker'],
    2_000,
  );
  let clients = 0;
  return {
    admin: client.admin,
    addresses: [...cluster.addresses],
    clientRuntime: () => cluster.clientRuntime(`cli${clients++}`),
    run: <Value>(promise: Promise<Value>) => world.time.complete(promise, 120_000),
  };
}
