/** What the nodes of an in-process cluster run on: their ports and their storage. */

import type { NodeConfig } from '../../broker/config/node-settings.ts';
import type { ProcessRuntime } from '../../broker/main/node-runtime.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import type { Clock } from '../../proto/runtime/clock.ts';
import { type PortReservation, range, reservePorts, takenPorts } from './free-ports.ts';
import { type DevLayout, portCount } from './layout.ts';

export interface Machines {
  readonly layout: DevLayout;
  /** The node settings that suit this kind of storage. */
  readonly settings: Readonly<Record<string, string>>;
  createRuntime(config: NodeConfig, clock: Clock): ProcessRuntime;
  /** Does to the storage of a stopped node what a power cut may. */
  losePower(node: number): void;
  /** Empties the storage of a stopped node. */
  wipe(node: number): Promise<void>;
  /** Gives up the ports, and removes storage that is temporary. */
  close(): Promise<void>;
}

/** Reserves the ports of a layout. With `first`, clients get that port and those that follow it. */
export async function reserveLayoutPorts(
  nodes: number,
  first: number | undefined,
): Promise<PortReservation> {
  const clientPorts = first === undefined ? [] : range(first, nodes);
  const [taken] = await takenPorts(clientPorts);
  if (taken !== undefined)
    throw new HighwaterError(
      'INVALID_CONFIG',
      `port ${taken} is in use, and the nodes need ${clientPorts.join(', ')}; stop the program that has it, or leave out the port to get free ones`,
    );
  const reserved = await reservePorts(portCount(nodes) + clientPorts.length);
  const others = reserved.ports.filter((port) => !clientPorts.includes(port));
  const ports = others
    .slice(0, portCount(nodes))
    .map((port, index) => (index % 3 === 0 ? (clientPorts[index / 3] ?? port) : port));
  return { ...reserved, ports };
}
