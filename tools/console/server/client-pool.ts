/**
 * The web console's connections to its own cluster. Each user gets a separate client, so that the
 * brokers enforce that user's permissions. Clients are opened on demand and closed when idle.
 */

import type { Certificates, NodeCertificates } from '../../../broker/security/certificates.ts';
import type { Client } from '../../../client/index.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import type { Clock, Timer } from '../../../proto/runtime/clock.ts';

/** The user behind a browser. */
export interface ConsoleUser {
  readonly name: string;
  /** The browser's IP address. */
  readonly host: string;
  /** The `authorization` header with which the user signed in. */
  readonly authorization: string;
}

export interface ClientPoolOptions {
  readonly clock: Clock;
  /** Undefined if TLS is off. */
  readonly certificates: NodeCertificates | undefined;
  connect(user: ConsoleUser | undefined, certificates: Certificates | undefined): Promise<Client>;
}

interface Entry {
  readonly client: Promise<Client>;
  readonly userName: string | undefined;
  /** A client reconnects with the certificates it was opened with, so a reload must replace it. */
  readonly certificates: Certificates | undefined;
  idleTimer: Timer;
}

const maxClients = 32;
/** One user can have any number of tokens and addresses, and must not lock out the others. */
const maxClientsPerUser = 8;
const idleMs = 60_000;

export class ClientPool {
  readonly #options: ClientPoolOptions;
  readonly #entries = new Map<string, Entry>();
  #isClosed = false;

  constructor(options: ClientPoolOptions) {
    this.#options = options;
  }

  /** Returns a connected client that acts as the user, who is undefined if nobody signed in. */
  async get(user: ConsoleUser | undefined): Promise<Client> {
    // Requests still arrive during shutdown, and a leaked client would keep the process alive.
    if (this.#isClosed) throw new HighwaterError('CLOSED', 'this node is shutting down');
    const key = user === undefined ? '' : `${user.host} ${user.authorization}`;
    const certificates = this.#options.certificates?.current;
    if (this.#entries.get(key)?.certificates !== certificates) void this.#evict(key);
    let entry = this.#entries.get(key);
    if (entry === undefined) {
      const userName = user?.name;
      const own = [...this.#entries.values()].filter((other) => other.userName === userName);
      if (this.#entries.size >= maxClients || own.length >= maxClientsPerUser)
        throw new HighwaterError(
          'OVERLOADED',
          `the web console supports at most ${maxClients} sessions at a time, and ${maxClientsPerUser} per user; try again in a minute`,
        );
      const client = this.#options.connect(user, certificates);
      entry = { client, userName, certificates, idleTimer: this.#startIdleTimer(key) };
      this.#entries.set(key, entry);
    } else {
      entry.idleTimer.cancel();
      entry.idleTimer = this.#startIdleTimer(key);
    }
    try {
      return await entry.client;
    } catch (caught) {
      // Otherwise this timer would close the client that the next request opens.
      entry.idleTimer.cancel();
      if (this.#entries.get(key) === entry) this.#entries.delete(key);
      throw caught;
    }
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    await Promise.all([...this.#entries.keys()].map((key) => this.#evict(key)));
  }

  #startIdleTimer(key: string): Timer {
    return this.#options.clock.after(idleMs, () => void this.#evict(key));
  }

  async #evict(key: string): Promise<void> {
    const entry = this.#entries.get(key);
    this.#entries.delete(key);
    entry?.idleTimer.cancel();
    const client = await entry?.client.catch(() => undefined);
    await client?.close();
  }
}
