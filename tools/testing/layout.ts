/** The ports and data directories of a local cluster's nodes. */

import { join } from 'node:path';
import { pathToFileURL } from 'node:url';

export interface DevNode {
  readonly id: number;
  readonly data: string;
  readonly grpc: string;
  readonly peer: string;
  readonly http: string;
}

export interface DevLayout {
  readonly nodes: readonly DevNode[];
  readonly quorum: string;
  /** Port of the cluster-wide web console. */
  readonly consolePort: number;
}

/**
 * `ports` lists each node's client, peer and HTTP ports, then the console's. With `--processes`,
 * version 0.1.0 put one more for each node before the console's, and those are the peer ports.
 */
export interface SavedLayout {
  readonly nodes: number;
  readonly ports: readonly number[];
}

export const defaultNodeCount = 3;

/** Three for each node, and one for the console. */
export function portCount(nodes: number): number {
  return nodes * 3 + 1;
}

export function expandLayout(directory: string, { nodes: count, ports }: SavedLayout): DevLayout {
  const address = (index: number): string => `127.0.0.1:${ports[index] ?? 0}`;
  const hasOldPeerPorts = ports.length === count * 4 + 1;
  const nodes = Array.from({ length: count }, (_, index) => ({
    id: index + 1,
    data: join(directory, `node-${index + 1}`),
    grpc: address(index * 3),
    peer: address(hasOldPeerPorts ? count * 3 + index : index * 3 + 1),
    http: address(index * 3 + 2),
  }));
  const quorum = nodes.map((node) => `${node.id}@${node.peer}`).join(',');
  return { nodes, quorum, consolePort: ports.at(-1) ?? 0 };
}

/** The `highwater server` settings of one node. */
export function devSettings(layout: DevLayout, node: DevNode): ReadonlyMap<string, string> {
  return new Map([
    ['node-id', String(node.id)],
    ['data', node.data],
    ['quorum', layout.quorum],
    ['listen', node.grpc],
    ['peer-listen', node.peer],
    ['http-listen', node.http],
    ['auto-create-topics', 'on'],
    ['remote-storage', pathToFileURL(join(node.data, '../remote-storage')).href],
  ]);
}
