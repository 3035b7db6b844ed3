/**
 * How many connections a listener takes, in all and from each remote address, so that one machine cannot
 * have them all. They count from the first moment on: one that never says what it speaks takes a place as well.
 *
 * Beyond a bound they are closed at once, with one line in the log for each flood, not for each connection.
 */
import type { Logger } from '../logger.ts';

/** What is used of a server, whatever it speaks. */
export interface Listener {
  maxConnections: number;
  on(event: 'connection', listener: (socket: Connection) => void): unknown;
  /** One came while there were as many as are taken. */
  on(event: 'drop', listener: () => void): unknown;
}

export interface Connection {
  readonly remoteAddress?: string | undefined;
  once(event: 'close', listener: () => void): unknown;
  destroy(): unknown;
}

export interface ConnectionLimits {
  readonly maxConnections: number;
  readonly maxConnectionsPerAddress: number;
  /** What listens, as events of the log begin. */
  readonly name: 'rpc' | 'link' | 'http';
  readonly logger: Logger;
}

/** Bounds the connections that a server takes from now on. Returns those that are open, at any time. */
export function limitConnections(
  server: Listener,
  bounds: ConnectionLimits,
): ReadonlySet<Connection> {
  const {
    maxConnections: connectionsMax,
    maxConnectionsPerAddress: addressMax,
    name,
    logger,
  } = bounds;
  const event = `${name}-connection-refused`;
  const byAddress = new Map<string, number>();
  const open = new Set<Connection>();
  /** Addresses whose flood is in the log. */
  const told = new Set<string>();
  let isFullTold = false;
  const closed = (socket: Connection, address: string): void => {
    open.delete(socket);
    const count = (byAddress.get(address) ?? 1) - 1;
    if (count === 0) byAddress.delete(address);
    else byAddress.set(address, count);
    if (count <= addressMax / 2) told.delete(address);
    if (open.size <= connectionsMax / 2) isFullTold = false;
  };
  server.maxConnections = connectionsMax;
  server.on('connection', (socket) => {
    const address = socket.remoteAddress ?? 'unknown';
    const count = (byAddress.get(address) ?? 0) + 1;
    open.add(socket);
    byAddress.set(address, count);
    socket.once('close', () => closed(socket, address));
    if (count <= addressMax) return;
    socket.destroy();
    if (told.has(address)) return;
    told.add(address);
    const message = 'An address has too many connections; more of them are closed at once.';
    logger.warn(event, message, { address, count });
  });
  server.on('drop', () => {
    if (isFullTold) return;
    isFullTold = true;
    const message = 'There are too many connections; more of them are closed at once.';
    const [most] = [...byAddress].sort(([, one], [, other]) => other - one);
    logger.warn(event, message, { connections: open.size, address: most?.[0], count: most?.[1] });
  });
  return open;
}
