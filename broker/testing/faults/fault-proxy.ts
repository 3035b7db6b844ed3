/**
 * TCP proxies that inject network faults between real nodes, for demos and tests. Each node
 * advertises its proxy's address. The proxy reads the caller's node ID from the hello, so each
 * direction between two nodes can be held or slowed separately.
 *
 * A held direction behaves like an unplugged cable: connections stay open but silent, and new ones
 * never complete the handshake. On release the held data is delivered, as TCP would retransmit it.
 */
import { connect, createServer, type Server, type Socket } from 'node:net';
import type { Readable, Writable } from 'node:stream';
import { readHello } from '../../../proto/link/hello.ts';
import { nodeClock } from '../../../proto/runtime/node/node-clock.ts';
import { TokenBucket } from '../../../proto/runtime/token-bucket.ts';

/** Throttled data is forwarded in slices of about this duration, to avoid bursts. */
const sliceMs = 20;
const minSliceBytes = 64;

/** A rate limit shared by all connections in one direction. */
interface Throttle {
  readonly bucket: TokenBucket;
  readonly bytesPerSlice: number;
}

/** Counts the bytes forwarded by all connections in one direction. */
interface Meter {
  bytes: number;
}

/** One connection through a proxy. */
interface Tunnel {
  readonly from: number;
  readonly to: number;
  readonly dialler: Socket;
  readonly target: Socket;
  readonly upstream: Flow;
  readonly downstream: Flow;
}

/** The pseudo node ID that stands for all clients. */
export const clientNodeId = 0;

export class FaultProxy {
  readonly #servers: Server[] = [];
  readonly #tunnels = new Set<Tunnel>();
  readonly #held = new Set<string>();
  readonly #throttles = new Map<string, Throttle>();
  readonly #meters = new Map<string, Meter>();

  /** Proxies the peer connections of `node` from port `listen` to port `target`. */
  proxyPeers(node: number, listen: number, target: number): Promise<void> {
    return this.#listen(listen, (dialler) => this.#accept(dialler, node, target));
  }

  /** Proxies the client connections of `node` from port `listen` to port `target`. */
  proxyClients(node: number, listen: number, target: number): Promise<void> {
    return this.#listen(listen, (dialler) =>
      this.#openTunnel({ from: clientNodeId, to: node, dialler, port: target }, Buffer.alloc(0)),
    );
  }

  /** Stops forwarding in one direction. */
  hold(from: number, to: number): void {
    this.#held.add(directionKey(from, to));
    this.#refresh();
  }

  /** Restores one direction to full speed. */
  release(from: number, to: number): void {
    this.#held.delete(directionKey(from, to));
    this.#throttles.delete(directionKey(from, to));
    this.#refresh();
  }

  /** Throttles one direction. */
  slow(from: number, to: number, bytesPerSecond: number): void {
    this.#throttles.set(directionKey(from, to), {
      bucket: new TokenBucket(nodeClock, bytesPerSecond, 0),
      bytesPerSlice: Math.max(minSliceBytes, Math.floor((bytesPerSecond / 1_000) * sliceMs)),
    });
    this.#refresh();
  }

  /** Holds both directions between `node` and each of `others`. */
  isolate(node: number, others: readonly number[]): void {
    for (const other of others) {
      this.#held.add(directionKey(node, other));
      this.#held.add(directionKey(other, node));
    }
    this.#refresh();
  }

  bytesForwarded(from: number, to: number): number {
    return this.#meter(from, to).bytes;
  }

  /** Destroys the node's connections and discards in-flight data, as a machine crash would. */
  drop(node: number): void {
    for (const { from, to, dialler, target } of this.#tunnels) {
      if (from !== node && to !== node) continue;
      dialler.destroy();
      target.destroy();
    }
  }

  /** Removes all holds and throttles. */
  heal(): void {
    this.#held.clear();
    this.#throttles.clear();
    this.#refresh();
  }

  async close(): Promise<void> {
    for (const { dialler, target } of this.#tunnels) {
      dialler.destroy();
      target.destroy();
    }
    await Promise.all(
      this.#servers.map((server) => new Promise((resolve) => server.close(resolve))),
    );
  }

  #listen(port: number, onConnection: (dialler: Socket) => void): Promise<void> {
    const server = createServer(onConnection);
    this.#servers.push(server);
    return new Promise<void>((resolve, reject) => {
      server.once('error', reject);
      server.listen(port, '127.0.0.1', resolve);
    });
  }

  /** Reads the hello to identify the caller, then forwards it unchanged. */
  #accept(dialler: Socket, to: number, port: number): void {
    let initialBytes = Buffer.alloc(0);
    dialler.on('error', () => dialler.destroy());
    const onData = (chunk: Buffer): void => {
      initialBytes = Buffer.concat([initialBytes, chunk]);
      const result = readHello(initialBytes);
      if (result.kind === 'incomplete') return;
      dialler.off('data', onData);
      dialler.pause();
      const from = result.kind === 'hello' ? result.hello.identity.nodeId : clientNodeId;
      this.#openTunnel({ from, to, dialler, port }, initialBytes);
    };
    dialler.on('data', onData);
  }

  #openTunnel(
    ends: { readonly from: number; readonly to: number; readonly dialler: Socket; port: number },
    initialBytes: Buffer,
  ): void {
    const { from, to, dialler, port } = ends;
    const target = connect(port, '127.0.0.1');
    const upstream = new Flow(dialler, target, this.#meter(from, to));
    const downstream = new Flow(target, dialler, this.#meter(to, from));
    const tunnel = { from, to, dialler, target, upstream, downstream };
    this.#tunnels.add(tunnel);
    dialler.setNoDelay(true);
    target.setNoDelay(true);
    const end = (): void => {
      this.#tunnels.delete(tunnel);
      upstream.close();
      downstream.close();
      dialler.destroy();
      target.destroy();
    };
    for (const socket of [dialler, target]) socket.on('error', end).on('close', end);
    this.#apply(tunnel);
    upstream.forward(initialBytes);
  }

  #meter(from: number, to: number): Meter {
    const meter = this.#meters.get(directionKey(from, to)) ?? { bytes: 0 };
    this.#meters.set(directionKey(from, to), meter);
    return meter;
  }

  #refresh(): void {
    for (const tunnel of this.#tunnels) this.#apply(tunnel);
  }

  #apply({ from, to, upstream, downstream }: Tunnel): void {
    upstream.configure(
      this.#held.has(directionKey(from, to)),
      this.#throttles.get(directionKey(from, to)),
    );
    downstream.configure(
      this.#held.has(directionKey(to, from)),
      this.#throttles.get(directionKey(to, from)),
    );
  }
}

function directionKey(from: number, to: number): string {
  return `${from}>${to}`;
}

/** Forwards one direction of a connection. Pauses the source while a chunk is waiting. */
export class Flow {
  readonly #source: Readable;
  readonly #sink: Writable;
  readonly #meter: Meter;
  #pending: Buffer = Buffer.alloc(0);
  #isHeld = false;
  #throttle: Throttle | undefined;
  /** Set while waiting for the throttle. */
  #timer: NodeJS.Timeout | undefined;
  /** Set until the sink emits `drain`. */
  #isFull = false;
  #isClosed = false;

  constructor(source: Readable, sink: Writable, meter: Meter) {
    this.#source = source;
    this.#sink = sink;
    this.#meter = meter;
    source.on('data', (chunk: Buffer) => this.forward(chunk));
    sink.on('drain', () => {
      this.#isFull = false;
      this.#pump();
    });
  }

  configure(isHeld: boolean, throttle: Throttle | undefined): void {
    this.#isHeld = isHeld;
    if (throttle !== this.#throttle) {
      clearTimeout(this.#timer);
      this.#timer = undefined;
    }
    this.#throttle = throttle;
    this.#pump();
  }

  forward(chunk: Buffer): void {
    this.#pending = this.#pending.length === 0 ? chunk : Buffer.concat([this.#pending, chunk]);
    this.#pump();
  }

  close(): void {
    this.#isClosed = true;
    clearTimeout(this.#timer);
  }

  #pump(): void {
    while (this.#pending.length > 0 && this.#canWrite()) {
      const slice = this.#pending.subarray(0, this.#throttle?.bytesPerSlice);
      this.#pending = this.#pending.subarray(slice.length);
      this.#isFull = !this.#sink.write(slice);
      this.#meter.bytes += slice.length;
      if (this.#throttle === undefined) continue;
      this.#throttle.bucket.consume(slice.length);
      this.#wait(this.#throttle.bucket.waitMs);
    }
    if (this.#pending.length === 0 && this.#canWrite()) this.#source.resume();
    else this.#source.pause();
  }

  #canWrite(): boolean {
    return !this.#isHeld && !this.#isFull && this.#timer === undefined && !this.#isClosed;
  }

  #wait(ms: number): void {
    this.#timer = setTimeout(() => {
      this.#timer = undefined;
      this.#pump();
    }, ms);
  }
}
