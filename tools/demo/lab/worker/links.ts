/** The lab's network: a preset, and the user's cuts and delays on top of it. */

import type { Party } from '../../../console/lesson-messages.ts';
import { type Host, Network, type NetworkPreset, type Route } from '../../../testing/network.ts';
import { hostOf } from '../../../testing/virtual/virtual-network.ts';
import type { Links } from '../messages.ts';

/** Even a link without distance takes this long. */
export const baseDelay = { latencyMs: 0.1, jitterMs: 0 };

export const clients = ['producer', 'consumer'] as const;

interface Fault {
  readonly isCut?: boolean;
  readonly delayMs?: number;
}

/** The clients are the hosts after the last node, so that each has links of its own. */
export class LabLinks {
  readonly network: Network;
  readonly #nodeCount: number;
  readonly #faults = new Map<Route, Fault>();
  #preset: Network;

  constructor(preset: NetworkPreset, nodeCount: number) {
    this.#nodeCount = nodeCount;
    this.network = new Network('local', nodeCount + clients.length);
    this.#preset = new Network(preset, nodeCount);
    this.#apply();
  }

  /** Undefined for a host that is not drawn. */
  partyOf(host: Host): Party | undefined {
    return host === 'client' ? undefined : (clients[host - this.#nodeCount - 1] ?? host);
  }

  /** Takes the name of a node's host or of a client. The operator's links never fail. */
  hostNamed(name: string): Host {
    const client = clients.find((each) => each === name);
    return client === undefined ? hostOf(name) : this.#hostOf(client);
  }

  /** How long a message takes that leaves now. */
  delayMs(from: Party, to: Party): number {
    return baseDelay.latencyMs + this.#route(from, to).state.delayMs;
  }

  /** The delay that the user has added to that of the preset. */
  addedDelayMs(route: Route): number {
    return this.#faults.get(route)?.delayMs ?? 0;
  }

  isCut(from: Party, to: Party): boolean {
    return this.#route(from, to).state.isCut;
  }

  setPreset(preset: NetworkPreset): void {
    this.#preset = new Network(preset, this.#nodeCount);
    this.#apply();
  }

  /** Adds a fault to some links, or without one heals them. */
  change({ from, to, isOneWay }: Links, fault?: Fault): void {
    const outward = to.map((other) => this.#route(from, other));
    const back = isOneWay ? [] : to.map((other) => this.#route(other, from));
    for (const route of [...outward, ...back])
      this.#faults.set(route, fault ? { ...this.#faults.get(route), ...fault } : {});
    this.#apply();
  }

  healAll(): void {
    this.#faults.clear();
    this.#apply();
  }

  #apply(): void {
    const inPreset = (host: Host): Host =>
      host !== 'client' && host > this.#nodeCount ? 'client' : host;
    this.network.restore(
      this.network.routes.map((route) => {
        const { isCut = false, delayMs = 0 } = this.#faults.get(route) ?? {};
        const preset = this.#preset.route(inPreset(route.from), inPreset(route.to)).state;
        return { ...route.state, isCut, delayMs: preset.delayMs + delayMs };
      }),
    );
  }

  #route(from: Party, to: Party): Route {
    return this.network.route(this.#hostOf(from), this.#hostOf(to));
  }

  #hostOf(party: Party): number {
    return typeof party === 'number' ? party : this.#nodeCount + 1 + clients.indexOf(party);
  }
}
