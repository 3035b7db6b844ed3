/**
 * Holds fetch sessions between their requests, within one memory budget. A new session is always added. Over
 * the budget, the principal that uses the most memory loses its largest session, so no client can displace
 * one that uses less. Among sessions of equal size, the least recently used is evicted.
 */

interface Holding<Session> {
  /** The size of each session, least recently used first. */
  readonly sessions: Map<Session, number>;
  bytes: number;
}

export class SessionCache<Session extends { readonly owner: string }> {
  readonly #budgetBytes: number;
  readonly #holdings = new Map<string, Holding<Session>>();
  #bytes = 0;

  constructor(budgetBytes: number) {
    this.#budgetBytes = budgetBytes;
  }

  get bytes(): number {
    return this.#bytes;
  }

  /** Adds a session that is not in the cache. Returns those that were evicted, which may include it. */
  add(session: Session, bytes: number): Session[] {
    const holding = this.#holdings.getOrInsertComputed(session.owner, () => ({
      sessions: new Map(),
      bytes: 0,
    }));
    holding.sessions.set(session, bytes);
    holding.bytes += bytes;
    this.#bytes += bytes;
    const evicted: Session[] = [];
    while (this.#bytes > this.#budgetBytes) {
      const { sessions } = largest(this.#holdings.values(), (held) => held.bytes);
      const [victim] = largest(sessions, ([, size]) => size);
      this.delete(victim);
      evicted.push(victim);
    }
    return evicted;
  }

  delete(session: Session): void {
    const holding = this.#holdings.get(session.owner);
    const bytes = holding?.sessions.get(session);
    if (holding === undefined || bytes === undefined) return;
    holding.sessions.delete(session);
    holding.bytes -= bytes;
    this.#bytes -= bytes;
    if (holding.sessions.size === 0) this.#holdings.delete(session.owner);
  }
}

/** The first of the largest items. There must be one. */
function largest<Item>(items: Iterable<Item>, sizeOf: (item: Item) => number): Item {
  return [...items].reduce((best, item) => (sizeOf(item) > sizeOf(best) ? item : best));
}
