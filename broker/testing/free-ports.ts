/** Ports for a cluster on this machine: the usual ones where they are wanted and free, else any. */

import { randomInt } from 'node:crypto';
import { silentLogger } from '../../proto/runtime/logger.ts';
import { createHttpServer } from '../listeners/http/http-server.ts';

/** So many ports that were free a moment ago, all different: from `first` on if those are free. */
export async function freePorts(count: number, first?: number): Promise<number[]> {
  for (const begin of [...(first === undefined ? [] : [first]), ...quietPlaces(count)]) {
    const row = await freeFrom(begin, count);
    if (row.length === count) return row;
  }
  const held = await Promise.all(Array.from({ length: count }, () => hold(0)));
  await Promise.all(held.map((one) => one.release()));
  return held.map((one) => one.port);
}

/** Where Linux begins to give ports to whoever asks for any, and to connections. */
const givenFrom = 32_768;
const quietFrom = 10_240;

/**
 * Where nobody is given a port by chance: a cluster that is about to start, or whose node is being restarted,
 * would lose one of its own to a test that runs beside it. Other systems do not say whether such a port is free:
 * they let one program listen on loopback where another listens everywhere.
 */
function quietPlaces(count: number): number[] {
  if (process.platform !== 'linux') return [];
  return Array.from({ length: 8 }, () => randomInt(quietFrom, givenFrom - count));
}

/** Those of a row of ports that are free. */
async function freeFrom(first: number, count: number): Promise<number[]> {
  const wanted = Array.from({ length: count }, (_, index) => first + index);
  const held = await Promise.allSettled(wanted.map((port) => hold(port)));
  const free = held.flatMap((one) => (one.status === 'fulfilled' ? [one.value] : []));
  await Promise.all(free.map((one) => one.release()));
  return free.map((one) => one.port);
}

/** Takes a port for a moment. */
async function hold(port: number): Promise<{ readonly port: number; release(): Promise<void> }> {
  const server = createHttpServer(silentLogger);
  const bound = await server.listen('127.0.0.1', port);
  return { port: bound, release: () => server.close() };
}
