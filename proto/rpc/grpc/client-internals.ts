/**
 * The places where a grpc-js channel has no public option for what Highwater needs (grpc-js 1.14). A connection that
 * is being made to somebody who does not answer, be it by TCP or TLS, outlives the channel that began it, and its
 * process with it. So does one that was made, until the server has closed its side too. And a server without a name is
 * asked for by its address, which TLS does not allow: Node warns of it. And each channel looks its name up by
 * itself, so that one that is given up for a slow resolver is followed by one that waits as long. And a connection that
 * has no numbers left for calls is kept, and fails each of them.
 *
 * Feature-detected: a grpc-js without these fields works as it does by itself.
 */
import type { Channel, ChannelCredentials } from '@grpc/grpc-js';
import { type Address, isIpAddress } from '../../model/host-port.ts';
import type { Clock } from '../../runtime/clock.ts';
import type { DnsResolver } from '../../runtime/node/dns-resolver.ts';
import { type ClosingSocket, linger } from './linger.ts';

interface SecureConnector {
  readonly connectionOptions?: { servername?: string };
}

interface CredentialsInternals {
  _createSecureConnector?(...given: readonly unknown[]): SecureConnector;
}

interface Transport {
  readonly session?: { request(...given: readonly unknown[]): NodeJS.EventEmitter };
  /** Ends its calls as a lost connection does; the next call makes another. */
  handleDisconnect?(): void;
}

interface Connector {
  /** The address is what `net.connect` is given. */
  connect(address: object, ...others: readonly unknown[]): Promise<Transport>;
  tcpConnect?(...given: readonly unknown[]): Promise<ClosingSocket>;
}

interface Resolver {
  readonly port?: number;
  lookup?(host: string): Promise<Address[]>;
}

interface ChannelInternals {
  readonly internalChannel?: {
    readonly resolvingLoadBalancer?: { readonly innerResolver?: Resolver };
    readonly subchannelPool?: {
      getOrCreateSubchannel?(...given: readonly unknown[]): { readonly connector?: Connector };
    };
  };
}

/** Asks servers for a name only where they have one. */
export function omitAddressNames(credentials: ChannelCredentials): void {
  const internals = credentials as unknown as CredentialsInternals;
  const create = internals._createSecureConnector?.bind(credentials);
  if (create === undefined) return;
  internals._createSecureConnector = (...given) => {
    const connector = create(...given);
    const { connectionOptions } = connector;
    // The certificate is compared with the host then, which is the same.
    if (isIpAddress(connectionOptions?.servername ?? '')) delete connectionOptions?.servername;
    return connector;
  };
}

/** Lets a channel that has had no call yet find the addresses of its name by these. */
export function shareLookups(channel: Channel, lookups: DnsResolver): void {
  const { internalChannel } = channel as unknown as ChannelInternals;
  const resolver = internalChannel?.resolvingLoadBalancer?.innerResolver;
  const port = resolver?.port;
  if (resolver?.lookup === undefined || port === undefined) return;
  resolver.lookup = async (host) =>
    (await lookups.resolve(host)).map(({ address }) => ({ host: address, port }));
}

/** Follows the connections that a channel makes. The result ends them, and those that would begin. */
export function followConnections(channel: Channel, clock: Clock): () => void {
  const pool = (channel as unknown as ChannelInternals).internalChannel?.subchannelPool;
  const find = pool?.getOrCreateSubchannel?.bind(pool);
  if (pool === undefined || find === undefined) return () => undefined;
  const followed = new WeakSet<Connector>();
  const attempts = new Set<AbortController>();
  const sockets = new Set<ClosingSocket>();
  let isEnded = false;
  const follow = (connector: Connector): void => {
    followed.add(connector);
    followSockets(connector, sockets);
    const connect = connector.connect.bind(connector);
    connector.connect = (address, ...others) => {
      if (isEnded) return Promise.reject(new Error('the channel is closed'));
      const attempt = new AbortController();
      attempts.add(attempt);
      const connecting = connect({ ...address, signal: attempt.signal }, ...others);
      return connecting.then(endWhenUsedUp).finally(() => attempts.delete(attempt));
    };
  };
  pool.getOrCreateSubchannel = (...given) => {
    const subchannel = find(...given);
    const { connector } = subchannel;
    if (connector !== undefined && !followed.has(connector)) follow(connector);
    return subchannel;
  };
  return () => {
    isEnded = true;
    for (const attempt of attempts) attempt.abort();
    for (const socket of sockets) linger(socket, clock);
  };
}

/** HTTP/2 has numbers for 2^30 calls on a connection: twelve days at a thousand a second. */
function endWhenUsedUp(transport: Transport): Transport {
  const { session } = transport;
  if (session === undefined) return transport;
  const request = session.request.bind(session);
  const onError = ({ code }: NodeJS.ErrnoException): void => {
    if (code === 'ERR_HTTP2_OUT_OF_STREAMS') transport.handleDisconnect?.();
  };
  session.request = (...given) => request(...given).on('error', onError);
  return transport;
}

/** Keeps the sockets of a connector in the set for as long as they are open. */
function followSockets(connector: Connector, sockets: Set<ClosingSocket>): void {
  const connect = connector.tcpConnect?.bind(connector);
  if (connect === undefined) return;
  connector.tcpConnect = async (...given) => {
    const socket = await connect(...given);
    sockets.add(socket);
    socket.once('close', () => sockets.delete(socket));
    return socket;
  };
}
