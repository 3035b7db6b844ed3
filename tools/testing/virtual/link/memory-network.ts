/**
 * A simulated network that carries the real encoded bytes on virtual time. Each direction between
 * two nodes has its own delay and can be cut. Processes can crash or pause, machines can fail, and
 * connections can be reset.
 *
 * It uses only its `Random` and `Clock`, so the same seed and calls give the same deliveries.
 */

import type { Wire, WireHandlers, WireListener, WireNetwork } from '../../../../proto/link/wire.ts';
import { HighwaterError } from '../../../../proto/model/errors.ts';
import type { NodeId } from '../../../../proto/model/ids.ts';
import type { Clock } from '../../../../proto/runtime/clock.ts';
import type { PeerAddress } from '../../../../proto/runtime/link.ts';
import type { Random } from '../../../../proto/runtime/random.ts';
import { MemoryEnd, MemoryPipe, type Tap } from './memory-connection.ts';

export interface MemoryDelay {
  readonly latencyMs: number;
  /** Maximum random extra delay. Jitter never reorders bytes. */
  readonly jitterMs: number;
}

/** What lies between two nodes, in addition to the delays and cuts that are set here. */
export interface Distances {
  delayMs(from: NodeId, to: NodeId): number;
  isLimited(from: NodeId, to: NodeId): boolean;
  transmitMs(from: NodeId, to: NodeId, bytes: number): number;
  isCut(from: NodeId, to: NodeId): boolean;
}

interface Listener {
  readonly node: NodeId;
  accept(wire: Wire): WireHandlers;
}

interface Connection {
  readonly nodes: readonly [NodeId, NodeId];
  readonly ends: readonly [MemoryEnd, MemoryEnd];
}

const firstPort = 20_000;

export class MemoryNetwork {
  /** The round trips that a new connection takes after TCP's. TLS 1.3 takes one. */
  handshakeRoundTrips = 0;
  /** Returns the taps of a new connection: for the end that dials, and for the other. */
  tap: ((dialler: NodeId, target: NodeId) => readonly [Tap, Tap]) | undefined;
  readonly #clock: Clock;
  readonly #random: Random;
  #delay: MemoryDelay = { latencyMs: 0.2, jitterMs: 0.1 };
  readonly #delays = new Map<string, MemoryDelay>();
  readonly #cuts = new Set<string>();
  readonly #stopped = new Set<NodeId>();
  readonly #vanished = new Set<NodeId>();
  readonly #listeners = new Map<string, Listener>();
  #connections: Connection[] = [];
  #nextPort = firstPort;
  #distances: Distances | undefined;

  constructor(clock: Clock, random: Random) {
    this.#clock = clock;
    this.#random = random;
  }

  /** Returns the transport for one node. */
  of(node: NodeId): WireNetwork {
    return {
      listen: (host, port, accept) => this.#listen(node, { host, port }, accept),
      dial: (to, handlers) => this.#dial(node, to, handlers),
    };
  }

  /** Call this again after a change, to deliver what is no longer cut off. */
  setDistances(distances: Distances): void {
    this.#distances = distances;
    this.#pump();
  }

  setDefaultDelay(delay: MemoryDelay): void {
    this.#delay = delay;
  }

  setDelay(from: NodeId, to: NodeId, delay: MemoryDelay): void {
    this.#delays.set(routeKey(from, to), delay);
  }

  /** Blocks one direction. Data is held until the cut is healed. */
  cut(from: NodeId, to: NodeId): void {
    this.#cuts.add(routeKey(from, to));
  }

  cutBoth(a: NodeId, b: NodeId): void {
    this.cut(a, b);
    this.cut(b, a);
  }

  heal(from: NodeId, to: NodeId): void {
    this.#cuts.delete(routeKey(from, to));
    this.#pump();
  }

  healAll(): void {
    this.#cuts.clear();
    this.#pump();
  }

  /** Resets all connections between two nodes, discarding in-flight data. */
  lose(a: NodeId, b: NodeId): void {
    for (const { nodes, ends } of this.#connections) {
      if (nodes.includes(a) && nodes.includes(b)) for (const end of ends) end.reset();
    }
  }

  /**
   * Crashes a process. Peers receive a random prefix of its in-flight data and then a close. New
   * connections are refused until it listens again.
   */
  kill(node: NodeId): void {
    this.#stopped.delete(node);
    this.#removeListeners(node);
    for (const end of this.#endsOf(node)) {
      end.crash(this.#random.below(end.inFlightCount + 1));
    }
  }

  /** Powers off a machine. Peers get no close, and dials time out until `bringBack`. */
  vanish(node: NodeId): void {
    this.#stopped.delete(node);
    this.#vanished.add(node);
    this.#removeListeners(node);
    for (const end of this.#endsOf(node)) end.powerOff();
  }

  /**
   * Powers a machine on, which resets its peers' half-open connections. Data from a killed process
   * stays in flight and may arrive after data from its successor.
   */
  bringBack(node: NodeId): void {
    this.#vanished.delete(node);
    for (const end of this.#endsOf(node)) if (end.isClosed) end.hangUp('closed');
    this.#pump();
  }

  /** Pauses a process. Its OS keeps connections open and accepts new ones. */
  stop(node: NodeId): void {
    this.#stopped.add(node);
  }

  /** Resumes a paused process and delivers the data that was waiting for it. */
  resume(node: NodeId): void {
    this.#stopped.delete(node);
    for (const end of this.#endsOf(node)) end.resume();
    this.#pump();
  }

  #listen(
    node: NodeId,
    at: { readonly host: string; readonly port: number },
    accept: Listener['accept'],
  ): Promise<WireListener> {
    const port = at.port === 0 ? this.#nextPort++ : at.port;
    const key = `${at.host}:${port}`;
    if (this.#listeners.has(key)) {
      const error = new HighwaterError('INVALID_CONFIG', `${key} is in use`);
      return Promise.reject(error);
    }
    const listener: Listener = { node, accept };
    this.#listeners.set(key, listener);
    const close = (): Promise<void> => {
      if (this.#listeners.get(key) === listener) this.#listeners.delete(key);
      return Promise.resolve();
    };
    return Promise.resolve({ port, close });
  }

  #dial(from: NodeId, to: PeerAddress, handlers: WireHandlers): Wire {
    const key = `${to.host}:${to.port}`;
    const target = this.#listeners.get(key)?.node ?? to.nodeId;
    const outbound = this.#pipe(from, target);
    const clientEnd = new MemoryEnd(key, outbound, () => this.#stopped.has(from));
    const inbound = this.#pipe(target, from);
    const serverEnd = new MemoryEnd(`node ${from}`, inbound, () => this.#stopped.has(target));
    [clientEnd.tap, serverEnd.tap] = this.tap?.(from, target) ?? [];
    clientEnd.join(serverEnd);
    serverEnd.join(clientEnd);
    clientEnd.handle(handlers);
    this.#pruneClosed();
    this.#connections.push({ nodes: [from, target], ends: [clientEnd, serverEnd] });
    const connect = (roundTrips: number): void => {
      const isHandshaking = roundTrips > 0 && this.#listeners.has(key);
      if (!isHandshaking) return this.#onConnect({ target, key, serverEnd, outbound });
      inbound.put({ arrive: () => outbound.put({ arrive: () => connect(roundTrips - 1) }) });
    };
    outbound.put({ isForMachine: true, arrive: () => connect(this.handshakeRoundTrips) });
    return clientEnd;
  }

  /** Handles a connect request at the target machine. */
  #onConnect(dial: {
    readonly target: NodeId;
    readonly key: string;
    readonly serverEnd: MemoryEnd;
    readonly outbound: MemoryPipe;
  }): void {
    if (this.#vanished.has(dial.target)) return;
    if (this.#listeners.get(dial.key)?.node !== dial.target) {
      dial.serverEnd.hangUp('refused');
      return;
    }
    dial.serverEnd.confirm();
    const accept = (): void => {
      const listener = this.#listeners.get(dial.key);
      if (listener === undefined) dial.serverEnd.crash(0);
      else dial.serverEnd.handle(listener.accept(dial.serverEnd));
    };
    dial.outbound.put({ arrive: accept });
  }

  #pipe(from: NodeId, to: NodeId): MemoryPipe {
    const key = routeKey(from, to);
    return new MemoryPipe(this.#clock, {
      delayMs: () => {
        const { latencyMs, jitterMs } = this.#delays.get(key) ?? this.#delay;
        const distanceMs = this.#distances?.delayMs(from, to) ?? 0;
        return latencyMs + (jitterMs * this.#random.below(1024)) / 1024 + distanceMs;
      },
      isLimited: () => this.#distances?.isLimited(from, to) === true,
      transmitMs: (bytes) => this.#distances?.transmitMs(from, to, bytes) ?? 0,
      isBlocked: (item) =>
        this.#cuts.has(key) ||
        this.#distances?.isCut(from, to) === true ||
        (this.#stopped.has(to) && item.isForMachine !== true),
    });
  }

  #endsOf(node: NodeId): readonly MemoryEnd[] {
    return this.#connections.flatMap(({ nodes, ends }) =>
      ends.filter((_, index) => nodes[index] === node),
    );
  }

  #removeListeners(node: NodeId): void {
    for (const [key, listener] of this.#listeners) {
      if (listener.node === node) this.#listeners.delete(key);
    }
  }

  #pruneClosed(): void {
    this.#connections = this.#connections.filter(({ ends }) =>
      ends.some((end) => !end.isClosed || end.inFlightCount > 0),
    );
  }

  #pump(): void {
    for (const { ends } of this.#connections) for (const end of ends) end.pump();
  }
}

function routeKey(from: NodeId, to: NodeId): string {
  return `${from}>${to}`;
}
