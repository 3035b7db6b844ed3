/** Applies the description of a network to the in-memory connections of peers and clients. */
import { nodeId } from '../../../proto/model/ids.ts';
import type { Host, Network, Route } from '../network.ts';
import type { Distances, MemoryDelay, MemoryNetwork } from './link/memory-network.ts';
import { MemoryRpcNetwork } from './rpc/memory-rpc-network.ts';
import type { SeededRandom } from './seeded-random.ts';
import type { VirtualTime } from './virtual-time.ts';

/** The time, randomness and peer network that all machines of a virtual cluster share. */
export interface VirtualWorld {
  readonly time: VirtualTime;
  readonly random: SeededRandom;
  readonly network: MemoryNetwork;
}

/**
 * Every packet takes the `base` delay, plus that of its route. Returns the clients' network.
 * `routeOf` finds a client's route by host names. After healing a route that `network` does not
 * own, call `releaseUncut` on the result.
 */
export function connectHosts(
  world: VirtualWorld,
  base: MemoryDelay,
  network: Network,
  routeOf = (from: string, to: string): Route => network.route(hostOf(from), hostOf(to)),
): MemoryRpcNetwork {
  const { latencyMs, jitterMs } = base;
  const baseJitter = world.random.fork('rpc');
  const routeJitter = world.random.fork('route jitter');
  const transmitMs = (route: Route, bytes: number): number => {
    const nowMs = world.time.now();
    return route.transmit(bytes, nowMs) - nowMs;
  };
  const delayMs = (route: Route, bytes: number): number =>
    transmitMs(route, bytes) + route.drawDelayMs(routeJitter);
  const peers: Distances = {
    delayMs: (from, to) => network.route(from, to).drawDelayMs(routeJitter),
    isLimited: (from, to) => network.route(from, to).msPerByte > 0,
    transmitMs: (from, to, bytes) => transmitMs(network.route(from, to), bytes),
    isCut: (from, to) => network.route(from, to).state.isCut,
  };
  const rpc = new MemoryRpcNetwork({
    latencyMs: (from, to, bytes) =>
      latencyMs + (jitterMs * baseJitter.below(1024)) / 1024 + delayMs(routeOf(from, to), bytes),
    isCut: (from, to) => routeOf(from, to).state.isCut,
  });
  world.network.setDefaultDelay({ latencyMs, jitterMs });
  world.network.setDistances(peers);
  network.watch((reset) => {
    for (const { from, to } of reset)
      if (from !== 'client' && to !== 'client') world.network.lose(nodeId(from), nodeId(to));
    const { hosts } = rpc;
    for (const from of hosts)
      for (const to of hosts) if (reset.includes(routeOf(from, to))) rpc.disconnect(from, to);
    world.network.setDistances(peers);
    rpc.releaseUncut();
  });
  return rpc;
}

/** The round trip that a client's pings would measure to one node, or else the longest. */
export function clientRoundTripMs(network: Network, address = ''): number {
  const node = hostOf(address.split(':')[0] ?? '');
  const routes = network.routes.filter(
    ({ from, to }) => from === 'client' && (to === node || node === 'client'),
  );
  return Math.max(
    0,
    ...routes.map(({ to, state }) => state.delayMs + network.route(to, 'client').state.delayMs),
  );
}

export function hostName(node: number): string {
  return `host-${node}`;
}

/** Node 1 runs on `host-1`. Every other name is a client's. */
export function hostOf(name: string): Host {
  return name.startsWith('host-') ? Number(name.slice('host-'.length)) : 'client';
}
