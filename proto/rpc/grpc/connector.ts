/** The gRPC client: creates grpc-js channels and adapts their calls to ClientTransport. */
import {
  Channel,
  ChannelCredentials,
  type ChannelInterface,
  type ChannelOptions,
  connectivityState,
} from '@grpc/grpc-js';
import { HighwaterError } from '../../model/errors.ts';
import type { InvariantViolation } from '../../model/invariant.ts';
import { limits } from '../../model/limits/limits.ts';
import type { Clock } from '../../runtime/clock.ts';
import { type Logger, silentLogger } from '../../runtime/logger.ts';
import { DnsResolver } from '../../runtime/node/dns-resolver.ts';
import { validateCaCertificate } from '../../runtime/node/tls.ts';
import type { RpcBytes, RpcChannel, RpcConnector } from '../../runtime/rpc.ts';
import { CallChannel } from '../channel.ts';
import type { RpcStatus } from '../status.ts';
import type { ClientTransport, ClientTransportListener, OutgoingCall } from '../transport.ts';
import { fromGrpcStatus, headersToMetadata, toGrpcStatusCode } from './metadata.ts';
import { ReceiveWindow } from './receive-window.ts';
import { ServerRoundTrips } from './round-trips.ts';
import {
  type ClientSession,
  countResponseBytes,
  type GrpcCall,
  omitIpServerName,
  preventLateStart,
  timePings,
  trackConnections,
  useDnsResolver,
  wasSent,
} from './shims/client-internals.ts';
import { type DirectStream, findHttp2Stream, writeDirectly } from './shims/direct-write.ts';
import { resetSoon } from './shims/http2-teardown.ts';
import { answerPingsWithData } from './shims/keepalive.ts';
import { ropeSupport, toGrpcMessage, verifyRopeSupport } from './shims/rope.ts';
import { maxTimeoutMs } from './shims/timeouts.ts';

/** TLS settings of a client. Certificates and keys are PEM contents, not file paths. */
export interface ClientTls {
  /** CA certificates for verifying the server. Defaults to Node's trusted CAs. */
  readonly ca?: string | Buffer | undefined;
  /** The client's certificate chain, for mutual TLS. */
  readonly cert?: string | Buffer | undefined;
  /** The private key of `cert`. */
  readonly key?: string | Buffer | undefined;
  /** The name to expect in the server's certificate. Defaults to the host being dialled. */
  readonly servername?: string | undefined;
}

export interface GrpcConnectorOptions {
  readonly clock: Clock;
  readonly logger?: Logger;
  /** Called before each new connection, so renewed certificates take effect. Omit for plaintext. */
  readonly tls?: () => ClientTls;
  /** The initial HTTP/2 receive window. Raise it only if bulk data flows in one direction. */
  readonly windowBytes?: number;
  readonly onInvariantViolation?: (violation: InvariantViolation) => void;
}

/** A grpc-js channel. Its TLS settings are fixed, so renewing them requires a new channel. */
interface OpenChannel {
  readonly channel: Channel;
  readonly tls: ClientTls | undefined;
  receivedBytes(): number;
  close(): void;
}

/** Opens channels over grpc-js. Every channel has a connection of its own. */
export class GrpcConnector implements RpcConnector {
  readonly roundTrips: ServerRoundTrips;
  readonly #options: GrpcConnectorOptions;
  readonly #logger: Logger;
  readonly #dns: DnsResolver;

  constructor(options: GrpcConnectorOptions) {
    this.#options = options;
    this.#logger = options.logger ?? silentLogger;
    this.#dns = new DnsResolver(options.clock, this.#logger);
    this.roundTrips = new ServerRoundTrips(options.clock);
    void verifyRopeSupport(this.#logger);
  }

  connect(address: string, purpose: string): RpcChannel {
    const { clock, tls, onInvariantViolation } = this.#options;
    let current = this.#openChannel(address, purpose, tls?.());
    return new CallChannel({
      address,
      clock,
      errorSink: { logger: this.#logger.with({ address, purpose }), onInvariantViolation },
      open: (call, listener) => {
        current = this.#refreshTls(address, purpose, current);
        return new GrpcClientTransport(current.channel, call, listener);
      },
      receivedBytes: () => current.receivedBytes(),
      closeConnection: () => {
        current.close();
        return Promise.resolve();
      },
    });
  }

  #openChannel(address: string, purpose: string, tls: ClientTls | undefined): OpenChannel {
    const credentials =
      tls === undefined ? ChannelCredentials.createInsecure() : createChannelCredentials(tls);
    omitIpServerName(credentials);
    const channel = new Channel(address, credentials, this.#channelOptions(tls));
    useDnsResolver(channel, this.#dns);
    const connections = trackConnections(channel, this.#options.clock, (session) =>
      this.#measure(session, address, purpose),
    );
    const close = (): void => {
      channel.close();
      connections.end();
    };
    return { channel, tls, close, receivedBytes: () => connections.receivedBytes() };
  }

  /**
   * Only a fetch connection's window grows. Its requests are small, so it cannot deadlock, and its
   * memory is limited by what the client has asked for.
   */
  #measure(session: ClientSession, address: string, purpose: string): void {
    const { clock } = this.#options;
    timePings(session, clock, (ms) => this.roundTrips.record(address, ms));
    if (purpose === 'fetch') {
      const window = new ReceiveWindow(session, clock);
      countResponseBytes(session, (bytes) => window.onData(bytes));
    }
    answerPingsWithData(session, clock, limits.rpcKeepaliveTimeoutMs);
  }

  /** Replaces the channel if its TLS settings changed, unless it is connected or connecting. */
  #refreshTls(address: string, purpose: string, current: OpenChannel): OpenChannel {
    if (current.tls === undefined) return current;
    const state = current.channel.getConnectivityState(false);
    if (state === connectivityState.READY || state === connectivityState.CONNECTING) return current;
    const tls = this.#options.tls?.() ?? current.tls;
    if (isSameTls(tls, current.tls)) return current;
    const next = this.#openChannel(address, purpose, tls);
    current.close();
    return next;
  }

  #channelOptions(tls: ClientTls | undefined): ChannelOptions {
    return {
      'grpc-node.flow_control_window': this.#options.windowBytes ?? limits.rpcWindowBytes,
      'grpc.max_receive_message_length': limits.maxRpcMessageBytes,
      'grpc.max_send_message_length': limits.maxRpcMessageBytes + batchSlackBytes,
      // Without it two channels with equal options share one connection.
      'grpc.use_local_subchannel_pool': 1,
      'grpc.enable_channelz': 0,
      'grpc.enable_retries': 0,
      // With -1, not even an empty message is buffered, so a write completes only when it is sent.
      'grpc.per_rpc_retry_buffer_size': -1,
      // Ignore `https_proxy` and similar variables. Like Kafka clients, connect to brokers
      // directly.
      'grpc.enable_http_proxy': 0,
      'grpc.service_config_disable_resolution': 1,
      'grpc.keepalive_time_ms': limits.rpcKeepaliveMs,
      'grpc.keepalive_timeout_ms': limits.rpcKeepaliveTimeoutMs,
      'grpc.keepalive_permit_without_calls': 1,
      'grpc.initial_reconnect_backoff_ms': minReconnectMs,
      'grpc.max_reconnect_backoff_ms': maxReconnectMs,
      // A restarted broker may have a new address. By default, grpc-js re-resolves only every 30 s.
      'grpc.dns_min_time_between_resolutions_ms': maxReconnectMs,
      ...(tls?.servername === undefined ? {} : { 'grpc.ssl_target_name_override': tls.servername }),
    };
  }
}

/** grpc-js sees a batch as one message, so the inner frame headers count towards its limit. */
const batchSlackBytes = 64 * 1024;
/** Pauses between attempts. They do not limit how long an attempt may take. */
const minReconnectMs = 50;
const maxReconnectMs = 1000;

export function isSameTls(a: ClientTls, b: ClientTls): boolean {
  const fields = ['ca', 'cert', 'key', 'servername'] as const;
  return a === b || fields.every((field) => String(a[field]) === String(b[field]));
}

/** Throws INVALID_CONFIG if the PEM data is invalid or the key does not match the certificate. */
export function createChannelCredentials({ ca, key, cert }: ClientTls): ChannelCredentials {
  const toBuffer = (pem: string | Buffer | undefined): Buffer | null =>
    typeof pem === 'string' ? Buffer.from(pem) : (pem ?? null);
  try {
    if (ca !== undefined) validateCaCertificate(ca);
    return ChannelCredentials.createSsl(toBuffer(ca), toBuffer(key), toBuffer(cert));
  } catch (cause) {
    throw new HighwaterError('INVALID_CONFIG', `invalid tls option: ${String(cause)}`, { cause });
  }
}

/** The caller's end of one call over a grpc-js channel. */
class GrpcClientTransport implements ClientTransport {
  readonly #call: GrpcCall;
  /** The call's HTTP/2 stream, if it is accessible once the first batch has been written. */
  #direct: DirectStream | undefined;
  #hasSent = false;

  constructor(channel: ChannelInterface, call: OutgoingCall, listener: ClientTransportListener) {
    const metadata = headersToMetadata(call.headers);
    const { timeoutMs = Number.POSITIVE_INFINITY } = call;
    const deadline = timeoutMs > maxTimeoutMs ? Number.POSITIVE_INFINITY : Date.now() + timeoutMs;
    this.#call = channel.createCall(call.path, deadline, null, null, null);
    this.#call.start(metadata, {
      onReceiveMetadata: () => listener.onOpen(),
      onReceiveMessage: (message: Buffer) => listener.onMessage(message),
      onReceiveStatus: (status) => {
        // grpc-js also cancels a call by itself, if the deadline has already passed at its start.
        preventLateStart(this.#call);
        listener.onStatus(fromGrpcStatus(status), wasSent(this.#call));
      },
    });
  }

  /** Cannot change between this check and the write, which happen in the same tick. */
  get canCoalesce(): boolean {
    return ropeSupport.isVerified;
  }

  write(batch: readonly RpcBytes[], done: () => void): void {
    if (this.#direct !== undefined) {
      writeDirectly(this.#direct, batch, done);
      return;
    }
    const sent = () => {
      // grpc-js has nothing queued after the first batch, so direct writes cannot overtake
      // anything.
      if (!this.#hasSent) this.#direct = findHttp2Stream(this.#call);
      this.#hasSent = true;
      done();
    };
    this.#call.sendMessageWithContext({ callback: sent }, toGrpcMessage(batch));
  }

  read(): void {
    this.#call.startRead();
  }

  halfClose(): void {
    this.#call.halfClose();
  }

  cancel(status: RpcStatus): void {
    preventLateStart(this.#call);
    const cancel = () => this.#call.cancelWithStatus(toGrpcStatusCode(status.code), status.message);
    const stream = findHttp2Stream(this.#call);
    // Without a stream, cancel right away so that none is created in the meantime.
    if (stream === undefined) cancel();
    else resetSoon(stream, cancel);
  }
}
