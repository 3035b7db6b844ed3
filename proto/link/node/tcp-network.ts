/**
 * Wires over TCP, or over TLS with certificates on both sides. With credentials every connection must
 * be TLS 1.2 or later and both ends must present a certificate of the cluster's own authority;
 * without them everything is plain.
 *
 * The authority may have signed clients as well, and who speaks here may do everything. A node is dialled too,
 * so its certificate serves as a server's: one that says it is for clients only is refused, and where clients are
 * known to have such certificates, so is one that says nothing.
 */
import net from 'node:net';
import tls from 'node:tls';
import { HighwaterError } from '../../model/errors.ts';
import { formatHostPort, isIpAddress } from '../../model/host-port.ts';
import { limits } from '../../model/limits.ts';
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
import { readDirectly, TcpWire } from './tcp-wire.ts';

/** What a node shows and what it trusts, as PEM. */
export interface LinkCredentials {
  readonly key: string | Buffer;
  readonly certificate: string | Buffer;
  /** The authority that signs the nodes of the cluster. */
  readonly authority: string | Buffer;
  /** The name that every node's certificate carries; without it the host that was dialled. */
  readonly serverName?: string;
}

export interface TcpNetworkOptions {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly credentials?: LinkCredentials;
  /** The authority signs clients as well: only a certificate that names a server's use is a node's. */
  readonly isSharedWithClients?: boolean;
  /** Where they differ from proto/model/limits.ts. */
  readonly connectionLimits?: Pick<ConnectionLimits, 'maxConnections' | 'maxConnectionsPerAddress'>;
}

export interface TcpNetwork extends WireNetwork {
  /** Connections made from here on use these; a plain network stays plain. */
  renew(credentials: LinkCredentials): void;
}

export function createTcpNetwork(given: TcpNetworkOptions): TcpNetwork {
  let options = given;
  const servers = new Set<tls.Server>();
  const lookup = lookupBy(new DnsResolver(given.clock, given.logger));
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
      // Last: with what a server has refused the next dial would throw.
      options = { ...options, credentials };
    },
  };
}

type Accept = (wire: Wire) => WireHandlers;

function listen(
  server: net.Server,
  { clock, logger, connectionLimits: bounds }: TcpNetworkOptions,
  at: { readonly host: string; readonly port: number },
): Promise<WireListener> {
  limitConnections(server, {
    maxConnections: limits.maxLinkConnections,
    maxConnectionsPerAddress: limits.maxLinkConnectionsPerAddress,
    ...bounds,
    name: 'link',
    logger,
  });
  const handshakes = unfinishedHandshakes(server);
  return new Promise((resolve, reject) => {
    server.once('error', (error) => {
      const text = `cannot listen on ${formatHostPort(at)}: ${error.message}`;
      reject(new HighwaterError('INVALID_CONFIG', text, { cause: error }));
    });
    server.listen(at.port, at.host, () => {
      server.removeAllListeners('error');
      server.on('error', (error) => {
        logger.warn('link-accept-failed', 'A connection could not be accepted.', {
          error: error.message,
        });
      });
      const address = server.address();
      const port = typeof address === 'object' && address !== null ? address.port : at.port;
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

/** They are no wires yet, so nobody else would end them, and each keeps the process alive until its time is up. */
function unfinishedHandshakes(server: net.Server): ReadonlyMap<string, net.Socket> {
  const unfinished = new Map<string, net.Socket>();
  if (!(server instanceof tls.Server)) return unfinished;
  // A secured socket is another object than the one that was accepted: only its ends are the same.
  const endsOf = (socket: net.Socket): string =>
    `${socket.localAddress} ${formatRemoteAddress(socket)}`;
  server.on('connection', (socket: net.Socket) => {
    const ends = endsOf(socket);
    unfinished.set(ends, socket);
    socket.once('close', () => {
      if (unfinished.get(ends) === socket) unfinished.delete(ends);
    });
  });
  server.on('secureConnection', (socket) => unfinished.delete(endsOf(socket)));
  return unfinished;
}

function createServer(options: TcpNetworkOptions, accept: Accept): net.Server {
  const { clock, credentials, isSharedWithClients = false } = options;
  const take = (socket: net.Socket): TcpWire =>
    new TcpWire(socket, clock, { remote: formatRemoteAddress(socket), isOpen: true });
  const onSocket = (socket: net.Socket): void => {
    const wire = take(socket);
    wire.handle(accept(wire));
    wire.readChunks();
  };
  if (credentials === undefined) return net.createServer({ noDelay: true }, onSocket);
  const refuse = (socket: net.Socket, why: string): void => {
    // It never became a wire; the endpoint is to know of it all the same.
    accept(take(socket)).onClose('mismatch', why);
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
      if (mayServe(socket.getPeerCertificate()) ?? !isSharedWithClients) onSocket(socket);
      else refuse(socket, 'the certificate does not say that it is for servers too');
    },
  );
  server.on('tlsClientError', (error, socket) => {
    // What ended with the listener was not refused.
    if (server.listening) refuse(socket, describeCertificateError(socket) ?? error.message);
    else socket.destroy();
  });
  return server;
}

/** `serverAuth` and `anyExtendedKeyUsage`. */
const serverUses = ['1.3.6.1.5.5.7.3.1', '2.5.29.37.0'];

/** Undefined for a certificate that names no use. */
function mayServe({ ext_key_usage: uses }: tls.PeerCertificate): boolean | undefined {
  return uses?.some((use) => serverUses.includes(use));
}

function dial(
  options: TcpNetworkOptions,
  to: PeerAddress,
  handlers: WireHandlers,
  lookup: net.LookupFunction,
): Wire {
  const { clock, credentials } = options;
  const at = { host: to.host, port: to.port, lookup, autoSelectFamily: true };
  const state = { remote: formatHostPort(to), isOpen: false };
  if (credentials === undefined) {
    let wire: TcpWire | undefined;
    const socket = net.connect({ ...at, noDelay: true, onread: readDirectly(() => wire) });
    const plain = new TcpWire(socket, clock, state);
    wire = plain;
    plain.handle(handlers);
    socket.once('connect', () => plain.opened());
    return plain;
  }
  const secured = { ...secureOptions(credentials), ...nameOf(credentials, to.host) };
  const socket = tls.connect({ ...at, ...secured });
  socket.setNoDelay(true);
  const wire = new TcpWire(socket, clock, state);
  wire.handle(handlers);
  wire.readChunks();
  socket.once('secureConnect', () => wire.opened());
  return wire;
}

/** For sockets that try every address of a name (`autoSelectFamily`). */
function lookupBy(lookups: DnsResolver): net.LookupFunction {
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
  const { key, certificate, authority } = credentials;
  return { key, cert: certificate, ca: authority, ...tlsServerOptions, rejectUnauthorized: true };
}

/** Server name indication takes no addresses; the name in the certificate is checked either way. */
function nameOf(credentials: LinkCredentials, host: string): { readonly servername?: string } {
  const name = credentials.serverName ?? host;
  return isIpAddress(name) ? {} : { servername: name };
}
