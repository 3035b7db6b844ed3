/** The cluster of `highwater dev`: nodes in this process, with real disks and a server's defaults. */

import { startNode } from '../../broker/main/node.ts';
import { startConsole } from '../console/server/start-console.ts';
import { diskNodeCount, openDiskMachines } from './disk-machines.ts';
import { createNetwork, InProcessCluster } from './in-process-cluster.ts';
import type { NetworkDescription } from './network.ts';

interface DevClusterOptions {
  readonly nodes?: number;
  /** By default, a temporary directory that `close` removes. */
  readonly data?: string;
  /** The first of a range of ports to use if it is free. By default, any free ports. */
  readonly port?: number;
  readonly settings?: Readonly<Record<string, string>>;
  readonly network?: NetworkDescription;
}

/** Resolves once every node is ready. Aborting `signal` before then closes the cluster. */
export async function startDevCluster(
  { nodes, data, port, settings = {}, network: description }: DevClusterOptions = {},
  signal?: AbortSignal,
  warn = (message: string): void => process.emitWarning(message),
): Promise<InProcessCluster> {
  const network = createNetwork(description, diskNodeCount({ data, nodes }));
  const cluster = new InProcessCluster({
    machines: await openDiskMachines({ data, nodes, preferredPort: port }),
    network,
    settings,
    warn,
    startNode: (config, runtime, stop) => startNode(config, runtime, stop, startConsole),
  });
  await cluster.start(signal);
  return cluster;
}
