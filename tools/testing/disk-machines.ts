/** Machines that keep their data in a directory, as `highwater server` does. */

import { mkdtempSync } from 'node:fs';
import { rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createNodeRuntime } from '../../broker/main/disk-runtime.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import { nodeRandom } from '../../proto/runtime/node/node-random.ts';
import type { PortReservation } from './free-ports.ts';
import { type Machines, reserveLayoutPorts } from './machines.ts';
import { devLayout, devNodeCount } from './saved-layout.ts';

export interface DiskOptions {
  /** By default, a temporary directory that `close` removes. */
  readonly data?: string | undefined;
  /** By default, as many as the directory has, or else 3. */
  readonly nodes?: number | undefined;
  /** The client port of the first node, which must be available. */
  readonly port?: number | undefined;
  /** The first of a range of ports to use if it is free. */
  readonly preferredPort?: number | undefined;
}

export function diskNodeCount({ data, nodes }: DiskOptions): number {
  return devNodeCount(data, nodes);
}

export async function openDiskMachines(options: DiskOptions): Promise<Machines> {
  const { data, nodes: count, port, preferredPort } = options;
  const directory = data ?? mkdtempSync(join(tmpdir(), 'highwater-'));
  let reservation: PortReservation | undefined;
  const choosePorts = async (nodes: number) =>
    (reservation = await reserveLayoutPorts(nodes, port)).ports;
  const layout = await devLayout(
    directory,
    preferredPort === undefined ? { count, choosePorts } : { count, port: preferredPort },
  );
  const first = layout.nodes[0]?.grpc;
  if (port !== undefined && first !== `127.0.0.1:${port}`)
    throw new HighwaterError(
      'INVALID_CONFIG',
      `port ${port}: the cluster in ${directory} must keep its address ${first}; leave out the port, or choose another directory`,
    );
  const bootIds = new Map<number, string>();
  return {
    layout,
    settings: { 'disk-reserve-bytes': '0' },
    createRuntime(config, clock) {
      const runtime = createNodeRuntime(config, process.env, clock);
      return { ...runtime, bootId: bootIds.get(config.nodeId) ?? runtime.bootId };
    },
    // The page cache cannot be dropped, but the node has to assume that it was.
    losePower: (node) => void bootIds.set(node, nodeRandom.uuid()),
    wipe: (node) => removeTree(join(directory, `node-${node}`)),
    async close() {
      await reservation?.release();
      if (data === undefined) await removeTree(directory);
    },
  };
}

function removeTree(path: string): Promise<void> {
  return rm(path, { recursive: true, force: true, maxRetries: 5 });
}
