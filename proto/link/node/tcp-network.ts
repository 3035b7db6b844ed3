/**
 * The TCP transport for peer links. With credentials it requires mutual TLS 1.2 or later, with
 * certificates signed by the cluster's CA.
 *
 * Peers are fully trusted, but the same CA may also sign client certificates. Every node acts as a
 * TLS server, so a certificate restricted to client use is rejected. If the CA is known to be
 * shared with clients, so is a certificate without an extended key usage. Only `peerNames` can keep
 * out the servers of other systems that use the same CA.
 */

import { X509Certificate } from 'node:crypto';
import net from 'node:net';
import tls from 'node:tls';
import { HighwaterError } from '../../model/errors.ts';
import { limits } from '../../model/limits/limits.ts';
import { formatHostPort, isIpAddress } from '../../model/network/host-port.ts';
import type { Clock } from '../../runtime/clock.ts';
import type { PeerAddress } from '../../runtime/link.ts';
import type { Logger } from '../../runtime/logger.ts';
import { type ConnectionLimits, limitConnections } from '../../runtime/node/connection-limits.ts';
import { DnsResolver } from '../../runtime/node/dns-resolver.ts';
import {
  describeCertificateError,
  formatRemoteAddress,
  tlsServerOptions,
} from '../../runtime/node/tls.ts';
import type { Wire, WireHandlers, WireListener, WireNetwork } from '../wire.ts';
import { hasPeerName } from './certificate-checks.ts';
import { readDirectly, TcpWire } from './tcp-wire.ts';

/** A node's TLS identity and trusted CA, in PEM format. */
export interface LinkCredentials {
  readonly key: string | Buffer;
  readonly cert: string | Buffer;
  /** The CA that signs the certificates of the cluster's nodes. */
  readonly ca: string | Buffer;
  /** The name to verify in peer certificates. Defaults to the dialled host. */
  readonly servername?: string;
}

export interface TcpNetworkOptions {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly credentials?: LinkCredentials;
  /**
   * The CA also signs client certificates, so peer certificates must explicitly allow server use.
   */
  readonly isSharedWithClients?: boolean;
  /** Unless this is empty, a peer certificate must have one of these names. */
  readonly peerNames?: readonly string[];
  /** Overrides the defaults in proto/model/limits/limits.ts. */
  readonly connectionLimits?: Pick<ConnectionLimits, 'maxConnections' | 'maxConnectionsPerAddress'>;
}

export interface TcpNetwork extends WireNetwork {
  /** Replaces the credentials for new connections. Does nothing on a plaintext network. */
  renew(credentials: LinkCredentials): void;
}

export function createTcpNetwork(initialOptions: TcpNetworkOptions): TcpNetwork {
  let options = initialOptions;
  const servers = new Set<tls.Server>();
  const lookup = createLookup(new DnsResolver(initialOptions.clock, initialOptions.logger));
  return {
    listen: (host, port, accept) => {
      const server = createServer(options, accept);
      if (server instanceof tls.Server) {
        servers.add(server);
        server.once('close', () => servers.delete(server));
      }
      return listen(server, options, { host, port });
    },
    dial: (to, handlers) => dial(options, to, handlers, lookup),
    renew(credentials) {
      if (options.credentials === undefined) return;
      for (const server of servers) server.setSecureContext(secureOptions(credentials));
      // Store them last. If a server rejects them above, later dials must not use them and throw.
      options = { ...options, credentials };
    },
  };
}

type Accept = (wire: Wire) => WireHandlers;

function listen(
  server: net.Server,
  { clock, logger, connectionLimits: bounds }: TcpNetworkOptions,
  target: { readonly host: string; readonly port: number },
): Promise<WireListener> {
  const connections = limitConnections(server, {
    maxConnections: limits.maxLinkConnections,
    maxConnectionsPerAddress: limits.maxLinkConnectionsPerAddress,
    ...bounds,
    name: 'link',
    clock,
    logger,
  });
  const handshakes = trackHandshakes(server);
  return new Promise((resolve, reject) => {
    server.once('error', (error) => {
      const text = `cannot listen on ${formatHostPort(target)}: ${error.message}`;
      reject(new HighwaterError('INVALID_CONFIG', text, { cause: error }));
    });
    server.listen(target.port, target.host, () => {
      server.removeAllListeners('error');
      server.on('error', (error) => connections.onAcceptFailed(error));
      const address = server.address();
      const port = typeof address === 'object' && address !== null ? address.port : target.port;
      const close = (): Promise<void> => {
        server.close();
        for (const socket of handshakes.values()) socket.destroy();
        return new Promise((closed) => {
          clock.soon(closed);
        });
      };
      resolve({ port, close });
    });
  });
}

/**
 * Tracks sockets during their TLS handshake, so that closing the listener can destroy them. They
 * would otherwise keep the process alive until the handshake times out.
 */
function trackHandshakes(server: net.Server): ReadonlyMap<string, net.Socket> {
  const unfinished = new Map<string, net.Socket>();
  if (!(server instanceof tls.Server)) return unfinished;
  // The TLS socket is a different object from the accepted one, so match them by address.
  const socketKey = (socket: net.Socket): string =>
    `${socket.localAddress} ${formatRemoteAddress(socket)}`;
  server.on('connection', (socket: net.Socket) => {
    const id = socketKey(socket);
    unfinished.set(id, socket);
    socket.once('close', () => {
      if (unfinished.get(id) === socket) unfinished.delete(id);
    });
  });
  server.on('secureConnection', (socket) => unfinished.delete(socketKey(socket)));
  return unfinished;
}

function createServer(options: TcpNetworkOptions, accept: Accept): net.Server {
  const { clock, credentials } = options;
  const wrap = (socket: net.Socket): TcpWire =>
    new TcpWire(socket, clock, { remote: formatRemoteAddress(socket), isOpen: true });
  const onSocket = (socket: net.Socket): void => {
    const wire = wrap(socket);
    wire.setHandlers(accept(wire));
    wire.readChunks();
  };
  if (credentials === undefined) return net.createServer({ noDelay: true }, onSocket);
  const reject = (socket: net.Socket, reason: string): void => {
    // Pass the connection to the endpoint anyway, so that the rejection is logged.
    accept(wrap(socket)).onClose('mismatch', reason);
    socket.destroy();
  };
  const server = tls.createServer(
    {
      ...secureOptions(credentials),
      noDelay: true,
      requestCert: true,
      handshakeTimeout: limits.maxLinkHelloMs,
    },
    (socket) => {
      const problem = checkPeerCertificate(socket.getPeerCertificate(), options);
      if (problem === undefined) onSocket(socket);
      else reject(socket, problem);
    },
  );
  server.on('tlsClientError', (error, socket) => {
    // Handshakes aborted by closing the listener are not rejections.
    if (server.listening) reject(socket, describeCertificateError(socket) ?? error.message);
    else socket.destroy();
  });
  return server;
}

/** Explains why a certificate from the right CA is not a node's, or returns undefined. */
function checkPeerCertificate(
  certificate: tls.PeerCertificate,
  { isSharedWithClients = false, peerNames = [] }: TcpNetworkOptions,
): string | undefined {
  if (!(allowsServerAuth(certificate) ?? !isSharedWithClients))
    return 'the peer certificate lacks the serverAuth extended key usage';
  if (hasPeerName(new X509Certificate(certificate.raw), peerNames)) return undefined;
  return `the names of the peer certificate (${certificate.subjectaltname ?? 'none'}) are not in tls-peer-names`;
}

/** `serverAuth` and `anyExtendedKeyUsage`. */
const serverAuthOids = ['1.3.6.1.5.5.7.3.1', '2.5.29.37.0'];

/** Returns undefined if the certificate has no extended key usage. */
function allowsServerAuth({ ext_key_usage: uses }: tls.PeerCertificate): boolean | undefined {
  return uses?.some((use) => serverAuthOids.includes(use));
}

/**
 * Node abandons each address of a host but the last after this long. Its default of 250 ms would
 * never reach a more distant peer whose last address does not work.
 */
const addressAttempts = { autoSelectFamily: true, autoSelectFamilyAttemptTimeout: 500 };

function dial(
  options: TcpNetworkOptions,
  to: PeerAddress,
  handlers: WireHandlers,
  lookup: net.LookupFunction,
): Wire {
  const { clock, credentials } = options;
  const target = { host: to.host, port: to.port, lookup, ...addressAttempts };
  const state = { remote: formatHostPort(to), isOpen: false };
  if (credentials === undefined) {
    let wire: TcpWire | undefined;
    const socket = net.connect({ ...target, noDelay: true, onread: readDirectly(() => wire) });
    const plain = new TcpWire(socket, clock, state);
    wire = plain;
    plain.setHandlers(handlers);
    socket.once('connect', () => plain.opened());
    return plain;
  }
  const secured = { ...secureOptions(credentials), ...sniOptions(credentials, to.host) };
  const socket = tls.connect({ ...target, ...secured });
  socket.setNoDelay(true);
  const wire = new TcpWire(socket, clock, state);
  wire.setHandlers(handlers);
  wire.readChunks();
  socket.once('secureConnect', () => wire.opened());
  return wire;
}

/** Returns all addresses of a host, as `autoSelectFamily` requires. */
function createLookup(lookups: DnsResolver): net.LookupFunction {
  return (host, { hints }, callback) => {
    lookups.resolve(host, hints).then(
      (addresses) => callback(null, addresses),
      (error: NodeJS.ErrnoException) => callback(error, []),
    );
  };
}

function secureOptions(credentials: LinkCredentials): tls.SecureContextOptions & {
  readonly rejectUnauthorized: true;
} {
  const { key, cert, ca } = credentials;
  return { key, cert, ca, ...tlsServerOptions, rejectUnauthorized: true };
}

/** SNI does not allow IP addresses. The certificate's name is verified either way. */
function sniOptions(credentials: LinkCredentials, host: string): { readonly servername?: string } {
  const name = credentials.servername ?? host;
  return isIpAddress(name) ? {} : { servername: name };
}
