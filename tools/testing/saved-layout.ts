/**
 * The ports and data directories of a development cluster. They are chosen once and saved in
 * `cluster.json`, because voters must keep their addresses across restarts.
 */

import { existsSync, readFileSync, renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { checkDataFormat } from '../../broker/main/data-format.ts';
import { makeDirectories, nodeFileSystem } from '../../broker/storage/disk/node-file-system.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import { UsageError } from '../lib/command-line/command.ts';
import { freePorts } from './free-ports.ts';
import {
  type DevLayout,
  defaultNodeCount,
  expandLayout,
  portCount,
  type SavedLayout,
} from './layout.ts';

export interface DevLayoutOptions {
  readonly count: number | undefined;
  /** First of a range of ports to use if it is free. By default, any free ports. */
  readonly port?: number | undefined;
  /** Replaces the choice of free ports. */
  readonly choosePorts?: (nodes: number) => Promise<readonly number[]>;
}

const layoutFile = 'cluster.json';

/** The port that CLI commands connect to by default. */
export const defaultClientPort = 9092;

/** Loads the directory's layout, or creates one. */
export async function devLayout(directory: string, options: DevLayoutOptions): Promise<DevLayout> {
  const { count, port } = options;
  await checkDataFormat(nodeFileSystem({}), directory);
  const path = join(directory, layoutFile);
  if (existsSync(path)) return readLayout(path, directory, count);
  const nodes = count ?? defaultNodeCount;
  const ports = await (options.choosePorts?.(nodes) ?? freePorts(portCount(nodes), port));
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
  const count = portCount(options.count ?? defaultNodeCount);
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
