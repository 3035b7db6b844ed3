/**
 * The web console's connections to its own cluster. Each user gets a separate client, so that the
 * brokers enforce that user's permissions. Clients are opened on demand and closed when idle.
 */
import { HighwaterError } from '../../../proto/model/errors.ts';
import type { Clock, Timer } from '../../../proto/runtime/clock.ts';
import type { Certificates, NodeCertificates } from '../../security/certificates.ts';
import type { ConsoleClient } from './console-client.ts';

export interface ClientPoolOptions<Client> {
  readonly clock: Clock;
  /** Undefined if TLS is off. */
  readonly certificates: NodeCertificates | undefined;
  connect(
    authorization: string | undefined,
    certificates: Certificates | undefined,
  ): Promise<Client>;
}

interface Entry<Client> {
  readonly client: Promise<Client>;
  /** A client reconnects with the certificates it was opened with, so a reload must replace it. */
  readonly certificates: Certificates | undefined;
  idleTimer: Timer;
}

const maxClients = 8;
const idleMs = 60_000;

export class ClientPool<Client extends ConsoleClient = ConsoleClient> {
  readonly #options: ClientPoolOptions<Client>;
  readonly #entries = new Map<string, Entry<Client>>();
  #isClosed = false;

  constructor(options: ClientPoolOptions<Client>) {
    this.#options = options;
  }

  /** Returns a connected client that signs in with the credentials in an `authorization` header. */
  async get(authorization: string | undefined): Promise<Client> {
    // Requests still arrive during shutdown, and a leaked client would keep the process alive.
    if (this.#isClosed) throw new HighwaterError('CLOSED', 'this node is shutting down');
    const key = authorization ?? '';
    const certificates = this.#options.certificates?.current;
    if (this.#entries.get(key)?.certificates !== certificates) void this.#evict(key);
    let entry = this.#entries.get(key);
    if (entry === undefined) {
      if (this.#entries.size >= maxClients)
        throw new HighwaterError(
          'OVERLOADED',
          `the web console supports at most ${maxClients} different users at a time`,
        );
      const client = this.#options.connect(authorization, certificates);
      entry = { client, certificates, idleTimer: this.#startIdleTimer(key) };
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
