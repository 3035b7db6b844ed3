/**
 * Finds ports for local clusters, in a way that lets many processes start clusters at once.
 *
 * A port that was just free may be taken before a node binds it, or while the node restarts. So ports
 * come in blocks, and a process claims a block by listening on its first port. The blocks lie below
 * the ports that Linux, macOS and Windows give to outgoing connections.
 */

import { randomInt } from 'node:crypto';
import { once } from 'node:events';
import { connect, createServer, type Server } from 'node:net';
import { HighwaterError } from '../../proto/model/errors.ts';

export interface PortReservation {
  readonly ports: readonly number[];
  release(): Promise<void>;
}

const loopback = '127.0.0.1';
const blocks = { firstPort: 10_240, size: 32, count: 700 };
const maxKeptReservations = 32;
/** The latest reservations of `freePorts`, whose callers do not say when they are done. */
const kept: PortReservation[] = [];

/** Reserves free ports against other callers of this module, in any process. */
export async function reservePorts(count: number): Promise<PortReservation> {
  const claims: Server[] = [];
  const ports: number[] = [];
  const release = async (): Promise<void> => void (await Promise.all(claims.splice(0).map(close)));
  const offset = randomInt(blocks.count);
  for (let tried = 0; tried < blocks.count && ports.length < count; tried++) {
    const first = blocks.firstPort + ((offset + tried) % blocks.count) * blocks.size;
    const claim = await listen(first);
    if (claim === undefined) continue;
    claims.push(claim);
    const wanted = range(first + 1, Math.min(blocks.size - 1, count - ports.length));
    const taken = await takenPorts(wanted);
    ports.push(...wanted.filter((port) => !taken.includes(port)));
  }
  if (ports.length === count) return { ports, release };
  await release();
  throw new HighwaterError(
    'INVALID_CONFIG',
    `cannot find ${count} free ports on ${loopback}; close some clusters, and check that this process may listen there`,
  );
}

/** Returns `count` distinct ports that were just free, preferring the range starting at `first`. */
export async function freePorts(count: number, first?: number): Promise<number[]> {
  if (first !== undefined && (await takenPorts(range(first, count))).length === 0)
    return range(first, count);
  const reservation = await reservePorts(count);
  if (kept.push(reservation) > maxKeptReservations) await kept.shift()?.release();
  return [...reservation.ports];
}

export async function takenPorts(ports: readonly number[]): Promise<number[]> {
  const areFree = await Promise.all(ports.map(isFree));
  return ports.filter((_, index) => !areFree[index]);
}

export function range(first: number, count: number): number[] {
  return Array.from({ length: count }, (_, index) => first + index);
}

/** macOS and Windows allow a listener on loopback beside another program's on all addresses. */
async function isFree(port: number): Promise<boolean> {
  const server = await listen(port);
  if (server === undefined) return false;
  await close(server);
  const socket = connect(port, loopback);
  const isAnswered = await once(socket, 'connect').catch(() => false);
  socket.destroy();
  return isAnswered === false;
}

async function listen(port: number): Promise<Server | undefined> {
  if (port > 65_535) return undefined;
  const server = createServer((socket) => socket.destroy()).unref();
  // Without `exclusive`, the workers of `node:cluster` would share the port.
  server.listen({ port, host: loopback, exclusive: true });
  return once(server, 'listening').then(
    () => server,
    () => undefined,
  );
}

async function close(server: Server): Promise<void> {
  await once(server.close(), 'close');
}
