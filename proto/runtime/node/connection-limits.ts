/**
 * Limits a listener's connections in total and per remote address, so that one machine cannot take
 * them all. A connection counts from the moment it is accepted, even if it never sends a byte.
 *
 * Excess connections are closed immediately. Each flood is logged once.
 */
import type { Logger } from '../logger.ts';

/** The part of `net.Server` that is used here. */
export interface Listener {
  maxConnections: number;
  on(event: 'connection', listener: (socket: Connection) => void): unknown;
  /** Emitted when Node drops a connection because `maxConnections` is reached. */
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
  /** The prefix of the log event name. */
  readonly name: 'rpc' | 'link' | 'http';
  readonly logger: Logger;
}

/** Applies the limits to new connections. Returns a live set of the open ones. */
export function limitConnections(
  server: Listener,
  options: ConnectionLimits,
): ReadonlySet<Connection> {
  const { maxConnections, maxConnectionsPerAddress, name, logger } = options;
  const event = `${name}-connection-refused`;
  const byAddress = new Map<string, number>();
  const open = new Set<Connection>();
  /** An address is logged again only after it has dropped to half its limit. */
  const loggedAddresses = new Set<string>();
  let hasLoggedFull = false;
  const onClose = (socket: Connection, address: string): void => {
    open.delete(socket);
    const count = (byAddress.get(address) ?? 1) - 1;
    if (count === 0) byAddress.delete(address);
    else byAddress.set(address, count);
    if (count <= maxConnectionsPerAddress / 2) loggedAddresses.delete(address);
    if (open.size <= maxConnections / 2) hasLoggedFull = false;
  };
  server.maxConnections = maxConnections;
  server.on('connection', (socket) => {
    const address = socket.remoteAddress ?? 'unknown';
    const count = (byAddress.get(address) ?? 0) + 1;
    open.add(socket);
    byAddress.set(address, count);
    socket.once('close', () => onClose(socket, address));
    if (count <= maxConnectionsPerAddress) return;
    socket.destroy();
    if (loggedAddresses.has(address)) return;
    loggedAddresses.add(address);
    const message = 'An address has reached its connection limit; closing its new connections.';
    logger.warn(event, message, { address, count });
  });
  server.on('drop', () => {
    if (hasLoggedFull) return;
    hasLoggedFull = true;
    const message = 'The listener has reached its connection limit; closing new connections.';
    const [busiest] = [...byAddress].sort(([, a], [, b]) => b - a);
    logger.warn(event, message, {
      connections: open.size,
      address: busiest?.[0],
      count: busiest?.[1],
    });
  });
  return open;
}
