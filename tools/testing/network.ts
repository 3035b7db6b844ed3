/**
 * The network of a test cluster: the delay, jitter and bandwidth between each pair of nodes, and
 * between the clients and each node. This module only describes it. The simulator and real test
 * nodes both apply it to their connections, on top of the time that those take anyway.
 */
import { HighwaterError } from '../../proto/model/errors.ts';
import {
  type BaseUnit,
  type ByteSize,
  type Duration,
  parseQuantity,
  type TemporalDuration,
  temporalMs,
  units,
} from '../../proto/model/settings/units.ts';

/** A node's ID, `'nodes'` for every node, `'client'` for all clients, or a list of these. */
export type LinkEnd = number | 'nodes' | 'client' | readonly LinkEnd[];

/** Bytes per second, or a text such as `'10MB/s'`. */
export type Bandwidth = ByteSize | `${number}${string}B/s` | 'unlimited';

/** The properties of a link in both directions, or in one. Those that are left out do not change. */
export type NetworkLink = (
  | { readonly between: readonly [LinkEnd, LinkEnd]; readonly roundTrip?: Duration }
  | { readonly from: LinkEnd; readonly to: LinkEnd; readonly delay?: Duration }
) & {
  /** The most that is added at random to the delay of a direction. It never reorders bytes. */
  readonly jitter?: Duration;
  /** The limit of each direction, which all its connections share. */
  readonly bandwidth?: Bandwidth;
};

/** The name of a typical network. */
export type NetworkPreset = 'local' | 'zones' | 'remote-replica' | 'regions' | 'remote-client';

/** A preset, by default `local`, and links that change it. A later link overrides an earlier one. */
export type NetworkDescription =
  NetworkPreset | { readonly preset?: NetworkPreset; readonly links?: readonly NetworkLink[] };

interface Preset {
  readonly summary: string;
  /**
   * The round trips within a site, and between sites 1 and 2, 1 and 3, and 2 and 3. Nodes are dealt
   * out to the three sites in turn, so node 4 is with node 1.
   */
  readonly sitesMs: readonly [number, number, number, number];
  readonly clientMs?: number;
}

export const networkPresets: Readonly<Record<NetworkPreset, Preset>> = {
  local: { summary: 'no added delay', sitesMs: [0, 0, 0, 0] },
  zones: { summary: '2 ms between nodes', sitesMs: [2, 2, 2, 2] },
  'remote-replica': { summary: '2 ms between nodes, but 60 ms to node 3', sitesMs: [2, 2, 60, 60] },
  regions: { summary: '30, 60 and 80 ms between nodes', sitesMs: [2, 30, 60, 80] },
  'remote-client': {
    summary: '2 ms between nodes, 80 ms to clients',
    sitesMs: [2, 2, 2, 2],
    clientMs: 80,
  },
};

/** A node's ID, or all clients. */
export type Host = number | 'client';

/** Plain JSON. A bandwidth is kept as its inverse, because JSON has no infinity. */
export interface RouteState {
  readonly delayMs: number;
  readonly jitterMs: number;
  readonly msPerByte: number;
  /** Set by `slow`, until the route is healed. */
  readonly slowedMsPerByte: number;
  readonly isCut: boolean;
  readonly replicationDelayMs: number;
  /** How often the route's connections have been reset. */
  readonly resets: number;
}

const healed = { slowedMsPerByte: 0, isCut: false };
const faultless = { ...healed, replicationDelayMs: 0 };

/** One direction of a link. */
export class Route {
  readonly from: Host;
  readonly to: Host;
  state: RouteState = { delayMs: 0, jitterMs: 0, msPerByte: 0, resets: 0, ...faultless };
  /** The bytes that it has carried. */
  bytes = 0;
  #busy = { untilMs: 0, msPerByte: 0 };

  constructor(from: Host, to: Host) {
    this.from = from;
    this.to = to;
  }

  get msPerByte(): number {
    return Math.max(this.state.msPerByte, this.state.slowedMsPerByte);
  }

  /** Whether bytes pass as if the route were not there. */
  get isDirect(): boolean {
    return !this.state.isCut && this.state.delayMs + this.state.jitterMs + this.msPerByte === 0;
  }

  /** Draws from `random` only if the route has jitter. */
  drawDelayMs(random: { below(bound: number): number }): number {
    const { delayMs, jitterMs } = this.state;
    return jitterMs === 0 ? delayMs : delayMs + (jitterMs * random.below(1024)) / 1024;
  }

  /** Takes bandwidth for bytes that are ready at `readyMs`, and returns when they have passed. */
  transmit(bytes: number, readyMs: number): number {
    const { msPerByte } = this;
    this.bytes += bytes;
    if (msPerByte === 0) return readyMs;
    // A backlog from a lower bandwidth must not outlast it.
    const freeMs = this.#busy.msPerByte === msPerByte ? this.#busy.untilMs : 0;
    this.#busy = { untilMs: Math.max(freeMs, readyMs) + bytes * msPerByte, msPerByte };
    return this.#busy.untilMs;
  }
}

/** The links of a running cluster. Changes apply to open connections too. */
export class Network {
  /** @internal */
  readonly routes: readonly Route[];
  /**
   * False if clients connect directly, so that their links cannot be changed.
   * @internal
   */
  readonly hasClientLinks: boolean = true;
  readonly #nodes: readonly number[];
  readonly #hasSites: boolean;
  readonly #routesFrom = new Map<Host, ReadonlyMap<Host, Route>>();
  readonly #watchers = new Set<(reset: readonly Route[]) => void>();

  /**
   * With `'if-described'`, clients have links only if the description mentions them.
   * @internal
   */
  constructor(
    description: NetworkDescription | undefined,
    nodeCount: number,
    clientLinks: 'always' | 'if-described' = 'always',
  ) {
    const { preset, links } = expand(description ?? 'local');
    this.#hasSites = preset !== networkPresets.local;
    this.#nodes = Array.from({ length: nodeCount }, (_, index) => index + 1);
    const hosts: Host[] = [...this.#nodes, 'client'];
    for (const from of hosts) {
      const others = hosts.filter((to) => to !== from);
      this.#routesFrom.set(from, new Map(others.map((to) => [to, new Route(from, to)])));
    }
    this.routes = [...this.#routesFrom.values()].flatMap((routes) => [...routes.values()]);
    this.#change(this.routes, (route) => ({ delayMs: presetRoundTripMs(preset, route) / 2 }));
    for (const link of links) this.set(link);
    this.hasClientLinks =
      clientLinks === 'always' ||
      preset.clientMs !== undefined ||
      links.some((link) => this.#routesOf(link).some(isClientRoute));
  }

  /**
   * The node's site, as the value of its `rack` setting. Empty on `local`.
   * @internal
   */
  rackOf(node: number): string {
    return this.#hasSites ? `site-${((node - 1) % 3) + 1}` : '';
  }

  /** Changes the delay, jitter or bandwidth of links. */
  set(link: NetworkLink): void {
    const change = parseProperties(link);
    this.#change(this.#routesOf(link), () => change);
  }

  /** Limits the bandwidth of one direction until it is healed. */
  slow(from: LinkEnd, to: LinkEnd, bandwidth: Bandwidth): void {
    const slowedMsPerByte = parseMsPerByte(bandwidth);
    this.#change(this.#select(from, to), () => ({ slowedMsPerByte }));
  }

  /**
   * Cuts one direction, like an unplugged cable: connections stay open but silent, and new ones do
   * not complete. Once it is healed, the bytes that were held arrive, as TCP would resend them.
   */
  cut(from: LinkEnd, to: LinkEnd): void {
    this.#change(this.#select(from, to), () => ({ isCut: true }));
  }

  /** Cuts both directions. */
  cutBoth(one: LinkEnd, other: LinkEnd): void {
    this.#change(this.#routesOf({ between: [one, other] }), () => ({ isCut: true }));
  }

  /**
   * Delays the records that a leader sends to a follower, and nothing else. Only real nodes apply it.
   * @internal
   */
  delayReplication(from: number, to: number, replicationDelayMs: number): void {
    const routes = this.#select(from, to);
    if (routes.some(({ state }) => state.replicationDelayMs !== replicationDelayMs))
      this.#change(routes, () => ({ replicationDelayMs }));
  }

  /** Undoes `cut` and `slow` in one direction. */
  heal(from: LinkEnd, to: LinkEnd): void {
    this.#change(this.#select(from, to), () => healed);
  }

  /** Undoes `cut` and `slow` everywhere. */
  healAll(): void {
    this.#change(this.routes, () => faultless);
  }

  /** Closes the connections of links, and drops the bytes that are in flight or held. */
  reset(one: LinkEnd, other: LinkEnd): void {
    const routes = this.#routesOf({ between: [one, other] });
    this.#change(routes, ({ state }) => ({ resets: state.resets + 1 }));
  }

  /**
   * A node that was not part of the description is at no distance.
   * @internal
   */
  route(from: Host, to: Host): Route {
    return this.#routesFrom.get(from)?.get(to) ?? new Route(from, to);
  }

  /**
   * Calls `watcher` after each change, with the routes that it reset. Returns an unsubscriber.
   * @internal
   */
  watch(watcher: (reset: readonly Route[]) => void): () => void {
    this.#watchers.add(watcher);
    return () => this.#watchers.delete(watcher);
  }

  /**
   * Takes on the states of the `routes` of a network of the same size.
   * @internal
   */
  restore(states: readonly RouteState[]): void {
    this.#change(this.routes, (_, index) => states[index] ?? {});
  }

  #change(routes: readonly Route[], change: (route: Route, at: number) => Partial<RouteState>) {
    const reset = routes.filter((route, index) => {
      const { resets } = route.state;
      route.state = { ...route.state, ...change(route, index) };
      return route.state.resets !== resets;
    });
    for (const watcher of [...this.#watchers]) watcher(reset);
  }

  #routesOf(link: NetworkLink): Route[] {
    if (!('between' in link)) return this.#select(link.from, link.to);
    const [one, other] = link.between;
    return [...this.#select(one, other), ...this.#select(other, one)];
  }

  #select(from: LinkEnd, to: LinkEnd): Route[] {
    const [senders, receivers] = [this.#hostsOf(from), this.#hostsOf(to)];
    if (from === to && from !== 'nodes' && senders.length === 1)
      throw invalid(`a link needs two different ends, but both are ${JSON.stringify(from)}`);
    return this.routes.filter((one) => senders.includes(one.from) && receivers.includes(one.to));
  }

  #hostsOf(end: LinkEnd): readonly Host[] {
    if (Array.isArray(end)) return end.flatMap((part: LinkEnd) => this.#hostsOf(part));
    if (end === 'nodes') return this.#nodes;
    if (end === 'client' && !this.hasClientLinks)
      throw invalid(
        "clients connect directly to this cluster; start it with network: { links: [{ between: ['client', 'nodes'] }] }",
      );
    if (end === 'client' || (typeof end === 'number' && this.#nodes.includes(end))) return [end];
    throw unknown('node', end, [...this.#nodes, 'nodes', 'client']);
  }
}

function isClientRoute({ from, to }: Route): boolean {
  return from === 'client' || to === 'client';
}

function presetRoundTripMs({ sitesMs, clientMs = 0 }: Preset, { from, to }: Route): number {
  if (from === 'client' || to === 'client') return clientMs;
  const [one, other] = [(from - 1) % 3, (to - 1) % 3];
  return sitesMs[one === other ? 0 : one + other] ?? 0;
}

function expand(description: NetworkDescription): {
  readonly preset: Preset;
  readonly links: readonly NetworkLink[];
} {
  const parts = typeof description === 'object' ? description : { preset: description };
  rejectUnknownKeys('network property', parts, ['preset', 'links']);
  const { preset = 'local', links = [] } = parts;
  if (!Object.hasOwn(networkPresets, preset))
    throw unknown('network preset', preset, Object.keys(networkPresets));
  if (!Array.isArray(links)) throw invalid('the links of a network must be a list');
  return { preset: networkPresets[preset], links };
}

function parseProperties(link: NetworkLink): Partial<RouteState> {
  const isBothWays = 'between' in link;
  const own = isBothWays ? ['between', 'roundTrip'] : ['from', 'to', 'delay'];
  rejectUnknownKeys('link property', link, [...own, 'jitter', 'bandwidth']);
  if (isBothWays && (link.between as { readonly length?: number } | undefined)?.length !== 2)
    throw invalid(`between ${JSON.stringify(link.between)}: expected two ends, such as [1, 3]`);
  const { jitter, bandwidth } = link;
  const time = isBothWays ? link.roundTrip : link.delay;
  return {
    ...(time !== undefined && {
      delayMs: isBothWays ? parseAmount('round trip', time) / 2 : parseAmount('delay', time),
    }),
    ...(jitter !== undefined && { jitterMs: parseAmount('jitter', jitter) }),
    ...(bandwidth !== undefined && { msPerByte: parseMsPerByte(bandwidth) }),
  };
}

function parseMsPerByte(bandwidth: Bandwidth): number {
  if (bandwidth === 'unlimited') return 0;
  const size = typeof bandwidth === 'string' ? bandwidth.replace(/\/s$/, '') : bandwidth;
  const bytesPerSecond = parseAmount('bandwidth per second', size, 'bytes');
  if (bytesPerSecond === 0) throw invalid('bandwidth 0: expected more than 0, or cut the link');
  return 1_000 / bytesPerSecond;
}

function parseAmount(
  label: string,
  value: number | string | TemporalDuration,
  unit: BaseUnit = 'ms',
): number {
  const amount =
    typeof value === 'string' ? parseQuantity(value, unit) : (temporalMs(value) ?? value);
  if (typeof amount === 'number' && Number.isFinite(amount) && amount >= 0) return amount;
  throw invalid(`${label} ${String(value)}: expected ${units[unit].expected}`);
}

function rejectUnknownKeys(label: string, value: object, known: readonly string[]): void {
  const key = Object.keys(value).find((name) => !known.includes(name));
  if (key !== undefined) throw unknown(label, key, known);
}

function unknown(label: string, value: unknown, choices: readonly unknown[]): HighwaterError {
  return invalid(
    `unknown ${label} ${JSON.stringify(value)}; expected one of ${choices.join(', ')}`,
  );
}

function invalid(message: string): HighwaterError {
  return new HighwaterError('INVALID_REQUEST', message);
}

/**
 * Reads a network from a command line. A link is written as `1-3:80ms,jitter=5ms,bandwidth=10MB/s`,
 * with its round trip, or for one direction as `1-to-3:40ms`. `Network` checks the values.
 */
export function parseNetwork(preset = 'local', links: readonly string[] = []): NetworkDescription {
  return { preset: preset as NetworkPreset, links: links.map(parseLink) };
}

function parseLink(text: string): NetworkLink {
  const [, one = '', isOneWay, other = '', list] = /^(\w+)-(to-)?(\w+):(.+)$/.exec(text) ?? [];
  if (list === undefined)
    throw invalid(
      `link "${text}": expected a form such as 1-3:80ms, 1-to-3:40ms or client-nodes:20ms,jitter=5ms,bandwidth=10MB/s`,
    );
  const read = (word: string): number | string => (/^[\d.]+$/.test(word) ? Number(word) : word);
  const link: Record<string, unknown> = isOneWay
    ? { from: read(one), to: read(other) }
    : { between: [read(one), read(other)] };
  for (const property of list.split(',')) {
    const [, name, value = ''] = /^(?:(.*)=)?(.*)$/.exec(property) ?? [];
    if (name !== undefined && name !== 'jitter' && name !== 'bandwidth')
      throw unknown('link property', name, ['jitter', 'bandwidth']);
    link[name ?? (isOneWay ? 'delay' : 'roundTrip')] = read(value);
  }
  return link as NetworkLink;
}
