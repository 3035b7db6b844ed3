/**
 * The channels of one client: one for each address and purpose, opened when first used, and more where very many
 * streams stay. Bulk in opposite directions never shares a connection, since that can dead-lock HTTP/2 windows.
 *
 * A channel in doubt is dropped whole: a TCP connection that hangs says nothing by itself, so whoever
 * waited in vain takes a fresh one instead of waiting longer on the old one.
 */
import { HighwaterError } from '../../proto/model/errors.ts';
import type { Clock } from '../../proto/runtime/clock.ts';
import type { Random } from '../../proto/runtime/random.ts';
import type {
  CallOptions,
  RpcChannel,
  RpcConnector,
  RpcHeaders,
  UnaryMethod,
} from '../../proto/runtime/rpc.ts';
import { addressedChannel, type KnownCluster } from './addressed-channel.ts';
import { answers, probeMs } from './probe.ts';
import { SharedChannel } from './shared-channel.ts';

/** What a client needs of the machine; a simulation gives its own. */
export interface ClientMachine {
  readonly clock: Clock;
  readonly random: Random;
  readonly connector: RpcConnector;
  /** The connector shows brokers a certificate, which they may refuse. */
  readonly hasCertificate?: boolean;
  /** Where to say what no call fails with. */
  readonly warn?: (text: string, about: { code: string; detail?: string }) => void;
}

/** `control` for questions and changes, `produce` for bulk to a broker, `fetch` for bulk from it. */
export type ChannelPurpose = 'control' | 'produce' | 'fetch';

export class BrokerChannels {
  /** Sent with every call: the bearer token, the client's name. */
  readonly headers: RpcHeaders;
  readonly #connector: RpcConnector;
  readonly #channels = new Map<string, SharedChannel>();
  readonly #own = new Set<RpcChannel>();
  readonly #closing = new Set<Promise<void>>();
  /** Those that are asked at present whether anybody is there. */
  readonly #inDoubt = new Set<RpcChannel>();
  #known: KnownCluster = { clusterId: '', brokers: new Map() };
  #isClosed = false;

  constructor(connector: RpcConnector, headers: RpcHeaders) {
    this.#connector = connector;
    this.headers = headers;
  }

  /** Throws CLOSED once the client is closed. */
  checkOpen(): void {
    if (this.#isClosed) throw new HighwaterError('CLOSED', 'the client is closed');
  }

  /** The channel to an address. Throws CLOSED once the client is closed. */
  to(address: string, purpose: ChannelPurpose): RpcChannel {
    return this.shared(address, purpose).channel;
  }

  /** The first channel to an address that has room for one more stream. Throws CLOSED once the client is closed. */
  shared(address: string, purpose: ChannelPurpose): SharedChannel {
    this.checkOpen();
    for (let number = 0; ; number++) {
      const key = `${purpose} ${address} ${number}`;
      let shared = this.#channels.get(key);
      if (shared === undefined) {
        shared = new SharedChannel(this.#connect(address, purpose), this.headers);
        this.#channels.set(key, shared);
      }
      if (!shared.isFull) return shared;
    }
  }

  /**
   * A call on the shared channel. If the channel is dropped under it, by somebody who found it dead,
   * that is a lost connection to this caller. Without an answer in time the channel is in doubt: it may
   * be one whose handshake met a machine without power, and such a channel answers nobody any more.
   */
  async ask<Request, Response>(
    address: string,
    method: UnaryMethod<Request, Response>,
    request: Request,
    options: Omit<CallOptions, 'headers'>,
  ): Promise<Response> {
    const channel = this.to(address, 'control');
    try {
      return await channel.unary(method, request, { ...options, headers: this.headers });
    } catch (caught) {
      const error = HighwaterError.from(caught);
      if (error.code === 'DEADLINE_EXCEEDED') void this.#doubt(channel);
      throw this.failureAt(address, error);
    }
  }

  /** What a call on a shared channel has failed with, for its caller: CLOSED only if the client is. */
  failureAt(address: string, error: HighwaterError): HighwaterError {
    if (error.code !== 'CLOSED' || this.#isClosed) return error;
    return new HighwaterError('CONNECTION_LOST', `${address} was given up`, {
      cause: error,
      outcome: error.outcome,
    });
  }

  /** A channel of its own, for a flow that must not share one; closed by `drop`. */
  open(address: string, purpose: ChannelPurpose): RpcChannel {
    const channel = this.#connect(address, purpose);
    this.#own.add(channel);
    return channel;
  }

  /** Closes a channel that is in doubt; the next use of the address opens another. */
  drop(channel: RpcChannel): void {
    this.#own.delete(channel);
    for (const [key, known] of this.#channels) {
      if (known.channel === channel) this.#channels.delete(key);
    }
    this.#close(channel);
  }

  /** Calls from here on are meant for these. */
  expect(known: KnownCluster): void {
    this.#known = known;
  }

  /** Drops the shared channels to all other addresses. */
  keepOnly(addresses: readonly string[]): void {
    for (const { channel } of this.#channels.values())
      if (!addresses.includes(channel.address)) this.drop(channel);
  }

  /** Ends every call with CLOSED. Always returns. */
  async close(): Promise<void> {
    this.#isClosed = true;
    for (const { channel } of this.#channels.values()) this.#close(channel);
    for (const channel of this.#own) this.#close(channel);
    this.#own.clear();
    this.#channels.clear();
    await Promise.all(this.#closing);
  }

  /** One that leads to somebody else is dropped: the next looks the name up again. */
  #connect(address: string, purpose: ChannelPurpose): RpcChannel {
    const channel: RpcChannel = addressedChannel(
      this.#connector.connect(address, purpose),
      () => this.#known,
      () => this.drop(channel),
    );
    return channel;
  }

  /** A broker that is only slow with one call keeps its channel, and the other calls on it. */
  async #doubt(channel: RpcChannel): Promise<void> {
    if (this.#inDoubt.has(channel)) return;
    this.#inDoubt.add(channel);
    const isAlive = await answers(channel, this.headers, probeMs);
    this.#inDoubt.delete(channel);
    if (!isAlive) this.drop(channel);
  }

  #close(channel: RpcChannel): void {
    const closing = channel.close().finally(() => this.#closing.delete(closing));
    this.#closing.add(closing);
  }
}
