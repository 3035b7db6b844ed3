/**
 * The client's connections: one channel per address and purpose, opened on first use, plus more
 * when a channel carries too many streams. Produce and fetch traffic never share a connection,
 * because bulk data in both directions can deadlock HTTP/2 flow control.
 *
 * A hung TCP connection reports no error, so an unresponsive channel is dropped and replaced.
 */

import { metadataService } from '../../proto/generated/highwater/v1/metadata.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import type { NodeId } from '../../proto/model/ids.ts';
import { type Address, formatHostPort } from '../../proto/model/network/host-port.ts';
import { isMisdirected, targetHeaders } from '../../proto/rpc/call-target.ts';
import type { Random } from '../../proto/runtime/random.ts';
import type {
  CallOptions,
  RpcChannel,
  RpcConnector,
  RpcHeaders,
  RpcStream,
  RpcStreamHandlers,
  StreamMethod,
  UnaryMethod,
} from '../../proto/runtime/rpc.ts';
import type { LogRuntime } from '../client-log.ts';
import type { Tracing } from '../tracing.ts';
import type { MeasuresDistance } from './distance.ts';
import { defaultProbeTimeoutMs, probeBroker } from './liveness.ts';

/** The client's access to the outside world. The simulator supplies its own. */
export interface ClientRuntime extends LogRuntime, MeasuresDistance {
  readonly random: Random;
  readonly connector: RpcConnector;
  /** Set if the application uses OpenTelemetry. */
  readonly tracing?: Tracing | undefined;
  /** Whether the connector uses TLS. */
  readonly isEncrypted?: boolean;
  /** Whether the connector presents a client certificate. */
  readonly hasCertificate?: boolean;
  /** Throws if a test framework has stopped the timers on which the connector depends. */
  readonly checkTimers?: () => void;
}

/** `produce` and `fetch` carry records; `control` carries everything else. */
type ChannelPurpose = 'control' | 'produce' | 'fetch';

export class ConnectionPool {
  /** Sent with every request. */
  readonly headers: RpcHeaders;
  readonly #connector: RpcConnector;
  readonly #channels = new Map<string, SharedChannel>();
  readonly #dedicated = new Set<RpcChannel>();
  readonly #closing = new Set<Promise<void>>();
  /** Channels with a health probe in flight. */
  readonly #probing = new Set<RpcChannel>();
  #cluster: KnownCluster = { clusterId: '', brokers: new Map() };
  #isClosed = false;

  constructor(connector: RpcConnector, headers: RpcHeaders) {
    this.#connector = connector;
    this.headers = headers;
  }

  /** Throws CLOSED once the client is closed. */
  checkOpen(): void {
    if (this.#isClosed) throw new HighwaterError('CLOSED', 'the client is closed');
  }

  /** Returns a shared channel to the address. Throws CLOSED once the client is closed. */
  channel(address: string, purpose: ChannelPurpose): RpcChannel {
    return this.shared(address, purpose).channel;
  }

  /** Returns the first shared channel with capacity for another stream, opening one if needed. */
  shared(address: string, purpose: ChannelPurpose): SharedChannel {
    this.checkOpen();
    for (let index = 0; ; index++) {
      const key = `${purpose} ${address} ${index}`;
      const shared = this.#channels.getOrInsertComputed(
        key,
        () => new SharedChannel(this.#connect(address, purpose), this.headers),
      );
      if (!shared.isFull) return shared;
    }
  }

  /**
   * Makes a unary call on the shared control channel. A timeout triggers a health probe: a channel
   * whose handshake went to a powered-off machine never recovers.
   */
  async call<Request, Response>(
    address: string,
    method: UnaryMethod<Request, Response>,
    request: Request,
    options: Omit<CallOptions, 'headers'>,
  ): Promise<Response> {
    const channel = this.channel(address, 'control');
    try {
      return await channel.unary(method, request, { ...options, headers: this.headers });
    } catch (caught) {
      const error = HighwaterError.from(caught);
      if (error.code === 'DEADLINE_EXCEEDED') void this.#dropIfUnresponsive(channel);
      throw this.toCallerError(address, error);
    }
  }

  /** Turns CLOSED into CONNECTION_LOST when only the channel was dropped, not the client closed. */
  toCallerError(address: string, error: HighwaterError): HighwaterError {
    if (error.code !== 'CLOSED' || this.#isClosed) return error;
    return new HighwaterError('CONNECTION_LOST', `the connection to ${address} was dropped`, {
      cause: error,
      outcome: error.outcome,
    });
  }

  /** Opens a dedicated channel. The caller closes it with `drop`. */
  openDedicated(address: string, purpose: ChannelPurpose): RpcChannel {
    const channel = this.#connect(address, purpose);
    this.#dedicated.add(channel);
    return channel;
  }

  /** Closes a channel. The next use of its address opens a new one. */
  drop(channel: RpcChannel): void {
    this.#dedicated.delete(channel);
    for (const [key, known] of this.#channels) {
      if (known.channel === channel) this.#channels.delete(key);
    }
    this.#close(channel);
  }

  /** Sets the cluster and brokers that later requests are addressed to. */
  setCluster(known: KnownCluster): void {
    this.#cluster = known;
  }

  /** Drops the shared channels to all other addresses. */
  keepOnly(addresses: readonly string[]): void {
    for (const { channel } of this.#channels.values())
      if (!addresses.includes(channel.address)) this.drop(channel);
  }

  /** Closes all channels, failing their calls with CLOSED. */
  async close(): Promise<void> {
    this.#isClosed = true;
    for (const { channel } of this.#channels.values()) this.#close(channel);
    for (const channel of this.#dedicated) this.#close(channel);
    this.#dedicated.clear();
    this.#channels.clear();
    await Promise.all(this.#closing);
  }

  /** A channel that reaches the wrong node is dropped, so that the host name is resolved again. */
  #connect(address: string, purpose: ChannelPurpose): RpcChannel {
    const channel: RpcChannel = addressedChannel(
      this.#connector.connect(address, purpose),
      () => this.#cluster,
      () => this.drop(channel),
    );
    return channel;
  }

  /** Probes first, so that one slow request does not fail the others on the same channel. */
  async #dropIfUnresponsive(channel: RpcChannel): Promise<void> {
    if (this.#probing.has(channel)) return;
    this.#probing.add(channel);
    const isAlive = await probeBroker(channel, this.headers, defaultProbeTimeoutMs);
    this.#probing.delete(channel);
    if (!isAlive) this.drop(channel);
  }

  #close(channel: RpcChannel): void {
    const closing = channel.close().finally(() => this.#closing.delete(closing));
    this.#closing.add(closing);
  }
}

/**
 * HTTP/2 silently queues streams beyond the peer's limit. A proxy may allow only the recommended
 * minimum of 100, and each stream's owner may need a second one for a health probe.
 */
const maxStreamsPerChannel = 100 / 2;

/** A channel shared by several streams. Counts the open streams and the messages they receive. */
export class SharedChannel {
  readonly channel: RpcChannel;
  readonly #headers: RpcHeaders;
  #streams = 0;
  #messagesReceived = 0;

  constructor(channel: RpcChannel, headers: RpcHeaders) {
    this.channel = channel;
    this.#headers = headers;
  }

  get isFull(): boolean {
    return this.#streams >= maxStreamsPerChannel;
  }

  /** Total across all streams. While this grows, the connection is alive. */
  get messagesReceived(): number {
    return this.#messagesReceived;
  }

  stream<Request, Response>(
    method: StreamMethod<Request, Response>,
    handlers: RpcStreamHandlers<Response>,
  ): RpcStream<Request> {
    const counted: RpcStreamHandlers<Response> = {
      ...handlers,
      onMessage: (message) => {
        this.#messagesReceived++;
        handlers.onMessage(message);
      },
      onClose: (error) => {
        this.#streams--;
        handlers.onClose(error);
      },
    };
    this.#streams++;
    return this.channel.stream(method, counted, { headers: this.#headers });
  }
}

/** The cluster ID and broker addresses from the latest metadata. */
interface KnownCluster {
  readonly clusterId: string;
  readonly brokers: ReadonlyMap<NodeId, Address>;
}

/**
 * Wraps a channel so that each request names the cluster and broker it is meant for. If a different
 * node receives it, `onMisdirected` runs before the caller sees the error, so that the retry uses a
 * new connection.
 */
function addressedChannel(
  channel: RpcChannel,
  known: () => KnownCluster,
  onMisdirected: () => void,
): RpcChannel {
  const { address } = channel;
  const addAddressee = (path: string, headers: RpcHeaders | undefined): RpcHeaders => {
    const { clusterId, brokers } = known();
    // Any node may serve metadata, or the client could never learn that an address changed owner.
    const candidates = path === metadataService.watchMetadata.path ? [] : [...brokers];
    const nodes = candidates
      .filter(([, broker]) => formatHostPort(broker) === address)
      .map(([node]) => node);
    return { ...headers, ...targetHeaders(clusterId, nodes) };
  };
  const checkMisdirected = (error: HighwaterError): HighwaterError => {
    if (!isMisdirected(error)) return error;
    onMisdirected();
    const { code, message, details, outcome } = error;
    return new HighwaterError(code, `${address}: ${message}`, { details, outcome });
  };
  return {
    address,
    unary: (method, request, options) =>
      channel
        .unary(method, request, { ...options, headers: addAddressee(method.path, options.headers) })
        .catch((caught: unknown) => Promise.reject(checkMisdirected(HighwaterError.from(caught)))),
    stream: (method, handlers, options) =>
      channel.stream(
        method,
        { ...handlers, onClose: (error) => handlers.onClose(error && checkMisdirected(error)) },
        { headers: addAddressee(method.path, options?.headers) },
      ),
    receivedBytes: () => channel.receivedBytes(),
    close: () => channel.close(),
  };
}
