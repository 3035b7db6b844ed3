/**
 * Tracks the memory that clients pin on a node at four levels: node, principal, connection and call.
 * A per-call limit alone protects little, because a client can open hundreds of each.
 *
 * The unit is the owner's choice: bytes, or a count of similarly sized objects. So is the overflow
 * policy. Charging an account always succeeds; the owner then reads the totals and pauses or
 * rejects work, or passes `onOverflow` to have the budget evict calls.
 */
export class MemoryBudget {
  /** The node-wide limit. Infinite for a budget that is only limited per connection or per call. */
  readonly limit: number;
  readonly #onOverflow: ((connection: string) => void) | undefined;
  /** Entries without usage stay until a sweep, so that each request need not create them again. */
  readonly #connections = new Map<string, ConnectionUsage>();
  readonly #principals = new Map<string, PrincipalUsage>();
  #sweepAtSize = minSweepSize;
  /** The number of principals with non-zero usage. */
  #activePrincipals = 0;
  #activations = 0;
  #used = 0;
  #hasReportedOverflow = false;

  /**
   * @param onOverflow Turns on eviction: while usage exceeds `limit`, the newest call of the
   * largest principal's largest connection is evicted. One client therefore cannot lock out the others,
   * and when many are slow the oldest calls still finish. The callback receives the first victim's
   * connection, and is not called again until usage has fallen to half the limit.
   */
  constructor(limit = Number.POSITIVE_INFINITY, onOverflow?: (connection: string) => void) {
    this.limit = limit;
    this.#onOverflow = onOverflow;
  }

  /** Total usage across all connections. */
  get used(): number {
    return this.#used;
  }

  get isFull(): boolean {
    return this.#used >= this.limit;
  }

  /**
   * Opens the account of one call.
   *
   * @param connection Identifies the connection, usually by remote address and port. A function is
   * called once, on first use.
   * @param owner The principal. Its name may change, as when a connection signs in.
   * @param evict Aborts the call. The budget closes the account before calling it.
   */
  open(connection: string | (() => string), owner = nobody, evict?: () => void): BudgetAccount {
    return new Account(this.#ledger, connection, owner, evict);
  }

  readonly #ledger: Ledger = {
    usageOf: (id) => this.#connections.get(id)?.used ?? 0,
    hasRoom: (name) =>
      !this.isFull ||
      (this.#used < 1.5 * this.limit && (this.#principals.get(name)?.used ?? 0) < this.limit / 8),
    fairShare: (name) =>
      1 / (Math.max(1, this.#activePrincipals) * (this.#principals.get(name)?.connections || 1)),
    record: (account, delta) => this.#record(account, delta),
  };

  #record(account: Account, delta: number): void {
    const usage = account.usage?.isSwept === false ? account.usage : this.#findUsage(account);
    account.usage = usage;
    const { name } = account.owner;
    if (usage.used === 0) usage.since = ++this.#activations;
    else this.#count(usage, -1);
    if (usage.principal.name !== name) usage.principal = this.#principalNamed(name);
    usage.used += delta;
    this.#used += delta;
    if (usage.used !== 0) this.#count(usage, 1);
    if (this.#onOverflow === undefined) return;
    if (account.used === delta) usage.evictable.push(account);
    else if (account.used === 0) removeAccount(usage.evictable, account);
    if (this.#used <= this.limit / 2) this.#hasReportedOverflow = false;
    if (delta > 0) this.#evictOverflow();
  }

  /** Adds a connection and its usage to its principal, or subtracts them. */
  #count({ principal, used }: ConnectionUsage, sign: 1 | -1): void {
    if (principal.connections === 0) this.#activePrincipals++;
    principal.used += sign * used;
    principal.connections += sign;
    if (principal.connections === 0) this.#activePrincipals--;
  }

  #findUsage({ connection, owner }: Account): ConnectionUsage {
    const known = this.#connections.get(connection);
    if (known !== undefined) return known;
    if (this.#connections.size + this.#principals.size >= this.#sweepAtSize) this.#sweep();
    const principal = this.#principalNamed(owner.name);
    const usage = { principal, used: 0, since: 0, evictable: [], isSwept: false };
    this.#connections.set(connection, usage);
    return usage;
  }

  #principalNamed(name: string): PrincipalUsage {
    const known = this.#principals.get(name);
    if (known !== undefined) return known;
    const principal = { name, used: 0, connections: 0 };
    this.#principals.set(name, principal);
    return principal;
  }

  /** Forgets the connections and principals that use nothing. */
  #sweep(): void {
    for (const [id, usage] of this.#connections) {
      usage.isSwept = usage.used === 0;
      if (usage.isSwept) this.#connections.delete(id);
    }
    for (const [name, { connections }] of this.#principals)
      if (connections === 0) this.#principals.delete(name);
    this.#sweepAtSize = 2 * (this.#connections.size + this.#principals.size) + minSweepSize;
  }

  #evictOverflow(): void {
    while (this.#used > this.limit) {
      let largest: ConnectionUsage | undefined;
      for (const usage of this.#connections.values())
        if (usage.used > 0 && (largest === undefined || compareUsage(usage, largest) > 0))
          largest = usage;
      const victim = largest?.evictable.at(-1);
      if (victim === undefined) return;
      if (!this.#hasReportedOverflow) this.#onOverflow?.(victim.connection);
      this.#hasReportedOverflow = true;
      victim.evict();
    }
  }
}

/** One call's usage of a {@link MemoryBudget}. */
export interface BudgetAccount {
  readonly used: number;
  /** Usage of all calls on the same connection, including this one. */
  readonly connectionUsed: number;
  /**
   * Whether the call may be admitted. A principal with less than an eighth of a full budget still
   * may, up to half the limit again, so one principal can use everything without locking others out.
   */
  readonly hasRoom: boolean;
  /** The connection's fraction of the budget, if divided among principals and then their connections. */
  readonly fairShare: number;
  charge(amount: number): void;
  release(amount: number): void;
  /** Charges or releases the difference between `used` and `amount`. */
  set(amount: number): void;
  /** Releases everything and ignores later changes. Idempotent. */
  close(): void;
}

interface Owner {
  readonly name: string;
}

const nobody: Owner = { name: '' };
const minSweepSize = 1_024;

interface PrincipalUsage extends Owner {
  used: number;
  /** Counts only those with non-zero usage. */
  connections: number;
}

interface ConnectionUsage {
  principal: PrincipalUsage;
  used: number;
  /** Greater for a connection whose usage rose from zero more recently. */
  since: number;
  /** Calls with non-zero usage, oldest first. Only tracked when the budget evicts. */
  readonly evictable: Account[];
  /** Tells the accounts that still refer to this entry to look for a new one. */
  isSwept: boolean;
}

/** Positive if `a` is evicted before `b`. On a tie, the newest connection loses. */
function compareUsage(a: ConnectionUsage, b: ConnectionUsage): number {
  return a.principal.used - b.principal.used || a.used - b.used || a.since - b.since;
}

/** Removes an account, which is usually the newest. */
function removeAccount(accounts: Account[], account: Account): void {
  if (accounts.at(-1) === account) accounts.pop();
  else accounts.splice(accounts.indexOf(account), 1);
}

/** The private side of a budget that its accounts write to. */
interface Ledger {
  usageOf(connection: string): number;
  hasRoom(principal: string): boolean;
  fairShare(principal: string): number;
  record(account: Account, delta: number): void;
}

class Account implements BudgetAccount {
  readonly owner: Owner;
  /** Spares the budget a lookup for each change. */
  usage: ConnectionUsage | undefined;
  readonly #ledger: Ledger;
  readonly #onEvict: (() => void) | undefined;
  #connection: string | (() => string);
  #used = 0;
  #isClosed = false;

  constructor(
    ledger: Ledger,
    connection: string | (() => string),
    owner: Owner,
    onEvict?: () => void,
  ) {
    this.owner = owner;
    this.#ledger = ledger;
    this.#connection = connection;
    this.#onEvict = onEvict;
  }

  /** Cached, because a closed socket no longer reports its remote address. */
  get connection(): string {
    if (typeof this.#connection !== 'string') this.#connection = this.#connection();
    return this.#connection;
  }

  get used(): number {
    return this.#used;
  }

  get connectionUsed(): number {
    return this.#ledger.usageOf(this.connection);
  }

  get hasRoom(): boolean {
    return this.#ledger.hasRoom(this.owner.name);
  }

  get fairShare(): number {
    return this.#ledger.fairShare(this.owner.name);
  }

  charge(amount: number): void {
    this.set(this.#used + amount);
  }

  release(amount: number): void {
    this.set(this.#used - amount);
  }

  set(amount: number): void {
    if (this.#isClosed || amount === this.#used) return;
    const delta = amount - this.#used;
    this.#used = amount;
    this.#ledger.record(this, delta);
  }

  close(): void {
    this.set(0);
    this.#isClosed = true;
  }

  evict(): void {
    this.close();
    this.#onEvict?.();
  }
}
