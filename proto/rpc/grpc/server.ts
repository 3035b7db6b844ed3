/**
 * The gRPC server of a node. Bounded in every direction: connections in all and by address, streams by
 * connection, bytes by message and in all, time by call, handshake and silence.
 */
import {
  logVerbosity,
  Server,
  ServerCredentials,
  type ServerInterceptingCall,
  type ServerInterceptingCallInterface,
  type ServerOptions,
  setLogVerbosity,
} from '@grpc/grpc-js';
import { HighwaterError } from '../../model/errors.ts';
import { formatHostPort } from '../../model/host-port.ts';
import type { InvariantViolation } from '../../model/invariant.ts';
import { limits } from '../../model/limits.ts';
import type { Clock } from '../../runtime/clock.ts';
import { type Logger, silentLogger } from '../../runtime/logger.ts';
import { type Connection, limitConnections } from '../../runtime/node/connection-limits.ts';
import type {
  RpcServer,
  StreamHandler,
  StreamMethod,
  UnaryHandler,
  UnaryMethod,
} from '../../runtime/rpc.ts';
import { CallAcceptor } from '../call/call-acceptor.ts';
import { HandlerTable } from '../handler-table.ts';
import { turnsByConnection } from './connection-turns.ts';
import type { SchemaFiles } from './descriptor-index.ts';
import { HealthService } from './health.ts';
import { HeldBytes } from './held-bytes.ts';
import { Inflation } from './inflation.ts';
import { addReflection } from './reflection.ts';
import { logRefusedCertificates } from './refused-certificates.ts';
import { proveRopeSupport } from './rope-support.ts';
import { ReloadableServerCredentials, type ServerTls } from './server-credentials.ts';
import { hookSessions, setStreamWindow } from './server-internals.ts';
import { type ArrivingStream, GrpcServerTransport } from './server-transport.ts';
import { Sessions } from './sessions.ts';
import { StrangerPace } from './stranger-pace.ts';
import { type Admit, type AuthenticateCall, admission } from './strangers.ts';

export interface GrpcServerOptions {
  readonly clock: Clock;
  readonly logger?: Logger;
  /** Absent: plaintext. */
  readonly tls?: ServerTls;
  /** What reflection serves. Absent: no reflection. */
  readonly schema?: SchemaFiles;
  /** What health tells; calls are taken either way. Absent: ready until it stops. */
  readonly isReady?: () => boolean;
  /** Absent: every caller is known. */
  readonly authenticate?: AuthenticateCall | undefined;
  readonly limits?: GrpcServerLimits;
  readonly onInvariantViolation?: (violation: InvariantViolation) => void;
}

/** Bounds that differ from proto/model/limits.ts; chiefly for tests. */
export interface GrpcServerLimits {
  readonly maxConnections?: number;
  readonly maxConnectionsPerAddress?: number;
  readonly maxStreamsPerConnection?: number;
  readonly maxReceiveBytes?: number;
  readonly maxUnreadResponseBytes?: number;
  readonly maxUnaryDeadlineMs?: number;
  readonly keepaliveMs?: number;
  readonly keepaliveTimeoutMs?: number;
  readonly windowBytes?: number;
}

export class GrpcServer implements RpcServer {
  readonly #options: GrpcServerOptions;
  readonly #bounds: GrpcServerLimits;
  readonly #logger: Logger;
  readonly #handlers = new HandlerTable();
  readonly #acceptor: CallAcceptor;
  readonly #health: HealthService;
  readonly #sessions: Sessions;
  /** Of each address that it listens on; also those that are no session yet, or no longer. */
  readonly #connections: ReadonlySet<Connection>[] = [];
  readonly #received: HeldBytes;
  readonly #answers: HeldBytes;
  readonly #admit: Admit;
  readonly #pace: StrangerPace;
  readonly #turnsOf: ReturnType<typeof turnsByConnection>;
  readonly #inflation = new Inflation();
  readonly #credentials: ReloadableServerCredentials | undefined;
  readonly #server: Server;
  /** The HTTP/2 stream whose call grpc-js is setting up in this very turn. */
  #arriving: ArrivingStream | undefined;
  #stopping: Promise<void> | undefined;

  constructor(options: GrpcServerOptions) {
    this.#options = options;
    this.#bounds = options.limits ?? {};
    this.#logger = options.logger ?? silentLogger;
    const { clock, onInvariantViolation, isReady = () => true } = options;
    this.#acceptor = new CallAcceptor({
      handlers: this.#handlers,
      clock,
      defects: { logger: this.#logger, onInvariantViolation },
      unaryDeadlineMsMax: this.#bounds.maxUnaryDeadlineMs ?? limits.maxRpcUnaryDeadlineMs,
    });
    this.#health = new HealthService(this.#handlers, clock, isReady);
    this.#sessions = new Sessions(options.clock);
    this.#pace = new StrangerPace(clock, this.#logger);
    this.#turnsOf = turnsByConnection(clock, () => this.#received.isHalfFull);
    this.#received = new HeldBytes(
      this.#bounds.maxReceiveBytes ?? limits.maxRpcReceiveBytes,
      (remote) => this.#tellOf('unfinished messages', remote),
    );
    this.#answers = new HeldBytes(
      this.#bounds.maxUnreadResponseBytes ?? limits.maxRpcUnreadResponseBytes,
      (remote) => this.#tellOf('unread answers', remote),
    );
    this.#admit = admission(options.authenticate, (remote) =>
      this.#tellOf('calls for health', remote),
    );
    this.#credentials =
      options.tls === undefined ? undefined : new ReloadableServerCredentials(options.tls);
    this.#server = new Server(this.#serverOptions());
  }

  unary<Request, Response>(
    method: UnaryMethod<Request, Response>,
    handler: UnaryHandler<Request, Response>,
  ): void {
    this.#handlers.unary(method, handler);
  }

  stream<Request, Response>(
    method: StreamMethod<Request, Response>,
    handler: StreamHandler<Request, Response>,
  ): void {
    this.#handlers.stream(method, handler);
  }

  async listen(host: string, port: number): Promise<number> {
    // The library prints each header that it does not take, which may be a token, as often as a stranger likes.
    if (process.env['GRPC_VERBOSITY'] === undefined) setLogVerbosity(logVerbosity.NONE);
    await proveRopeSupport(this.#logger);
    if (this.#options.schema !== undefined) addReflection(this.#handlers, this.#options.schema);
    for (const path of this.#handlers.paths()) {
      this.#server.register(path, neverRun, identity, identity, 'bidi');
    }
    const windowBytes = this.#bounds.windowBytes ?? limits.rpcWindowBytes;
    const missing = setStreamWindow(this.#server, windowBytes) ? [] : ['commonServerOptions'];
    const bound = await this.#bind(host, port);
    missing.push(
      ...hookSessions(this.#server, {
        windowBytes,
        onServer: (server) => {
          const open = limitConnections(server, {
            maxConnections: this.#bounds.maxConnections ?? limits.maxRpcConnections,
            maxConnectionsPerAddress:
              this.#bounds.maxConnectionsPerAddress ?? limits.maxRpcConnectionsPerAddress,
            name: 'rpc',
            logger: this.#logger,
          });
          this.#connections.push(open);
          logRefusedCertificates(server, this.#options.clock, this.#logger);
        },
        onSession: (session) => this.#sessions.opened(session),
        onStream: (http2Stream, headers) => {
          this.#pace.arrived(http2Stream);
          const inTurn = this.#turnsOf(http2Stream);
          this.#arriving = { http2Stream, inTurn, inflate: this.#inflation.takeOver(headers) };
        },
      }),
    );
    if (missing.length > 0) {
      this.#logger.warn('rpc-server-limited', 'This grpc-js lacks places to set bounds.', {
        missing,
      });
    }
    return bound;
  }

  /** New connections use these certificates. Throws INVALID_CONFIG on a plaintext server. */
  reloadTls(tls: ServerTls): void {
    if (this.#credentials === undefined) {
      throw new HighwaterError('INVALID_CONFIG', 'a plaintext server has no certificates');
    }
    this.#credentials.reload(tls);
    this.#logger.info('rpc-tls-reloaded', 'Connections use the renewed certificates from here on.');
  }

  /** Destroys every connection and refuses others, until it is told false. */
  setUnreachable(isRefusing: boolean): void {
    this.#sessions.refuse(isRefusing);
  }

  stop(graceMs: number): Promise<void> {
    this.#stopping ??= this.#stop(graceMs);
    return this.#stopping;
  }

  /** What the server holds, for gauges and for tests of its bounds. */
  usage() {
    return {
      connections: this.#sessions.openCount,
      calls: this.#acceptor.openCount,
      heldBytes: this.#received.bytes,
      unreadBytes: this.#answers.bytes,
      windows: this.#sessions.windows(),
    };
  }

  #tellOf(what: string, remote: string): void {
    const message = 'Callers make this node hold too much; a call of who holds the most is ended.';
    this.#logger.warn('rpc-caller-ended', message, { what, remote });
  }

  async #stop(graceMs: number): Promise<void> {
    this.#health.stop();
    this.#acceptor.drain();
    const closed = new Promise<void>((resolve) => {
      this.#server.tryShutdown(() => resolve());
    });
    await this.#acceptor.waitForIdle(graceMs);
    this.#acceptor.cancelAll();
    // What is still open gets a moment to deliver its last status, then the connections are cut.
    await this.#within(farewellMs, closed);
    this.#server.forceShutdown();
    // That waits for the other side to close: a client that stands still would keep the process alive for good.
    for (const open of this.#connections) for (const connection of open) connection.destroy();
  }

  /** Resolves with the work, or after `ms` without it. */
  #within(ms: number, work: Promise<void>): Promise<void> {
    return new Promise((resolve) => {
      const timer = this.#options.clock.after(ms, resolve);
      void work.then(() => {
        timer.cancel();
        resolve();
      });
    });
  }

  #bind(host: string, port: number): Promise<number> {
    const address = formatHostPort({ host, port });
    return new Promise((resolve, reject) => {
      this.#server.bindAsync(
        address,
        this.#credentials ?? ServerCredentials.createInsecure(),
        (error, bound) => {
          if (error === null) resolve(bound);
          else
            reject(
              new HighwaterError(
                'INVALID_CONFIG',
                `cannot listen on ${address}: ${bindReason(error)}`,
                { cause: error },
              ),
            );
        },
      );
    });
  }

  #serverOptions(): ServerOptions {
    return {
      interceptors: [(method, call) => this.#intercept(method.path, call)],
      'grpc.max_concurrent_streams':
        this.#bounds.maxStreamsPerConnection ?? limits.maxRpcStreamsPerConnection,
      'grpc.max_receive_message_length': limits.maxRpcMessageBytes,
      'grpc.max_send_message_length': -1,
      'grpc.enable_channelz': 0,
      'grpc.keepalive_time_ms': this.#bounds.keepaliveMs ?? limits.rpcKeepaliveMs,
      'grpc.keepalive_timeout_ms': this.#bounds.keepaliveTimeoutMs ?? limits.rpcKeepaliveTimeoutMs,
      'grpc.max_connection_idle_ms': limits.maxRpcConnectionIdleMs,
    };
  }

  /** Called in the turn in which the stream arrived, so `#arriving` is the stream of this call. */
  #intercept(path: string, call: ServerInterceptingCallInterface): ServerInterceptingCall {
    const transport = new GrpcServerTransport(call, {
      path,
      accept: (incoming, transport) => this.#acceptor.accept(incoming, transport),
      received: this.#received,
      answers: this.#answers,
      admit: this.#admit,
      pace: this.#pace,
      ...this.#arriving,
    });
    this.#arriving = undefined;
    // grpc-js only ever calls `start` on what an interceptor returns for a bidirectional method.
    return transport as unknown as ServerInterceptingCall;
  }
}

/** How long the last statuses of a server that stops may take. */
const farewellMs = 250;

const identity = (bytes: Buffer): Buffer => bytes;
const neverRun = () => {};

/** The library counts addresses first; a user needs what the machine said. */
function bindReason({ message }: Error): string {
  return /listen E[A-Z]+[^\],]*/.exec(message)?.[0] ?? message;
}
