/**
 * A development cluster whose nodes are processes of their own, with the network between them in hand.
 * They end with this process. A node that is killed leaves the others running, and its data where it is.
 */

import { join } from 'node:path';
import { FaultProxy } from '../../../proto/link/node/fault-proxy.ts';
import { parseAddress } from '../../../proto/model/node-settings.ts';
import { ProcessNode } from '../process-node.ts';
import { type DevLayout, type DevNode, devSettings } from './layout.ts';

export interface DevProcesses {
  readonly nodes: readonly ProcessNode[];
  /** Absent where the nodes reach each other directly. */
  readonly network: FaultProxy | undefined;
  /** In order; a node that does not end in time is killed. */
  stop(): Promise<void>;
}

const endMsMax = 20_000;

/** Starts every node; each writes its log beside its data. */
export async function startProcesses(layout: DevLayout, directory: string): Promise<DevProcesses> {
  const network = layout.hasProxies ? new FaultProxy() : undefined;
  try {
    for (const node of layout.nodes)
      await network?.proxyPeers(
        node.id,
        parseAddress(node.peerFound).port,
        parseAddress(node.peer).port,
      );
  } catch (caught) {
    await network?.close();
    throw caught;
  }
  const nodes = layout.nodes.map((node) => createNode(layout, node, directory));
  for (const node of nodes) node.start();
  return { nodes, network, stop: () => stopAll(nodes, network) };
}

function createNode(layout: DevLayout, node: DevNode, directory: string): ProcessNode {
  return new ProcessNode({
    id: node.id,
    settings: devSettings(layout, node),
    logPath: join(directory, `node-${node.id}.log`),
  });
}

async function stopAll(
  nodes: readonly ProcessNode[],
  network: FaultProxy | undefined,
): Promise<void> {
  network?.heal();
  // One that is paused takes no other signal.
  for (const node of nodes) node.resume();
  const late = setTimeout(() => {
    for (const node of nodes) void node.kill('SIGKILL');
  }, endMsMax);
  await Promise.all(nodes.map((node) => node.close('SIGTERM')));
  clearTimeout(late);
  await network?.close();
}
