/**
 * A simulated RPC network on virtual time. It uses the real codecs, and the same code for streams,
 * deadlines and limits as gRPC does (proto/rpc).
 *
 * Addresses are `host:port` with arbitrary host names. Tests can hold packets in one direction,
 * break connections, and crash hosts.
 */
import { HighwaterError } from '../../../../proto/model/errors.ts';
import { limits } from '../../../../proto/model/limits/limits.ts';
import { CallAcceptor, HandlerTable } from '../../../../proto/rpc/call-acceptor.ts';
import { CallChannel } from '../../../../proto/rpc/channel.ts';
import type { RpcStatus } from '../../../../proto/rpc/status.ts';
import type {
  AcceptCall,
  ClientTransport,
  ClientTransportListener,
  OutgoingCall,
} from '../../../../proto/rpc/transport.ts';
import type { Clock } from '../../../../proto/runtime/clock.ts';
import { type Logger, silentLogger } from '../../../../proto/runtime/logger.ts';
import { MemoryBudget } from '../../../../proto/runtime/memory-budget.ts';
import type {
  RpcBytes,
  RpcChannel,
  RpcConnector,
  RpcServer,
  StreamHandler,
  StreamMethod,
  UnaryHandler,
  UnaryMethod,
} from '../../../../proto/runtime/rpc.ts';
import { schedulerOf } from '../../../../proto/runtime/scheduler.ts';
import type {
  ByteSocket,
  PortResources,
  SocketHandlers,
  SocketProtocol,
} from '../../../../proto/runtime/socket.ts';
import { ConnectionEnd } from './connection-end.ts';
import { type CallTap, MemoryClientCall } from './memory-call.ts';
import { MemorySocket } from './memory-socket.ts';

interface MemoryRpcNetworkOptions {
  /** The one-way latency of a packet. */
  readonly latencyMs?: (from: string, to: string, bytes: number) => number;
  /** Holds a direction as `hold` does. Call `releaseUncut` after a change. */
  readonly isCut?: (from: string, to: string) => boolean;
}

/**
 * A process's access to the network. After a crash, create a new one with the new process's clock.
 */
export interface MemoryRpcHost {
  readonly connector: MemoryConnector;
  createServer(): RpcServer;
  /** Connects to the protocol that shares a server's port. Rejects with CONNECTION_LOST. */
  dial<Handlers extends SocketHandlers>(
    address: string,
    open: (socket: ByteSocket) => Handlers,
  ): Promise<Handlers>;
}

interface MemoryListener {
  readonly host: string;
  readonly clock: Clock;
  readonly accept: AcceptCall;
  readonly acceptSocket: (socket: MemorySocket) => void;
}

/** Both ends of a connection, each on its host. */
interface MemoryConnection {
  readonly client: ConnectionEnd;
  readonly server: ConnectionEnd;
  readonly accept: AcceptCall;
  readonly tap?: CallTap | undefined;
}

const firstPort = 20_000;
const dialTimeoutMs = 2_000;

export class MemoryRpcNetwork {
  /** Sees the messages of the connections that are made from now on. */
  tap: CallTap | undefined;
  readonly #latencyMs: (from: string, to: string, bytes: number) => number;
  readonly #isCut: (from: string, to: string) => boolean;
  readonly #listeners = new Map<string, MemoryListener>();
  readonly #connections = new Set<MemoryConnection>();
  readonly #held = new Set<string>();
  #nextPort = firstPort;
  #nextClientPort = 1;

  constructor(options: MemoryRpcNetworkOptions = {}) {
    this.#latencyMs = options.latencyMs ?? (() => 0.1);
    this.#isCut = options.isCut ?? (() => false);
  }

  host(name: string, clock: Clock, logger: Logger = silentLogger): MemoryRpcHost {
    return {
      connector: new MemoryConnector(this, { host: name, clock, logger }),
      createServer: () => new MemoryServer(this, { host: name, clock, logger }),
      dial: (address, open) => this.#dial({ host: name, clock }, address, open),
    };
  }

  /** Holds packets in one direction until `release`. */
  hold(from: string, to: string): void {
    this.#held.add(`${from}>${to}`);
  }

  release(from: string, to: string): void {
    this.#held.delete(`${from}>${to}`);
    for (const { client, server } of this.#connections) {
      if (client.host === from && server.host === to) client.release();
      if (server.host === from && client.host === to) server.release();
    }
  }

  releaseUncut(): void {
    for (const { client, server } of this.#connections) {
      if (!this.#isCut(client.host, server.host)) client.release();
      if (!this.#isCut(server.host, client.host)) server.release();
    }
  }

  /** The hosts that have a connection. */
  get hosts(): ReadonlySet<string> {
    return new Set(
      [...this.#connections].flatMap(({ client, server }) => [client.host, server.host]),
    );
  }

  /** Breaks every connection between two hosts. Both ends notice immediately. */
  disconnect(hostA: string, hostB: string): void {
    for (const connection of this.#between(hostA, hostB)) {
      connection.client.lose();
      connection.server.lose();
    }
  }

  /**
   * Crashes the processes on a host. With `resetsPeers`, their connections are reset, as after a
   * kill. Without it, peers are not notified, as after a power loss.
   */
  crash(host: string, resetsPeers: boolean): void {
    for (const [address, listener] of this.#listeners) {
      if (listener.host === host) this.#listeners.delete(address);
    }
    for (const { client, server } of [...this.#connections]) {
      for (const end of [client, server]) if (end.host === host) end.die(resetsPeers);
    }
  }

  /** Called by servers. Port 0 takes a free one. */
  listen(port: number, listener: MemoryListener): number {
    const bound = port === 0 ? this.#nextPort++ : port;
    const address = `${listener.host}:${bound}`;
    if (this.#listeners.has(address)) {
      throw new HighwaterError('INVALID_CONFIG', `cannot listen on ${address}: it is in use`);
    }
    this.#listeners.set(address, listener);
    return bound;
  }

  /** Called by servers that stop. */
  unlisten(listener: MemoryListener): void {
    for (const [address, registered] of this.#listeners) {
      if (registered === listener) this.#listeners.delete(address);
    }
  }

  /** Closes the remaining connections of a stopping server. */
  closeConnectionsOf(listener: MemoryListener): void {
    for (const connection of [...this.#connections]) {
      if (connection.accept === listener.accept) connection.server.close();
    }
  }

  /** Connects after a one-round-trip handshake. The result is undefined if nothing is listening. */
  connect(
    from: { readonly host: string; readonly clock: Clock },
    address: string,
    onResult: (connection: MemoryConnection | undefined) => void,
  ): void {
    const host = address.slice(0, address.lastIndexOf(':'));
    const listenerClock = this.#listeners.get(address)?.clock ?? from.clock;
    const clientEnd = this.#createEnd(from.host, from.clock, { host, clock: listenerClock });
    const serverEnd = this.#createEnd(host, listenerClock, from);
    ConnectionEnd.join(clientEnd, serverEnd);
    const entry = { client: clientEnd, server: serverEnd };
    const handshake = { ...entry, accept: unaccepted };
    this.#connections.add(handshake);
    clientEnd.send(() => {
      const listener = this.#listeners.get(address);
      serverEnd.send(() => {
        this.#connections.delete(handshake);
        if (listener === undefined) {
          clientEnd.lose();
          onResult(undefined);
          return;
        }
        const connection = { ...entry, accept: listener.accept, tap: this.tap };
        this.#connections.add(connection);
        onResult(connection);
      });
    });
  }

  #dial<Handlers extends SocketHandlers>(
    from: Omit<MemoryProcess, 'logger'>,
    address: string,
    open: (socket: ByteSocket) => Handlers,
  ): Promise<Handlers> {
    return new Promise((resolve, reject) => {
      const refuse = (): void =>
        reject(new HighwaterError('CONNECTION_LOST', `cannot connect to ${address}`));
      const timer = from.clock.after(dialTimeoutMs, refuse);
      this.connect(from, address, (connection) => {
        timer.cancel();
        const listener = this.#listeners.get(address);
        // The server may have restarted during the handshake.
        if (connection === undefined || listener?.clock !== connection.server.clock)
          return refuse();
        const client = new MemorySocket(connection.client, address);
        const server = new MemorySocket(
          connection.server,
          `${from.host}:${this.#nextClientPort++}`,
        );
        MemorySocket.join(client, server);
        connection.client.send(() => listener.acceptSocket(server));
        resolve(client.attach(open(client)));
      });
    });
  }

  #createEnd(host: string, clock: Clock, to: { readonly host: string; readonly clock: Clock }) {
    const direction = `${host}>${to.host}`;
    return new ConnectionEnd(
      host,
      clock,
      {
        latencyMs: (bytes) => this.#latencyMs(host, to.host, bytes),
        isHeld: () => this.#held.has(direction) || this.#isCut(host, to.host),
        receiverClock: to.clock,
      },
      () => this.#forgetClosed(),
    );
  }

  #forgetClosed(): void {
    for (const connection of this.#connections) {
      if (!connection.client.isOpen && !connection.server.isOpen) {
        this.#connections.delete(connection);
      }
    }
  }

  #between(hostA: string, hostB: string): MemoryConnection[] {
    return [...this.#connections].filter(
      ({ client, server }) =>
        (client.host === hostA && server.host === hostB) ||
        (client.host === hostB && server.host === hostA),
    );
  }
}

const unaccepted: AcceptCall = () => ({ onMessage() {}, onHalfClose() {}, onClose() {} });

/** A server in memory; it drains as the gRPC server does. */
class MemoryServer implements RpcServer {
  readonly #network: MemoryRpcNetwork;
  readonly #handlers = new HandlerTable();
  readonly #acceptor: CallAcceptor;
  readonly #listener: MemoryListener;
  readonly #resources: PortResources;
  #sharedProtocol: SocketProtocol | undefined;
  #stopping: Promise<void> | undefined;

  constructor(network: MemoryRpcNetwork, process: MemoryProcess) {
    this.#network = network;
    this.#resources = {
      requestBudget: new MemoryBudget(limits.maxRpcReceiveBytes, () => undefined),
      responseBudget: new MemoryBudget(limits.maxRpcUnreadResponseBytes, () => undefined),
      openLane: schedulerOf(process.clock).openServer(() => false),
      slot: { name: '', claim: () => true },
    };
    this.#acceptor = new CallAcceptor({
      handlers: this.#handlers,
      clock: process.clock,
      errorSink: { logger: process.logger },
    });
    this.#listener = {
      host: process.host,
      clock: process.clock,
      accept: (call, transport) => this.#acceptor.accept(call, transport),
      acceptSocket: (socket) => {
        if (this.#sharedProtocol === undefined || this.#stopping !== undefined) socket.close();
        else socket.attach(this.#sharedProtocol.accept(socket, this.#resources));
      },
    };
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

  /** Ignores `_host` and listens on the host that created the server. */
  async listen(_host: string, port: number): Promise<number> {
    return Promise.resolve(this.#network.listen(port, this.#listener));
  }

  stop(graceMs: number): Promise<void> {
    this.#stopping ??= this.#stop(graceMs);
    return this.#stopping;
  }

  async #stop(graceMs: number): Promise<void> {
    this.#acceptor.drain();
    this.#network.unlisten(this.#listener);
    await Promise.all([this.#acceptor.waitForIdle(graceMs), this.#sharedProtocol?.stop(graceMs)]);
    this.#acceptor.cancelAll();
    await this.#acceptor.waitForIdle(graceMs);
    this.#network.closeConnectionsOf(this.#listener);
  }
}

/** A simulated process on the network. */
interface MemoryProcess {
  readonly host: string;
  readonly clock: Clock;
  readonly logger: Logger;
}

/** Opens channels in memory. Every channel has a connection of its own. */
class MemoryConnector implements RpcConnector {
  readonly #network: MemoryRpcNetwork;
  readonly #process: MemoryProcess;
  readonly #open = new Set<Dialler>();

  constructor(network: MemoryRpcNetwork, process: MemoryProcess) {
    this.#network = network;
    this.#process = process;
  }

  /** The address of each open channel, whether or not it is connected. */
  get openAddresses(): string[] {
    return Array.from(this.#open, ({ address }) => address);
  }

  connect(address: string, purpose: string): RpcChannel {
    const { clock, logger } = this.#process;
    const dialler = new Dialler(this.#network, this.#process, address);
    this.#open.add(dialler);
    return new CallChannel({
      address,
      clock,
      errorSink: { logger: logger.with({ address, purpose }) },
      open: (call, listener) => new DialledCall(dialler, call, listener),
      closeConnection: () => {
        this.#open.delete(dialler);
        dialler.close();
        return Promise.resolve();
      },
    });
  }
}

type OnConnection = (connection: MemoryConnection | undefined) => void;

/** Maintains one connection to an address, reconnecting on demand. */
class Dialler {
  readonly #network: MemoryRpcNetwork;
  readonly #process: MemoryProcess;
  readonly address: string;
  #connection: MemoryConnection | undefined;
  #waiting: OnConnection[] = [];

  constructor(network: MemoryRpcNetwork, process: MemoryProcess, address: string) {
    this.#network = network;
    this.#process = process;
    this.address = address;
  }

  get clock(): Clock {
    return this.#process.clock;
  }

  /** The connection, if it is up. */
  current(): MemoryConnection | undefined {
    return this.#connection?.client.isOpen === true ? this.#connection : undefined;
  }

  dial(onConnection: OnConnection): void {
    this.#waiting.push(onConnection);
    if (this.#waiting.length > 1) return;
    this.#network.connect(this.#process, this.address, (connection) => {
      this.#connection = connection;
      const waiting = this.#waiting;
      this.#waiting = [];
      for (const callback of waiting) callback(connection);
    });
  }

  close(): void {
    this.#connection?.client.close();
    if (this.#waiting.length > 0) this.#waiting.push((late) => late?.client.close());
  }
}

/** Buffers a call's operations until its connection is up. */
class DialledCall implements ClientTransport {
  readonly canCoalesce = true;
  readonly #clock: Clock;
  readonly #listener: ClientTransportListener;
  #call: MemoryClientCall | undefined;
  #pending: ((call: MemoryClientCall) => void)[] = [];
  #hasFailed = false;

  constructor(dialler: Dialler, call: OutgoingCall, listener: ClientTransportListener) {
    this.#clock = dialler.clock;
    this.#listener = listener;
    const start = (connection: MemoryConnection | undefined) => {
      if (this.#hasFailed) return;
      if (connection === undefined) this.#fail({ code: 14, message: 'connection refused' });
      else this.#start(new MemoryClientCall(connection, call, listener, connection.accept));
    };
    const connection = dialler.current();
    if (connection === undefined) dialler.dial(start);
    else start(connection);
  }

  write(batch: readonly RpcBytes[], done: () => void): void {
    this.#whenConnected((call) => call.write(batch, done));
  }

  read(): void {
    this.#whenConnected((call) => call.read());
  }

  halfClose(): void {
    this.#whenConnected((call) => call.halfClose());
  }

  cancel(status: RpcStatus): void {
    if (this.#call === undefined) this.#fail(status);
    else this.#call.cancel(status);
  }

  #start(call: MemoryClientCall): void {
    this.#call = call;
    const pending = this.#pending;
    this.#pending = [];
    for (const run of pending) run(call);
  }

  #whenConnected(run: (call: MemoryClientCall) => void): void {
    if (this.#call === undefined) this.#pending.push(run);
    else run(this.#call);
  }

  #fail(status: RpcStatus): void {
    if (this.#hasFailed) return;
    this.#hasFailed = true;
    this.#clock.soon(() => this.#listener.onStatus(status, false));
  }
}
