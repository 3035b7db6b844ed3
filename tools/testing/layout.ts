/**
 * The ports and data directories of a development cluster. They are chosen once and saved in
 * `cluster.json`, because voters must keep their addresses across restarts.
 */

import { existsSync, readFileSync, renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { checkDataFormat } from '../../broker/main/data-format.ts';
import { makeDirectories, nodeFileSystem } from '../../broker/storage/disk/node-file-system.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import { UsageError } from '../lib/command-line/command.ts';
import { freePorts } from './free-ports.ts';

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
interface SavedLayout {
  readonly nodes: number;
  readonly ports: readonly number[];
}

export interface DevLayoutOptions {
  readonly count: number | undefined;
  /** First of a range of ports to use if it is free. By default, any free ports. */
  readonly port?: number;
}

const layoutFile = 'cluster.json';
const defaultNodeCount = 3;

/** The port that CLI commands connect to by default. */
export const defaultClientPort = 9092;

/** Loads the directory's layout, or creates one. */
export async function devLayout(directory: string, options: DevLayoutOptions): Promise<DevLayout> {
  const { count, port } = options;
  await checkDataFormat(nodeFileSystem({}), directory);
  const path = join(directory, layoutFile);
  if (existsSync(path)) return readLayout(path, directory, count);
  const nodes = count ?? defaultNodeCount;
  const ports = await freePorts(portCount(options), port);
  await makeDirectories(directory);
  // Write atomically. The rename becomes durable when the first node starts in this directory.
  const text = `${JSON.stringify({ nodes, ports } satisfies SavedLayout)}\n`;
  writeFileSync(`${path}.tmp`, text, { flush: true });
  renameSync(`${path}.tmp`, path);
  return expandLayout(directory, { nodes, ports });
}

/** The number of nodes that `devLayout` will return. It writes nothing. */
export function devNodeCount(directory: string | undefined, count: number | undefined): number {
  if (directory === undefined || !existsSync(join(directory, layoutFile)))
    return count ?? defaultNodeCount;
  return readLayout(join(directory, layoutFile), directory, count).nodes.length;
}

function portCount({ count = defaultNodeCount }: DevLayoutOptions): number {
  return count * 3 + 1;
}

/** Throws unless the cluster can start at exactly `port`. `devLayout` would fall back to others. */
export async function requirePort(
  directory: string | undefined,
  port: number,
  options: DevLayoutOptions,
): Promise<void> {
  if (directory !== undefined && existsSync(join(directory, layoutFile))) {
    const saved = (await devLayout(directory, options)).nodes[0]?.grpc;
    if (saved === `127.0.0.1:${port}`) return;
    throw new UsageError(
      `--port ${port}: the cluster in ${directory} must keep its address ${saved}; omit --port or choose another --data`,
    );
  }
  const count = portCount(options);
  const last = port + count - 1;
  if (last > 65_535 || (await freePorts(count, port))[0] !== port)
    throw new UsageError(
      `--port ${port}: the cluster needs ports ${port} to ${last}, which are not all available`,
    );
}

function readLayout(path: string, directory: string, count: number | undefined): DevLayout {
  let saved: unknown;
  try {
    saved = JSON.parse(readFileSync(path, 'utf8'));
  } catch (cause) {
    throw new HighwaterError(
      'INVALID_CONFIG',
      `the development cluster file ${path} cannot be read`,
      { cause },
    );
  }
  if (!isSavedLayout(saved))
    throw new HighwaterError('INVALID_CONFIG', `${path} does not describe a development cluster`);
  if (count !== undefined && count !== saved.nodes) {
    throw new UsageError(
      `${directory} holds a cluster of ${saved.nodes} nodes, not ${count}; choose another --data`,
    );
  }
  return expandLayout(directory, saved);
}

/** Other programs also use the name `cluster.json`. */
function isSavedLayout(value: unknown): value is SavedLayout {
  const { nodes, ports } = (value ?? {}) as Partial<SavedLayout>;
  if (nodes === undefined || !Array.isArray(ports)) return false;
  return ports.length === nodes * 3 + 1 || ports.length === nodes * 4 + 1;
}

function expandLayout(directory: string, { nodes: count, ports }: SavedLayout): DevLayout {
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
