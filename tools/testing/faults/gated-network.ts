/**
 * Wraps a node's peer connections, so that what they receive passes through the test network and
 * then through the node's `InputGate`. It keeps the `Wire`
 * contract: no handler is called after `onClose`, `destroy` or `end`.
 */

import type { NodeRuntime } from '../../../broker/main/node-runtime.ts';
import { readHello } from '../../../proto/link/hello.ts';
import type { Wire, WireHandlers, WireNetwork } from '../../../proto/link/wire.ts';
import { nodeClock } from '../../../proto/runtime/node/node-clock.ts';
import type { Network } from '../network.ts';
import { DelayLine } from './delay-line.ts';
import type { InputGate } from './input-gate.ts';

export class GatedNetwork implements WireNetwork {
  readonly #inner: WireNetwork;
  readonly #surroundings: Surroundings;
  readonly #open = new Set<GatedWire>();

  constructor(runtime: NodeRuntime, gate: InputGate, network: Network, node: number) {
    this.#inner = runtime.network;
    this.#surroundings = {
      gate,
      // One for TCP, and one more for TLS 1.3.
      connectRoundTrips: runtime.certificates?.current.ca === undefined ? 1 : 2,
      openLine: (peer, onReset) => new DelayLine(network, [peer, node], nodeClock, onReset),
      onClosed: (wire) => this.#open.delete(wire),
    };
  }

  listen: WireNetwork['listen'] = (host, port, accept) =>
    this.#inner.listen(host, port, (wire) => {
      const gated = this.#wrap();
      gated.attach(wire, accept(gated));
      return gated.handlers;
    });

  dial: WireNetwork['dial'] = (to, handlers) => {
    const gated = this.#wrap();
    gated.attach(this.#inner.dial(to, gated.handlers), handlers);
    // Even a refusal takes a round trip.
    gated.identify(to.nodeId).putHandshake(1);
    return gated;
  };

  /** Closes every connection, as the end of a process does. */
  resetAll(): void {
    for (const wire of [...this.#open]) wire.reset();
  }

  #wrap(): GatedWire {
    const wire = new GatedWire(this.#surroundings);
    this.#open.add(wire);
    return wire;
  }
}

/** What all wires of a node share. */
interface Surroundings {
  readonly gate: InputGate;
  readonly connectRoundTrips: number;
  openLine(peer: number, onReset: () => void): DelayLine;
  onClosed(wire: GatedWire): void;
}

class GatedWire implements Wire {
  readonly #surroundings: Surroundings;
  readonly #gate: InputGate;
  #wire: Wire | undefined;
  #inner: WireHandlers | undefined;
  /** Undefined until the peer is known. That of an inbound wire names itself in its hello. */
  #line: DelayLine | undefined;

  constructor(surroundings: Surroundings) {
    this.#surroundings = surroundings;
    this.#gate = surroundings.gate;
  }

  /** Sets the underlying wire and the node's handlers for it. */
  attach(wire: Wire, inner: WireHandlers): void {
    this.#wire = wire;
    this.#inner = inner;
  }

  identify(peer: number): DelayLine {
    this.#line = this.#surroundings.openLine(peer, () => this.reset());
    return this.#line;
  }

  get remote(): string {
    return this.#wire?.remote ?? '';
  }

  readonly handlers: WireHandlers = {
    onOpen: () => {
      this.#line?.putHandshake(this.#surroundings.connectRoundTrips);
      this.#receiveEvent(() => this.#inner?.onOpen());
    },
    onBytes: (chunk) => {
      const result = this.#line === undefined ? readHello(chunk) : undefined;
      if (result?.kind === 'hello') this.identify(result.hello.identity.nodeId);
      if (!this.#isDirect) return this.#receiveLater(Buffer.from(chunk));
      this.#line?.count(chunk.length);
      this.#inner?.onBytes(chunk);
    },
    space: () => (this.#isDirect ? this.#inner?.space() : undefined),
    onFilled: (count) => {
      this.#line?.count(count);
      this.#inner?.onFilled(count);
    },
    onClose: (reason, detail) => this.#receiveEvent(() => this.#onClose(reason, detail)),
  };

  write(parts: readonly Uint8Array[], written: () => void): boolean {
    return this.#wire?.write(parts, written) ?? false;
  }

  onIdentified(peer: string): void {
    this.#wire?.onIdentified?.(peer);
  }

  end(): void {
    this.#detach();
    this.#wire?.end();
  }

  destroy(): void {
    this.#detach();
    this.#wire?.destroy();
  }

  /** Closes the link, drops what is on its way to this node, and notifies both sides. */
  reset(): void {
    this.#wire?.destroy();
    this.#line?.close();
    this.#gate.pass(() => this.#onClose('closed', 'connection reset by an injected fault'));
  }

  get #isDirect(): boolean {
    return this.#gate.isOpen && this.#line?.isDirect !== false;
  }

  #receiveLater(copy: Buffer): void {
    const deliver = (bytes: Buffer): void => this.#gate.pass(() => this.#inner?.onBytes(bytes));
    if (this.#line === undefined) deliver(copy);
    else this.#line.putBytes(copy, deliver);
  }

  #receiveEvent(deliver: () => void): void {
    if (this.#line === undefined) this.#gate.pass(deliver);
    else this.#line.putEvent(() => this.#gate.pass(deliver));
  }

  #onClose(...cause: Parameters<WireHandlers['onClose']>): void {
    const inner = this.#inner;
    this.#detach();
    inner?.onClose(...cause);
  }

  #detach(): void {
    this.#inner = undefined;
    this.#line?.close();
    this.#surroundings.onClosed(this);
  }
}
