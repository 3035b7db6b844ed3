/** Finds free ports for a local cluster. */

import { randomInt } from 'node:crypto';
import { silentLogger } from '../../proto/runtime/logger.ts';
import { createHttpServer } from '../listeners/http/http-server.ts';

/** Returns `count` distinct ports that were just free, preferring the range starting at `first`. */
export async function freePorts(count: number, first?: number): Promise<number[]> {
  for (const start of [...(first === undefined ? [] : [first]), ...randomRangeStarts(count)]) {
    const free = await probeRange(start, count);
    if (free.length === count) return free;
  }
  const bindings = await Promise.all(Array.from({ length: count }, () => bind(0)));
  await Promise.all(bindings.map((binding) => binding.release()));
  return bindings.map((binding) => binding.port);
}

/** The start of Linux's default ephemeral port range. */
const firstEphemeralPort = 32_768;
const minPort = 10_240;

/**
 * Picks ranges below the ephemeral ports, which the kernel could hand to a concurrent test while a
 * node is starting or restarting. Linux only: elsewhere, binding to loopback can succeed while
 * another program listens on the wildcard address, so the probe would be unreliable.
 */
function randomRangeStarts(count: number): number[] {
  if (process.platform !== 'linux') return [];
  return Array.from({ length: 8 }, () => randomInt(minPort, firstEphemeralPort - count));
}

/** Returns the free ports of a range. */
async function probeRange(first: number, count: number): Promise<number[]> {
  const wanted = Array.from({ length: count }, (_, index) => first + index);
  const bindings = await Promise.allSettled(wanted.map((port) => bind(port)));
  const free = bindings.flatMap((binding) =>
    binding.status === 'fulfilled' ? [binding.value] : [],
  );
  await Promise.all(free.map((binding) => binding.release()));
  return free.map((binding) => binding.port);
}

async function bind(port: number): Promise<{ readonly port: number; release(): Promise<void> }> {
  const server = createHttpServer(silentLogger);
  const bound = await server.listen('127.0.0.1', port);
  return { port: bound, release: () => server.close() };
}
