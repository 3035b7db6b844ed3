/**
 * Clients of the own cluster, for what the dashboard shows and this node does not hold: records that
 * another broker leads, groups that another one coordinates. Each reader's token gets a client of its
 * own, so the brokers decide what it may see. Opened when asked for, closed when not asked for.
 */
import { X509Certificate } from 'node:crypto';
import { type Client, openClient } from '../../../client/client.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import { type ClientTls, GrpcConnector } from '../../../proto/rpc/grpc/connector.ts';
import type { Clock, Timer } from '../../../proto/runtime/clock.ts';
import type { Random } from '../../../proto/runtime/random.ts';
import type { Certificates, NodeCertificates } from '../../security/certificates.ts';

export interface OwnClientsOptions {
  readonly clock: Clock;
  readonly random: Random;
  /** Absent where the cluster speaks without TLS. */
  readonly certificates: NodeCertificates | undefined;
  /** Where clients find brokers, the nearest first. */
  readonly brokers: () => readonly string[];
}

interface Kept {
  readonly client: Promise<Client>;
  /** What it goes on with whenever it connects again. */
  readonly certificates: Certificates | undefined;
  idle: Timer;
}

const clientsMax = 8;
const idleMs = 60_000;
const connectTimeoutMs = 3_000;

export class OwnClients {
  readonly #options: OwnClientsOptions;
  readonly #kept = new Map<string, Kept>();
  #isClosed = false;

  constructor(options: OwnClientsOptions) {
    this.#options = options;
  }

  /** The client of a token, connected. */
  async of(token: string | undefined): Promise<Client> {
    // Questions are taken a little longer, and a client that nobody closes would keep the process.
    if (this.#isClosed) throw new HighwaterError('CLOSED', 'this node stops');
    const key = token ?? '';
    const certificates = this.#options.certificates?.current;
    if (this.#kept.get(key)?.certificates !== certificates) this.#letGo(key);
    let kept = this.#kept.get(key);
    if (kept === undefined) {
      if (this.#kept.size >= clientsMax)
        throw new HighwaterError('OVERLOADED', 'too many readers look at this dashboard');
      const client = this.#open(token, certificates);
      kept = { client, certificates, idle: this.#restLater(key) };
      this.#kept.set(key, kept);
    } else {
      kept.idle.cancel();
      kept.idle = this.#restLater(key);
    }
    try {
      return await kept.client;
    } catch (caught) {
      // Its time would end the client that the next question opens.
      kept.idle.cancel();
      if (this.#kept.get(key) === kept) this.#kept.delete(key);
      throw caught;
    }
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    const all = [...this.#kept.values()];
    this.#kept.clear();
    for (const { idle } of all) idle.cancel();
    await Promise.all(
      all.map(({ client }) =>
        client.then(
          (opened) => opened.close(),
          () => undefined,
        ),
      ),
    );
  }

  #open(token: string | undefined, certificates: Certificates | undefined): Promise<Client> {
    const { clock, random, brokers } = this.#options;
    const connector = new GrpcConnector({
      clock,
      ...(certificates === undefined ? {} : { tls: () => tlsOf(certificates) }),
    });
    return openClient(
      { clock, random, connector },
      {
        brokers: brokers(),
        clientId: 'dashboard',
        connectTimeoutMs,
        ...(token === undefined ? {} : { token }),
      },
    );
  }

  #restLater(key: string): Timer {
    return this.#options.clock.after(idleMs, () => this.#letGo(key));
  }

  #letGo(key: string): void {
    const kept = this.#kept.get(key);
    this.#kept.delete(key);
    kept?.idle.cancel();
    void kept?.client.then(
      (client) => client.close(),
      () => undefined,
    );
  }
}

/** The node's own certificate, which nobody vouches for if it signed itself: then it is trusted as it is. */
function tlsOf({ certificate, key, authority }: Certificates): ClientTls {
  const own = new X509Certificate(certificate);
  const trusted = authority ?? (own.checkIssued(own) ? certificate : undefined);
  return { certificate, key, ...(trusted === undefined ? {} : { authority: trusted }) };
}
