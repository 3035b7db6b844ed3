/**
 * Bounds what a server holds for its callers, all calls together: a hostile client could otherwise leave
 * thousands of messages of the largest size unfinished.
 *
 * Reaction when full: of the connection that holds the most the latest call is ended, until the others fit.
 * So one client that fills the bound shuts out nobody, and where many are slow the first of them finish.
 */
export class HeldBytes {
  readonly #bytesMax: number;
  readonly #onFull: (remote: string) => void;
  #bytes = 0;
  readonly #connections = new Map<string, HeldByConnection>();
  #isTold = false;

  /** `onFull` is told who is ended first: once, until half of the bytes are free again. */
  constructor(bytesMax: number, onFull: (remote: string) => void) {
    this.#bytesMax = bytesMax;
    this.#onFull = onFull;
  }

  get bytes(): number {
    return this.#bytes;
  }

  get isHalfFull(): boolean {
    return this.#bytes > this.#bytesMax / 2;
  }

  share(holder: Holder): HeldShare {
    let held = 0;
    let isOver = false;
    // Asked once: whose socket has gone has no name any more.
    let remote: string | undefined;
    /** While something is held: a piece that comes is only counted then. */
    let connection: HeldByConnection | undefined;
    const add = (bytes: number): void => {
      remote ??= holder.remote();
      connection ??= this.#begin(remote, holder);
      held += bytes;
      connection.bytes += bytes;
      this.#bytes += bytes;
      if (!this.isHalfFull) this.#isTold = false;
      if (held > 0) return;
      this.#end(connection, holder);
      connection = undefined;
    };
    return {
      hold: (bytes) => {
        if (isOver || bytes === 0) return;
        add(bytes);
        this.#relieve();
      },
      letGo: (bytes) => {
        if (!isOver && bytes !== 0) add(-bytes);
      },
      release: () => {
        if (held !== 0) add(-held);
        isOver = true;
      },
    };
  }

  #begin(remote: string, holder: Holder): HeldByConnection {
    const connection = this.#connections.get(remote) ?? { remote, bytes: 0, calls: new Set() };
    connection.calls.add(holder);
    this.#connections.set(remote, connection);
    return connection;
  }

  #end({ remote, calls }: HeldByConnection, holder: Holder): void {
    calls.delete(holder);
    if (calls.size === 0) this.#connections.delete(remote);
  }

  #relieve(): void {
    while (this.#bytes > this.#bytesMax) {
      const most = this.#greediest();
      const latest = most === undefined ? undefined : [...most.calls].at(-1);
      if (most === undefined || latest === undefined) return;
      if (!this.#isTold) this.#onFull(most.remote);
      this.#isTold = true;
      latest.end();
    }
  }

  /** Of several that hold as much, the one that came last. */
  #greediest(): HeldByConnection | undefined {
    let most: HeldByConnection | undefined;
    for (const one of this.#connections.values())
      if (most === undefined || one.bytes >= most.bytes) most = one;
    return most;
  }
}

interface HeldByConnection {
  readonly remote: string;
  bytes: number;
  /** Those that hold something, the earliest first. */
  readonly calls: Set<Holder>;
}

/** A call. */
export interface Holder {
  /** Whose it is, for the log. */
  remote(): string;
  /** It is to give everything back: releases its share. */
  end(): void;
}

/** What one call holds. */
export interface HeldShare {
  hold(bytes: number): void;
  letGo(bytes: number): void;
  /** The call is over; idempotent. */
  release(): void;
}
