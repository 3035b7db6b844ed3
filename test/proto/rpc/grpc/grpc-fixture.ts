import { connect, createServer, type Server, type Socket } from 'node:net';
import { GrpcConnector } from '../../../../proto/rpc/grpc/connector.ts';
import { GrpcServer, type GrpcServerOptions } from '../../../../proto/rpc/grpc/server.ts';
import type { Clock } from '../../../../proto/runtime/clock.ts';
import type { RpcChannel } from '../../../../proto/runtime/rpc.ts';
import type { RpcFixture } from '../rpc-fixture.ts';

/** Real time, for tests of what runs on real sockets. */
export const realClock: Clock = {
  now: () => performance.now(),
  wall: () => Date.now(),
  after(ms, callback) {
    if (ms > 0x7fffffff) return { cancel() {} };
    const timer = setTimeout(callback, ms);
    return { cancel: () => clearTimeout(timer) };
  },
  soon: (callback) => {
    setImmediate(callback);
  },
};

/** A gRPC server and client, with a TCP relay between them for breaking connections. */
export class GrpcFixture implements RpcFixture {
  readonly server: GrpcServer;
  readonly connector: GrpcConnector;
  readonly #channels: RpcChannel[] = [];
  readonly #relay = new Relay();
  /** Port of the server itself, once it is started. */
  port = 0;

  constructor(
    options: Partial<GrpcServerOptions> = {},
    connector = new GrpcConnector({ clock: realClock }),
  ) {
    this.connector = connector;
    this.server = new GrpcServer({ clock: realClock, ...options });
  }

  async start(): Promise<RpcChannel> {
    this.port = await this.server.listen('127.0.0.1', 0);
    const relayed = await this.#relay.listen(this.port);
    return this.channel(relayed);
  }

  channel(port: number = this.port): RpcChannel {
    const channel = this.connector.connect(`127.0.0.1:${port}`, 'test');
    this.#channels.push(channel);
    return channel;
  }

  unreachableChannel(): RpcChannel {
    return this.connector.connect('127.0.0.1:1', 'test');
  }

  breakConnections(): void {
    this.#relay.resetAll();
  }

  forgetConnections(): void {
    this.#relay.blackhole();
  }

  later(callback: () => void): void {
    setImmediate(callback);
  }

  settled<Value>(promise: Promise<Value>): Promise<Value> {
    return promise;
  }

  async close(): Promise<void> {
    await Promise.all(this.#channels.map((channel) => channel.close()));
    await this.server.stop(0);
    await this.#relay.close();
  }
}

/** A TCP relay that lets a test break the connections to a server. */
class Relay {
  readonly #server: Server;
  readonly #sockets = new Set<Socket>();
  #target = 0;

  constructor() {
    this.#server = createServer({ allowHalfOpen: true }, (socket) => {
      const upstream = connect(this.#target, '127.0.0.1');
      for (const side of [socket, upstream]) {
        this.#sockets.add(side);
        side.on('error', () => {});
        side.on('close', () => this.#sockets.delete(side));
      }
      socket.pipe(upstream);
      upstream.pipe(socket);
    });
  }

  async listen(target: number): Promise<number> {
    this.#target = target;
    await new Promise<void>((resolve) => {
      this.#server.listen(0, '127.0.0.1', resolve);
    });
    const address = this.#server.address();
    return typeof address === 'object' && address !== null ? address.port : 0;
  }

  /** Resets every connection; later ones are relayed again. */
  resetAll(): void {
    for (const socket of this.#sockets) socket.resetAndDestroy();
  }

  /** Silently stops forwarding on the existing connections, including their close. */
  blackhole(): void {
    for (const socket of this.#sockets) socket.unpipe().pause();
  }

  async close(): Promise<void> {
    this.resetAll();
    await new Promise<void>((resolve) => {
      this.#server.close(() => resolve());
    });
  }
}
