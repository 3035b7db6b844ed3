/**
 * Limits a listener's connections in total and per remote address. A connection counts from the
 * moment it is accepted, even if it never sends a byte or finishes its TLS handshake.
 *
 * The limits apply to connections that have signed in. An eighth more may be open, so there is always
 * room to sign in, to answer a probe or to administer the cluster. Invariants (rule connections-are-shared-fairly):
 *
 * - A connection that has not signed in has a deadline, and never displaces one that has. When room
 *   is needed, the oldest of the address that has the most of them is closed.
 * - One principal may fill a listener, but then loses a connection to each principal that has fewer.
 *   Without authentication, each address counts as a principal.
 */
import { anonymousName } from '../../model/limits/client-state.ts';
import type { LimitUsage } from '../../model/limits/limit-usage.ts';
import { limits } from '../../model/limits/limits.ts';
import type { Clock, Timer } from '../clock.ts';
import type { Logger } from '../logger.ts';
import { RateLimitedLogger } from '../rate-limited-logger.ts';
import type { ConnectionSlot } from '../socket.ts';

/** The part of `net.Server` that is used here. */
interface Listener {
  prependListener(event: 'connection', listener: (socket: Connection) => void): unknown;
}

interface Connection {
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
  readonly clock: Clock;
}

export interface SocketSlot extends ConnectionSlot {
  /** Set halfway to the deadline. The protocol should then ask the client to leave. */
  isOverdue: boolean;
  onOverdue?: () => void;
}

interface Entry extends SocketSlot {
  name: string;
  /** The party that this connection counts towards. Empty until it has signed in. */
  party: string;
  readonly socket: Connection;
  readonly address: string;
  timer: Timer;
}

const reasons = {
  deadline: 'Closed a connection that did not sign in in time.',
  unauthenticated: 'Reached a connection limit; closing connections that have not signed in.',
  displaced: 'Reached a connection limit; closing connections of the principal that has the most.',
  refused: 'Reached a connection limit; refusing a principal that already has its share.',
};
type Reason = keyof typeof reasons;

const noDrops = (): Record<Reason, number> => ({
  deadline: 0,
  unauthenticated: 0,
  displaced: 0,
  refused: 0,
});
/** How often the limits have turned a connection away in this process, by kind of port and reason. */
export const connectionDrops = { rpc: noDrops(), link: noDrops(), http: noDrops() };

const slots = new WeakMap<object, SocketSlot>();

/** The slot of an accepted socket, or of the TLS socket that wraps it as its `_parent`. */
export function slotOf(socket: object): SocketSlot | undefined {
  return slots.get((socket as { readonly _parent?: object | null })._parent ?? socket);
}

/** Applies the limits to new connections. */
export function limitConnections(server: Listener, options: ConnectionLimits): ConnectionTable {
  const table = new ConnectionTable(options);
  server.prependListener('connection', (socket) => table.accept(socket));
  return table;
}

/** The most connections that may be open under a limit, counting those that have not signed in. */
export function withSignInRoom(limit: number): number {
  return Math.ceil((limit * 9) / 8);
}

export class ConnectionTable {
  readonly #options: ConnectionLimits;
  readonly #logger: RateLimitedLogger;
  readonly #open = new Set<Entry>();
  readonly #all: Scope;
  readonly #byAddress = new Map<string, Scope>();

  constructor(options: ConnectionLimits) {
    this.#options = options;
    this.#logger = new RateLimitedLogger(options.logger, options.clock, { windowMs: 60_000 });
    this.#all = new Scope(options.maxConnections);
  }

  accept(socket: Connection): void {
    const entry: Entry = {
      name: '',
      party: '',
      socket,
      address: socket.remoteAddress ?? 'unknown',
      isOverdue: false,
      timer: this.#options.clock.after(limits.maxSignInMs / 2, () => this.#onOverdue(entry)),
      claim: (principal, need) => principal === entry.name || this.#claim(entry, principal, need),
    };
    slots.set(socket, entry);
    socket.once('close', () => this.#remove(entry));
    for (const scope of this.#add(entry)) {
      const [oldest] = scope.isOverfull ? scope.unclaimed.largest() : [];
      if (oldest !== undefined) this.#drop(oldest, 'unauthenticated');
    }
  }

  /** A server without a listener for its errors would end the process, for example on EMFILE. */
  onAcceptFailed({ message: error }: Error): void {
    const event = `${this.#options.name}-accept-failed`;
    this.#logger.warn(event, 'Failed to accept a connection.', { error });
  }

  closeAll(): void {
    for (const { socket } of this.#open) socket.destroy();
  }

  /** The use of the listener's limit, and of the limit of each address if there is one. */
  limitUsage(unit: string): LimitUsage[] {
    const usage = ({ claimed, limit }: Scope) => ({
      limit: 'connections',
      unit,
      used: claimed.size,
      max: limit,
    });
    const hasLimit = Number.isFinite(this.#options.maxConnectionsPerAddress);
    const perAddress = Array.from(hasLimit ? this.#byAddress : [], ([name, scope]): LimitUsage => {
      const fix = 'close unused clients, or raise max-connections-per-address';
      return { ...usage(scope), scope: 'address', name, fix };
    });
    const fix = 'close unused clients, or raise max-connections and "ulimit -Hn"';
    return [{ ...usage(this.#all), scope: 'node', fix }, ...perAddress];
  }

  #onOverdue(entry: Entry): void {
    entry.timer = this.#options.clock.after(limits.maxSignInMs / 2, () =>
      this.#drop(entry, 'deadline'),
    );
    entry.isOverdue = true;
    entry.onOverdue?.();
  }

  #claim(entry: Entry, principal: string, need?: 'optional'): boolean {
    // A closed connection takes no room, and may have left writes that need no response.
    if (!this.#open.has(entry)) return true;
    const party = principal === anonymousName ? `${principal} ${entry.address}` : principal;
    if (
      entry.name === '' &&
      !this.#scopesOf(entry).every((scope) => this.#makeRoom(scope, party))
    ) {
      if (need !== 'optional') this.#report('refused', entry.address, principal);
      return false;
    }
    this.#remove(entry);
    entry.name = principal;
    entry.party = party;
    entry.isOverdue = false;
    this.#add(entry);
    return true;
  }

  #makeRoom({ claimed, limit }: Scope, party: string): boolean {
    if (claimed.size < limit) return true;
    const largest = claimed.largest();
    // With a difference of one, two principals would keep displacing each other.
    const newest = largest.size > claimed.countOf(party) + 1 ? [...largest].at(-1) : undefined;
    if (newest !== undefined) this.#drop(newest, 'displaced');
    return newest !== undefined;
  }

  /** The address comes first, because making room there also makes room on the listener. */
  #scopesOf({ address }: Entry): readonly [Scope, Scope] {
    const scope = this.#byAddress.getOrInsertComputed(
      address,
      () => new Scope(this.#options.maxConnectionsPerAddress, limits.maxSigningInPerAddress),
    );
    return [scope, this.#all];
  }

  #add(entry: Entry): readonly Scope[] {
    this.#open.add(entry);
    const scopes = this.#scopesOf(entry);
    for (const scope of scopes) scope.groupsOf(entry).add(entry);
    return scopes;
  }

  #remove(entry: Entry): void {
    if (!this.#open.delete(entry)) return;
    entry.timer.cancel();
    const scopes = this.#scopesOf(entry);
    for (const scope of scopes) scope.groupsOf(entry).delete(entry);
    if (scopes[0].size === 0) this.#byAddress.delete(entry.address);
  }

  #drop(entry: Entry, reason: Reason): void {
    this.#remove(entry);
    entry.socket.destroy();
    this.#report(reason, entry.address, entry.name || undefined);
  }

  #report(reason: Reason, address: string, principal: string | undefined): void {
    const { name } = this.#options;
    connectionDrops[name][reason]++;
    const level = reason === 'deadline' ? 'info' : 'warn';
    this.#logger[level](
      `${name}-connection-dropped`,
      reasons[reason],
      { reason, address, principal },
      reason,
    );
  }
}

/** The connections to which one limit applies. */
class Scope {
  readonly limit: number;
  readonly claimed = new Groups('party');
  readonly unclaimed = new Groups('address');
  readonly #maxUnclaimed: number;

  constructor(limit: number, maxUnclaimed = Number.POSITIVE_INFINITY) {
    this.limit = limit;
    this.#maxUnclaimed = maxUnclaimed;
  }

  get size(): number {
    return this.claimed.size + this.unclaimed.size;
  }

  /** Each client that signs in makes room for another, so those behind one proxy can all reconnect. */
  get isOverfull(): boolean {
    const maxUnclaimed = this.#maxUnclaimed + this.claimed.size;
    return this.size > withSignInRoom(this.limit) || this.unclaimed.size > maxUnclaimed;
  }

  groupsOf({ name }: Entry): Groups {
    return name === '' ? this.unclaimed : this.claimed;
  }
}

/** Connections grouped by one of their fields, each group oldest first. */
class Groups {
  readonly #field: 'party' | 'address';
  readonly #groups = new Map<string, Set<Entry>>();
  size = 0;

  constructor(field: 'party' | 'address') {
    this.#field = field;
  }

  add(entry: Entry): void {
    const key = entry[this.#field];
    this.#groups.set(key, (this.#groups.get(key) ?? new Set<Entry>()).add(entry));
    this.size++;
  }

  delete(entry: Entry): void {
    const key = entry[this.#field];
    this.#groups.get(key)?.delete(entry);
    if (this.countOf(key) === 0) this.#groups.delete(key);
    this.size--;
  }

  countOf(key: string): number {
    return this.#groups.get(key)?.size ?? 0;
  }

  /** On a tie, the oldest group. */
  largest(): ReadonlySet<Entry> {
    let largest = new Set<Entry>();
    for (const group of this.#groups.values()) if (group.size > largest.size) largest = group;
    return largest;
  }
}
