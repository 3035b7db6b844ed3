/**
 * Client-side workarounds that depend on the internals of grpc-js 1.14 (see README.md). Private
 * fields are feature-detected: if one is missing, the library's default behaviour applies.
 */
import {
  CallCredentials,
  type Channel,
  type ChannelCredentials,
  type ChannelInterface,
} from '@grpc/grpc-js';
import { type Address, isIpAddress } from '../../../model/network/host-port.ts';
import type { Clock } from '../../../runtime/clock.ts';
import type { DnsResolver } from '../../../runtime/node/dns-resolver.ts';
import type { WindowSession } from '../receive-window.ts';
import { type ClosingSocket, deferDestroyOnDeno, linger } from './http2-teardown.ts';

/** A raw call, without the Node streams that grpc-js adds, which would read 16 messages ahead. */
export type GrpcCall = ReturnType<ChannelInterface['createCall']>;

interface SecureConnector {
  readonly connectionOptions?: { servername?: string };
}

interface CredentialsInternals {
  _createSecureConnector?(...args: readonly unknown[]): SecureConnector;
}

/** The part of `ClientHttp2Session` that is used here. */
export interface ClientSession extends WindowSession {
  request(...args: readonly unknown[]): NodeJS.EventEmitter;
  destroy(...args: readonly unknown[]): void;
}

type ClientSocket = ClosingSocket & { readonly bytesRead?: number };

export interface Connections {
  /** The total of the open sockets, including their handshakes. */
  receivedBytes(): number;
  end(): void;
}

interface Transport {
  readonly session?: ClientSession;
  /** Fails the open calls as if the connection were lost. The next call reconnects. */
  handleDisconnect?(): void;
}

interface Connector {
  /** `address` is passed on to `net.connect`. */
  connect(address: object, ...others: readonly unknown[]): Promise<Transport>;
  tcpConnect?(...args: readonly unknown[]): Promise<ClientSocket>;
}

interface Resolver {
  readonly port?: number;
  lookup?(host: string): Promise<Address[]>;
}

interface ChannelInternals {
  readonly internalChannel?: {
    readonly resolvingLoadBalancer?: { readonly innerResolver?: Resolver };
    readonly subchannelPool?: {
      getOrCreateSubchannel?(...args: readonly unknown[]): { readonly connector?: Connector };
    };
  };
}

const failingCredentials = CallCredentials.createFromMetadataGenerator((_call, fail) =>
  fail(new Error('the call was cancelled')),
);

/**
 * Keeps a finished call from being sent. If a call is cancelled within a few microtasks of its
 * start, grpc-js reports it as ended and then sends it anyway. It fetches the call's credentials
 * first, so failing those stops it.
 */
export function preventLateStart(call: GrpcCall): void {
  call.setCredentials(failingCredentials);
}

/**
 * Whether any of the call may have left this process. A call gets its auth context when it becomes
 * an HTTP/2 stream. This requires the channel's retry buffer to be off, because a buffered message
 * would not commit the call to a connection.
 */
export function wasSent(call: GrpcCall): boolean {
  return call.getAuthContext() !== null;
}

/** Stops grpc-js from sending an IP address as the TLS server name, which Node warns about. */
export function omitIpServerName(credentials: ChannelCredentials): void {
  const internals = credentials as unknown as CredentialsInternals;
  const create = internals._createSecureConnector?.bind(credentials);
  if (create === undefined) return;
  internals._createSecureConnector = (...args) => {
    const connector = create(...args);
    const { connectionOptions } = connector;
    // The certificate is then checked against the host, which is the same address.
    if (isIpAddress(connectionOptions?.servername ?? '')) delete connectionOptions?.servername;
    return connector;
  };
}

/**
 * Makes a channel use a shared resolver, so that it can benefit from a slow lookup that an earlier
 * channel started. Call this before the channel's first call.
 */
export function useDnsResolver(channel: Channel, dns: DnsResolver): void {
  const { internalChannel } = channel as unknown as ChannelInternals;
  const resolver = internalChannel?.resolvingLoadBalancer?.innerResolver;
  const port = resolver?.port;
  if (resolver?.lookup === undefined || port === undefined) return;
  resolver.lookup = async (host) =>
    (await dns.resolve(host)).map(({ address }) => ({ host: address, port }));
}

/**
 * Tracks a channel's sockets and connection attempts, so that they can be ended.
 * Otherwise, an unresponsive peer would keep them, and the process, alive after the channel closes.
 * `onSession` gets each new connection before its first call.
 */
export function trackConnections(
  channel: Channel,
  clock: Clock,
  onSession: (session: ClientSession) => void,
): Connections {
  const pool = (channel as unknown as ChannelInternals).internalChannel?.subchannelPool;
  const find = pool?.getOrCreateSubchannel?.bind(pool);
  if (pool === undefined || find === undefined)
    return { receivedBytes: () => 0, end: () => undefined };
  const tracked = new WeakSet<Connector>();
  const attempts = new Set<AbortController>();
  const sockets = new Set<ClientSocket>();
  let isEnded = false;
  const track = (connector: Connector): void => {
    tracked.add(connector);
    trackSockets(connector, sockets);
    const connect = connector.connect.bind(connector);
    connector.connect = (address, ...others) => {
      if (isEnded)
        return Promise.reject(new Error('cannot start the gRPC call: the channel is closed'));
      const attempt = new AbortController();
      attempts.add(attempt);
      const connecting = connect({ ...address, signal: attempt.signal }, ...others);
      return connecting
        .then((transport) => {
          if (transport.session === undefined) return transport;
          deferDestroyOnDeno(transport.session);
          onSession(transport.session);
          return reconnectWhenOutOfStreamIds(transport);
        })
        .finally(() => attempts.delete(attempt));
    };
  };
  pool.getOrCreateSubchannel = (...args) => {
    const subchannel = find(...args);
    const { connector } = subchannel;
    if (connector !== undefined && !tracked.has(connector)) track(connector);
    return subchannel;
  };
  return {
    receivedBytes: () => [...sockets].reduce((sum, { bytesRead = 0 }) => sum + bytesRead, 0),
    end() {
      isEnded = true;
      for (const attempt of attempts) attempt.abort();
      for (const socket of sockets) linger(socket, clock);
    },
  };
}

/**
 * An HTTP/2 connection has IDs for 2^30 calls: twelve days at 1,000 per second. grpc-js keeps an
 * exhausted connection and fails every call on it, so force a reconnect.
 */
function reconnectWhenOutOfStreamIds(transport: Transport): Transport {
  const { session } = transport;
  if (session === undefined) return transport;
  const request = session.request.bind(session);
  const onError = ({ code }: NodeJS.ErrnoException): void => {
    if (code === 'ERR_HTTP2_OUT_OF_STREAMS') transport.handleDisconnect?.();
  };
  session.request = (...args) => request(...args).on('error', onError);
  return transport;
}

/** Pings at once, and reports the duration of that and every later ping, such as the keepalives. */
export function timePings(
  session: ClientSession,
  clock: Clock,
  record: (ms: number) => void,
): void {
  const ping = session.ping?.bind(session);
  if (ping === undefined) return;
  session.ping = (done) => {
    const sentMs = clock.now();
    return ping((error) => {
      if (!error) record(clock.now() - sentMs);
      done(error);
    });
  };
  try {
    session.ping(() => undefined);
  } catch {
    // The session has already closed, or this runtime cannot ping. Nothing is measured then.
  }
}

/** Reports the response bytes of every call on a connection as they are read. */
export function countResponseBytes(session: ClientSession, count: (bytes: number) => void): void {
  const request = session.request.bind(session);
  session.request = (...args) => request(...args).on('data', ({ length }: Buffer) => count(length));
}

/** Keeps a connector's sockets in `sockets` while they are open. */
function trackSockets(connector: Connector, sockets: Set<ClientSocket>): void {
  const connect = connector.tcpConnect?.bind(connector);
  if (connect === undefined) return;
  connector.tcpConnect = async (...args) => {
    const socket = await connect(...args);
    sockets.add(socket);
    socket.once('close', () => sockets.delete(socket));
    return socket;
  };
}
