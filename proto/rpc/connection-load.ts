/** What the calls of each connection hold together. A bound on each call alone is worth little: there are hundreds. */
export class ConnectionLoad {
  /** By remote address and port; none that holds nothing. */
  readonly #held = new Map<string, number>();
  #all = 0;

  /** Of all connections. */
  get all(): number {
    return this.#all;
  }

  /** Those that hold something. */
  get connectionCount(): number {
    return this.#held.size;
  }

  shareOf(remote: string): LoadShare {
    let own = 0;
    const total = (): number => this.#held.get(remote) ?? 0;
    return {
      total,
      set: (amount) => {
        if (amount === own) return;
        const sum = total() - own + amount;
        this.#all += amount - own;
        own = amount;
        if (sum === 0) this.#held.delete(remote);
        else this.#held.set(remote, sum);
      },
    };
  }
}

/** What one call has of it. */
export interface LoadShare {
  /** Of all calls of its connection. */
  total(): number;
  /** What this call holds from now on; 0 once it is over. */
  set(amount: number): void;
}
