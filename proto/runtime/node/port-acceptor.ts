/**
 * Accepts connections on the client port, terminates TLS, and tells HTTP/2 from other protocols: by
 * ALPN with TLS, and by the first byte in plaintext.
 *
 * Sockets are passed on unwrapped, so Node's HTTP/2 parser still reads from the native handle and
 * sharing the port costs nothing after the first packet.
 */
import { lookup } from 'node:dns/promises';
import { once } from 'node:events';
import { type AddressInfo, createServer, type Server, type Socket } from 'node:net';
import { createServer as createTlsServer, type Server as TlsServer } from 'node:tls';
import { HighwaterError } from '../../model/errors.ts';
import { limits } from '../../model/limits/limits.ts';
import { formatHostPort } from '../../model/network/host-port.ts';
import { Semaphore } from '../concurrency.ts';
import { RateLimitedLogger } from '../rate-limited-logger.ts';
import { endOfTick } from '../tick.ts';
import { type ConnectionLimits, ConnectionTable } from './connection-limits.ts';
import {
  describeCertificateError,
  formatRemoteAddress,
  type ServerTls,
  secureContextOptions,
} from './tls.ts';

interface PortAcceptorOptions extends Omit<ConnectionLimits, 'name'> {
  /** Undefined for plaintext. */
  readonly tls: ServerTls | undefined;
  /** The time for a TLS handshake or, in plaintext, for an HTTP/2 client's first byte. */
  readonly handshakeMs: number;
  onHttp2(socket: Socket): void;
  onOtherProtocol(socket: Socket): void;
}

/** HTTP/2 opens with "PRI". A Kafka frame that started with this byte would exceed 1 GB. */
const http2FirstByte = 0x50;
/** Fits the HTTP/2 preface and settings, but hardly any calls. */
const maxPrefaceBytes = 128;

export class PortAcceptor {
  /** Shared by all addresses of the host. */
  readonly connections: ConnectionTable;
  readonly #options: PortAcceptorOptions;
  /** Runs the handshakes for all of `#servers`, and does not listen itself. */
  readonly #tlsServer: TlsServer | undefined;
  readonly #servers: Server[] = [];
  readonly #sockets = new Set<Socket>();
  readonly #largeOpenings = new Semaphore(1);
  #isUnreachable = false;
  #isStopping = false;

  constructor(options: PortAcceptorOptions) {
    this.#options = options;
    this.connections = new ConnectionTable({ ...options, name: 'rpc' });
    this.#tlsServer = options.tls && this.#createTlsServer(options.tls);
  }

  /**
   * Listens on every address of `host`, and resolves to the port. One address is enough, because
   * `localhost` often resolves to an IPv6 address that the machine does not have.
   */
  async listen(host: string, port: number): Promise<number> {
    const errors: Error[] = [];
    const record = (error: Error): undefined => void errors.push(error);
    let boundPort: number | undefined;
    for (const { address } of (await lookup(host, { all: true }).catch(record)) ?? [])
      boundPort = (await this.#bind(address, boundPort ?? port).catch(record)) ?? boundPort;
    if (boundPort !== undefined) return boundPort;
    const [cause] = errors;
    const message = `cannot listen on ${formatHostPort({ host, port })}: ${cause?.message}`;
    throw new HighwaterError('INVALID_CONFIG', message, { cause });
  }

  /** New connections use these certificates. TLS and mutual TLS cannot be turned on or off. */
  reloadTls(tls: ServerTls): void {
    if (this.#tlsServer === undefined)
      throw new HighwaterError(
        'INVALID_CONFIG',
        'cannot reload TLS certificates on a plaintext server',
      );
    if (isMutual(tls) !== isMutual(this.#options.tls))
      throw new HighwaterError(
        'INVALID_CONFIG',
        'mutual TLS cannot be enabled or disabled without a restart',
      );
    this.#tlsServer.setSecureContext(secureContextOptions(tls));
    this.#options.logger.info(
      'rpc-tls-reloaded',
      'Reloaded the TLS certificates; new connections will use them.',
    );
  }

  /** While set, resets all connections. A graceful close would make calls look deliberately ended. */
  setUnreachable(isUnreachable: boolean): void {
    this.#isUnreachable = isUnreachable;
    if (isUnreachable) for (const socket of this.#sockets) resetSocket(socket);
  }

  /** Stops listening. Resolves when all connections have closed. */
  async stop(): Promise<void> {
    this.#isStopping = true;
    await Promise.all(this.#servers.map((server) => once(server.close(), 'close')));
  }

  closeConnections(): void {
    for (const socket of this.#sockets) socket.destroy();
  }

  async #bind(address: string, port: number): Promise<number> {
    const server = createServer({
      noDelay: true,
      keepAlive: true,
      keepAliveInitialDelay: limits.rpcKeepaliveMs,
    });
    server.on('connection', (socket) => this.#accept(socket));
    await once(server.listen(port, address), 'listening');
    server.on('error', (error) => this.connections.onAcceptFailed(error));
    this.#servers.push(server);
    return (server.address() as AddressInfo).port;
  }

  #accept(socket: Socket): void {
    this.connections.accept(socket);
    this.#sockets.add(socket);
    socket.once('close', () => this.#sockets.delete(socket));
    socket.on('error', () => socket.destroy());
    if (this.#isUnreachable) resetSocket(socket);
    else if (this.#tlsServer === undefined) this.#peek(socket);
    else this.#tlsServer.emit('connection', socket);
  }

  /** An HTTP/2 client speaks at once, but a Kafka client may connect long before its first request. */
  #peek(socket: Socket): void {
    const onData = (chunk: Buffer): void => {
      timer.cancel();
      socket.pause().unshift(chunk);
      const isHttp2 = chunk[0] === http2FirstByte;
      if (isHttp2 && chunk.length > maxPrefaceBytes) this.#routeLargeOpening(socket);
      else this.#route(socket, isHttp2);
    };
    const timer = this.#options.clock.after(this.#options.handshakeMs, () =>
      this.#route(socket.off('data', onData), false),
    );
    socket.once('close', () => timer.cancel());
    socket.once('data', onData);
  }

  /**
   * Node starts every call in the bytes that were peeked at before flood protection can close the
   * connection (rule call-floods), so only one such connection is passed on per tick.
   */
  #routeLargeOpening(socket: Socket): void {
    void this.#largeOpenings.run(() => {
      this.#route(socket, true);
      return endOfTick(this.#options.clock);
    });
  }

  #route(socket: Socket, isHttp2: boolean): void {
    if (this.#isStopping || socket.destroyed) socket.destroy();
    else if (isHttp2) this.#options.onHttp2(joinBufferedChunks(socket));
    else this.#options.onOtherProtocol(socket);
  }

  /** A client certificate is either required and verified in the handshake, or not requested. */
  #createTlsServer(tls: ServerTls): TlsServer {
    const server = createTlsServer({
      ...secureContextOptions(tls),
      ALPNProtocols: ['h2'],
      requestCert: isMutual(tls),
      rejectUnauthorized: isMutual(tls),
      handshakeTimeout: this.#options.handshakeMs,
    });
    server.on('secureConnection', (socket) => {
      socket.on('error', () => socket.destroy());
      this.#route(socket, socket.alpnProtocol === 'h2');
    });
    // The client never learns why its certificate was rejected, so the reason must be in the log.
    const logger = new RateLimitedLogger(this.#options.logger, this.#options.clock, {
      windowMs: 10_000,
    });
    server.on('tlsClientError', (_error, socket) => {
      const detail = describeCertificateError(socket);
      const fields = { detail, remote: formatRemoteAddress(socket) };
      socket.destroy();
      // Limited per reason, of which TLS has a few dozen.
      if (detail !== undefined)
        logger.warn(
          'rpc-certificate-rejected',
          'Rejected the TLS certificate of a client.',
          fields,
          detail,
        );
    });
    return server;
  }
}

/** The operating system cannot reset a socket that is already shutting down. */
export function resetSocket(socket: Socket): void {
  if (socket.writable) socket.resetAndDestroy();
  else socket.destroy();
}

function isMutual(tls: ServerTls | undefined): boolean {
  return tls?.clientCa !== undefined;
}

/**
 * Node 26 gives a new HTTP/2 session the socket's buffered chunks one by one. If one of them ends the
 * session, it throws an uncaught exception at the next, so a client could crash the node.
 * This can go once `server-floods.test.ts` passes without it.
 */
function joinBufferedChunks(socket: Socket): Socket {
  // Reading here instead would leave the socket stopped, if its buffer is full.
  const read = socket.read.bind(socket);
  socket.read = (size): unknown => read(size ?? (socket.readableLength || undefined));
  return socket;
}
