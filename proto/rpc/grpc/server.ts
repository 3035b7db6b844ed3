/**
 * A node's gRPC server. It limits every resource that a client can consume: connections, streams,
 * buffered requests and responses, event-loop time, and the duration of calls and handshakes.
 */
import {
  logVerbosity,
  Server,
  ServerCredentials,
  type ServerInterceptingCallInterface,
  type ServerOptions,
  setLogVerbosity,
} from '@grpc/grpc-js';
import { type InvariantViolation, invariant } from '../../model/invariant.ts';
import type { LimitUsage } from '../../model/limits/limit-usage.ts';
import { limits } from '../../model/limits/limits.ts';
import type { Clock } from '../../runtime/clock.ts';
import { type Logger, silentLogger } from '../../runtime/logger.ts';
import { MemoryBudget } from '../../runtime/memory-budget.ts';
import { slotOf } from '../../runtime/node/connection-limits.ts';
import { attachSocket } from '../../runtime/node/node-socket.ts';
import { PortAcceptor } from '../../runtime/node/port-acceptor.ts';
import type { ServerTls } from '../../runtime/node/tls.ts';
import type {
  RpcServer,
  StreamHandler,
  StreamMethod,
  UnaryHandler,
  UnaryMethod,
} from '../../runtime/rpc.ts';
import { type OpenLane, schedulerOf } from '../../runtime/scheduler.ts';
import type { SocketProtocol } from '../../runtime/socket.ts';
import { CallAcceptor, HandlerTable } from '../call-acceptor.ts';
import { type AuthenticateCall, CallAdmission } from './admission.ts';
import type { SchemaFiles } from './descriptor-index.ts';
import { HealthService } from './health.ts';
import { ReceiveWindow } from './receive-window.ts';
import { addReflection } from './reflection.ts';
import { type ArrivingStream, GrpcServerTransport } from './server-transport.ts';
import { Decompressor } from './shims/decompression.ts';
import { answerPingsWithData } from './shims/keepalive.ts';
import { verifyRopeSupport } from './shims/rope.ts';
import {
  askToLeave,
  hookSessions,
  mayDeadlock,
  registerRawMethod,
  SessionTracker,
  setStreamWindow,
  takeOverCalls,
} from './shims/server-internals.ts';

export interface GrpcServerOptions {
  readonly clock: Clock;
  readonly logger?: Logger;
  /** Omit for plaintext. */
  readonly tls?: ServerTls;
  /** Named listeners, in addition to the default one that `tls` applies to. */
  readonly listeners?: readonly { readonly name: string; readonly tls: ServerTls | undefined }[];
  /** The schema to serve through reflection. Omit to disable reflection. */
  readonly schema?: SchemaFiles;
  /** The readiness that the health service reports. It does not block calls. Defaults to ready. */
  readonly isReady?: () => boolean;
  /** Omit to treat every client as authenticated. */
  readonly authenticate?: AuthenticateCall | undefined;
  readonly limits?: GrpcServerLimits;
  readonly onInvariantViolation?: (violation: InvariantViolation) => void;
}

/** Overrides for the defaults in proto/model/limits/limits.ts. Connections have no default limit. */
export interface GrpcServerLimits {
  readonly maxConnections?: number;
  readonly maxConnectionsPerAddress?: number;
  readonly maxStreamsPerConnection?: number;
  readonly maxCalls?: number;
  readonly maxReceiveBytes?: number;
  readonly maxBacklogBytes?: number;
  readonly maxUnreadResponseBytes?: number;
  readonly maxUnaryTimeoutMs?: number;
  readonly handshakeMs?: number;
  readonly keepaliveMs?: number;
  readonly keepaliveTimeoutMs?: number;
}

/**
 * How long a stopping server waits for the statuses of cancelled calls to be delivered. A distant
 * client that misses one sees a lost connection, which it handles in the same way.
 */
const finalStatusGraceMs = 250;

export class GrpcServer implements RpcServer {
  readonly #options: GrpcServerOptions;
  readonly #overrides: GrpcServerLimits;
  readonly #logger: Logger;
  readonly #handlers = new HandlerTable();
  readonly #acceptor: CallAcceptor;
  readonly #health: HealthService;
  readonly #sessions: SessionTracker;
  /** By listener name. */
  readonly #ports = new Map<string | undefined, PortAcceptor>();
  readonly #listenerByPort = new Map<number | undefined, string | undefined>();
  readonly #requestBudget: MemoryBudget;
  readonly #backlogBudget: MemoryBudget;
  readonly #responseBudget: MemoryBudget;
  /** The growth of receive windows. It is half the request budget, so full windows evict no call. */
  readonly #windowBudget: MemoryBudget;
  readonly #windows = new WeakMap<object, ReceiveWindow>();
  #sessionCount = 0;
  readonly #admission: CallAdmission;
  readonly #openLane: OpenLane;
  readonly #decompressor = new Decompressor();
  readonly #server: Server;
  #injector: ReturnType<Server['createConnectionInjector']> | undefined;
  #sharedProtocol: SocketProtocol | undefined;
  /** The HTTP/2 stream whose call grpc-js is setting up right now. */
  #arriving: ArrivingStream | undefined;
  #hasHooks = false;
  #starting: Promise<void> | undefined;
  #stopping: Promise<void> | undefined;

  constructor(options: GrpcServerOptions) {
    this.#options = options;
    this.#overrides = options.limits ?? {};
    this.#logger = options.logger ?? silentLogger;
    const { clock, onInvariantViolation, isReady = () => true } = options;
    this.#acceptor = new CallAcceptor({
      handlers: this.#handlers,
      clock,
      errorSink: { logger: this.#logger, onInvariantViolation },
      maxUnaryTimeoutMs: this.#overrides.maxUnaryTimeoutMs ?? limits.maxRpcUnaryTimeoutMs,
    });
    this.#health = new HealthService(this.#handlers, clock, isReady);
    this.#sessions = new SessionTracker(options.clock);
    this.#openLane = schedulerOf(clock).openServer(
      () => this.#requestBudget.used > this.#requestBudget.limit / 2,
    );
    this.#requestBudget = new MemoryBudget(
      this.#overrides.maxReceiveBytes ?? limits.maxRpcReceiveBytes,
      (remote) => this.#logEviction('buffered requests', remote),
    );
    this.#backlogBudget = new MemoryBudget(
      this.#overrides.maxBacklogBytes ?? limits.maxRpcBacklogBytes,
      (remote) => this.#logEviction('requests on paused streams', remote),
    );
    this.#windowBudget = new MemoryBudget(this.#requestBudget.limit / 2);
    this.#responseBudget = new MemoryBudget(
      this.#overrides.maxUnreadResponseBytes ?? limits.maxRpcUnreadResponseBytes,
      (remote) => this.#logEviction('unread responses', remote),
    );
    this.#admission = new CallAdmission({
      clock,
      logger: this.#logger,
      authenticate: options.authenticate,
      maxCalls: this.#overrides.maxCalls ?? limits.maxRpcCalls,
      onOverflow: (remote) => this.#logEviction('unauthenticated health calls', remote),
    });
    const listeners = [{ name: undefined, tls: options.tls }, ...(options.listeners ?? [])];
    for (const { name, tls } of listeners)
      this.#ports.set(name, this.#createPortAcceptor(name, tls, listeners.length));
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

  sharePort(protocol: SocketProtocol): void {
    this.#sharedProtocol = protocol;
  }

  async listen(host: string, port: number, listener?: string): Promise<number> {
    await (this.#starting ??= this.#start());
    const boundPort = await this.#portOf(listener).listen(host, port);
    this.#listenerByPort.set(boundPort, listener);
    return boundPort;
  }

  async #start(): Promise<void> {
    // grpc-js prints every invalid header, which could leak a token or let any client flood the
    // log.
    if (process.env['GRPC_VERBOSITY'] === undefined) setLogVerbosity(logVerbosity.NONE);
    await verifyRopeSupport(this.#logger);
    if (this.#options.schema !== undefined) addReflection(this.#handlers, this.#options.schema);
    for (const path of this.#handlers.paths()) registerRawMethod(this.#server, path);
    const windowBytes = limits.rpcWindowBytes;
    const missing = setStreamWindow(this.#server, windowBytes) ? [] : ['commonServerOptions'];
    // The port acceptor terminates TLS. grpc-js still reads client certificates from its sockets.
    this.#injector = this.#server.createConnectionInjector(ServerCredentials.createInsecure());
    missing.push(
      ...hookSessions(this.#server, {
        windowBytes,
        onSession: (session) => {
          const slot = slotOf(this.#sessions.add(session) ?? session);
          if (slot === undefined) return;
          slot.onOverdue = () => askToLeave(session);
          this.#admission.onSession(session, slot);
          const budget = this.#windowBudget;
          const memory = { budget, account: budget.open(String(++this.#sessionCount), slot) };
          this.#windows.set(session, new ReceiveWindow(session, this.#options.clock, memory));
          answerPingsWithData(session, this.#options.clock, this.#keepaliveTimeoutMs);
        },
        onStream: (http2Stream, headers) => {
          this.#admission.onStream(http2Stream);
          const window = http2Stream.session && this.#windows.get(http2Stream.session);
          if (mayDeadlock(http2Stream, headers)) window?.forbidGrowth();
          this.#arriving = {
            http2Stream,
            window,
            decompress: this.#decompressor.takeOver(headers),
          };
        },
      }),
    );
    this.#hasHooks = !missing.includes('http2Servers');
    if (missing.length > 0) {
      this.#logger.warn(
        'rpc-limits-unavailable',
        'Some memory limits are disabled: this @grpc/grpc-js version is unsupported.',
        {
          missing,
        },
      );
    }
  }

  /** New connections use these certificates. Throws INVALID_CONFIG on a plaintext server. */
  reloadTls(tls: ServerTls, listener?: string): void {
    this.#portOf(listener).reloadTls(tls);
  }

  /** Simulates a network outage: while set, all existing and new connections are reset. */
  setUnreachable(isUnreachable: boolean): void {
    for (const port of this.#ports.values()) port.setUnreachable(isUnreachable);
  }

  get #keepaliveTimeoutMs(): number {
    return this.#overrides.keepaliveTimeoutMs ?? limits.rpcKeepaliveTimeoutMs;
  }

  stop(graceMs: number): Promise<void> {
    this.#stopping ??= this.#stop(graceMs);
    return this.#stopping;
  }

  limitUsage(): LimitUsage[] {
    const connections = [...this.#ports].flatMap(([name, port]) =>
      port.connections.limitUsage(`client connections${name ? ` on listener "${name}"` : ''}`),
    );
    return [...connections, this.#admission.limitUsage()];
  }

  /** Current resource usage, for metrics and tests. */
  usage() {
    return {
      connections: this.#sessions.openCount,
      calls: this.#acceptor.openCount,
      heldBytes: this.#requestBudget.used,
      backlogBytes: this.#backlogBudget.used,
      unreadBytes: this.#responseBudget.used,
      windows: this.#sessions.windows(),
    };
  }

  #portOf(listener: string | undefined): PortAcceptor {
    const port = this.#ports.get(listener);
    invariant(port !== undefined, `the server was created with listener ${listener}`);
    return port;
  }

  /** Listeners split the connection limits evenly, so a flood on one cannot lock clients out of another. */
  #createPortAcceptor(
    listener: string | undefined,
    tls: ServerTls | undefined,
    listenerCount: number,
  ): PortAcceptor {
    const {
      maxConnections = Number.POSITIVE_INFINITY,
      maxConnectionsPerAddress = Number.POSITIVE_INFINITY,
    } = this.#overrides;
    return new PortAcceptor({
      clock: this.#options.clock,
      logger: this.#logger,
      tls,
      maxConnections: Math.ceil(maxConnections / listenerCount),
      maxConnectionsPerAddress: Math.ceil(maxConnectionsPerAddress / listenerCount),
      handshakeMs: this.#overrides.handshakeMs ?? limits.maxRpcHandshakeMs,
      onHttp2: (socket) => {
        // Without the hooks, no call could claim the slot.
        if (!this.#hasHooks) slotOf(socket)?.claim('unknown');
        this.#injector?.injectConnection(socket);
      },
      onOtherProtocol: (socket) => {
        const protocol = this.#sharedProtocol;
        const slot = slotOf(socket);
        if (protocol === undefined || slot === undefined) return void socket.destroy();
        const resources = {
          requestBudget: this.#requestBudget,
          responseBudget: this.#responseBudget,
          openLane: this.#openLane,
          slot,
        };
        attachSocket(socket, (accepted) => protocol.accept({ listener, ...accepted }, resources));
      },
    });
  }

  #logEviction(resource: string, remote: string): void {
    const message = `Reached the limit on ${resource}; cancelling calls on the connection with the most.`;
    this.#logger.warn('rpc-call-evicted', message, { resource, remote });
  }

  async #stop(graceMs: number): Promise<void> {
    this.#health.stop();
    this.#acceptor.drain();
    const closed = Promise.all(Array.from(this.#ports.values(), (port) => port.stop()));
    this.#server.tryShutdown(() => undefined);
    await Promise.all([this.#acceptor.waitForIdle(graceMs), this.#sharedProtocol?.stop(graceMs)]);
    this.#acceptor.cancelAll();
    await this.#waitAtMost(finalStatusGraceMs, closed);
    this.#server.forceShutdown();
    // Even forceShutdown waits for peers to close, so a frozen client would keep the process alive.
    for (const port of this.#ports.values()) port.closeConnections();
  }

  /** Resolves when `work` does, or after `ms`. */
  #waitAtMost(ms: number, work: Promise<unknown>): Promise<void> {
    return new Promise((resolve) => {
      const timer = this.#options.clock.after(ms, resolve);
      void work.then(() => {
        timer.cancel();
        resolve();
      });
    });
  }

  #serverOptions(): ServerOptions {
    return {
      interceptors: [takeOverCalls((path, call) => this.#createTransport(path, call))],
      'grpc.max_concurrent_streams':
        this.#overrides.maxStreamsPerConnection ?? limits.maxRpcStreamsPerConnection,
      'grpc.max_receive_message_length': limits.maxRpcMessageBytes,
      'grpc.max_send_message_length': -1,
      'grpc.enable_channelz': 0,
      'grpc.keepalive_time_ms': this.#overrides.keepaliveMs ?? limits.rpcKeepaliveMs,
      'grpc.keepalive_timeout_ms': this.#keepaliveTimeoutMs,
      'grpc.max_connection_idle_ms': limits.maxRpcConnectionIdleMs,
    };
  }

  /** Runs synchronously after the `onStream` hook, so `#arriving` belongs to this call. */
  #createTransport(path: string, call: ServerInterceptingCallInterface): GrpcServerTransport {
    const stream = this.#arriving;
    this.#arriving = undefined;
    return new GrpcServerTransport(call, {
      path,
      listener: this.#listenerByPort.get(call.getConnectionInfo().localPort),
      accept: (incoming, transport) => this.#acceptor.accept(incoming, transport),
      requestBudget: this.#requestBudget,
      backlogBudget: this.#backlogBudget,
      responseBudget: this.#responseBudget,
      admission: this.#admission,
      openLane: this.#openLane,
      ...stream,
    });
  }
}
