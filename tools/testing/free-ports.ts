/** Finds free ports for a local cluster. */

import { randomInt } from 'node:crypto';
import { once } from 'node:events';
import { createServer } from 'node:net';
import { createHttpServer } from '../../broker/listeners/http/http-server.ts';
import { silentLogger } from '../../proto/runtime/logger.ts';

/** Returns `count` distinct ports that were just free, preferring the range starting at `first`. */
export async function freePorts(count: number, first?: number): Promise<number[]> {
  for (let attempt = 0; attempt < 9; attempt++) {
    const start = (attempt === 0 ? first : undefined) ?? (await nextOwnRange(count));
    const free = start === undefined ? [] : await probeRange(start, count);
    if (free.length === count) return free;
  }
  const bindings = await Promise.all(Array.from({ length: count }, () => bind(0)));
  await Promise.all(bindings.map((binding) => binding.release()));
  return bindings.map((binding) => binding.port);
}

/** Blocks lie below Linux's ephemeral ports, which the kernel could hand out while a node restarts. */
const blocks = { firstPort: 10_240, size: 512, count: 44 };
let ownBlock: Promise<number | undefined> | undefined;
let usedPorts = 0;

/** Goes round this process's own block, so that no other caller gets a port before a node binds it. */
async function nextOwnRange(count: number): Promise<number | undefined> {
  const start = await (ownBlock ??= claimBlock());
  if (start === undefined || count > blocks.size) return undefined;
  if (usedPorts + count > blocks.size) usedPorts = 0;
  usedPorts += count;
  return start + usedPorts - count;
}

/**
 * Claims a block until the process exits, by binding an abstract socket that is named after it. Linux
 * only: elsewhere a probe on loopback can succeed while another program has the wildcard address.
 */
async function claimBlock(): Promise<number | undefined> {
  if (process.platform !== 'linux') return undefined;
  const offset = randomInt(blocks.count);
  for (let tried = 0; tried < blocks.count; tried++) {
    const start = blocks.firstPort + ((offset + tried) % blocks.count) * blocks.size;
    const claim = createServer().listen(`\0highwater-ports-${start}`).unref();
    if (await once(claim, 'listening').catch(() => false)) return start;
  }
  return undefined;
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
