/**
 * Wraps a node's peer network so that incoming data passes through its `InputGate` and the node can
 * be isolated. It keeps the `Wire` contract: no handler is called after `onClose`, `destroy` or
 * `end`.
 */
import type { Wire, WireHandlers, WireNetwork } from '../../../proto/link/wire.ts';
import type { Clock } from '../../../proto/runtime/clock.ts';
import type { InputGate } from './input-gate.ts';

const isolatedDetail = 'this node is isolated by an injected network fault';

export class GatedNetwork implements WireNetwork {
  readonly #network: WireNetwork;
  readonly #gate: InputGate;
  readonly #clock: Clock;
  readonly #open = new Set<GatedWire>();
  #isIsolated = false;

  constructor(network: WireNetwork, gate: InputGate, clock: Clock) {
    this.#network = network;
    this.#gate = gate;
    this.#clock = clock;
  }

  listen: WireNetwork['listen'] = (host, port, accept) =>
    this.#network.listen(host, port, (wire) => {
      if (this.#isIsolated) {
        wire.destroy();
        return noopHandlers;
      }
      const gated = this.#wrap();
      gated.attach(wire, accept(gated));
      return gated.handlers;
    });

  dial: WireNetwork['dial'] = (to, handlers) => {
    const gated = this.#wrap();
    if (!this.#isIsolated) {
      gated.attach(this.#network.dial(to, gated.handlers), handlers);
      return gated;
    }
    gated.attach(disconnectedWire, handlers);
    this.#clock.soon(() => gated.handlers.onClose('unreachable', isolatedDetail));
    return gated;
  };

  /** While isolated, existing links are destroyed and new ones fail. */
  isolate(isIsolated: boolean): void {
    this.#isIsolated = isIsolated;
    if (isIsolated) for (const wire of [...this.#open]) wire.sever();
  }

  #wrap(): GatedWire {
    const wire: GatedWire = new GatedWire(this.#gate, () => this.#open.delete(wire));
    this.#open.add(wire);
    return wire;
  }
}

class GatedWire implements Wire {
  readonly #gate: InputGate;
  readonly #onClosed: () => void;
  #wire: Wire = disconnectedWire;
  #inner: WireHandlers | undefined;

  constructor(gate: InputGate, onClosed: () => void) {
    this.#gate = gate;
    this.#onClosed = onClosed;
  }

  /** Sets the underlying wire and the node's handlers for it. */
  attach(wire: Wire, inner: WireHandlers): void {
    this.#wire = wire;
    this.#inner = inner;
  }

  get remote(): string {
    return this.#wire.remote;
  }

  readonly handlers: WireHandlers = {
    onOpen: () => this.#gate.pass(() => this.#inner?.onOpen()),
    onBytes: (chunk) => {
      if (this.#gate.isOpen) this.#inner?.onBytes(chunk);
      else this.#deliverLater(Buffer.from(chunk));
    },
    space: () => (this.#gate.isOpen ? this.#inner?.space() : undefined),
    onFilled: (count) => this.#inner?.onFilled(count),
    onClose: (reason, detail) =>
      this.#gate.pass(() => {
        const inner = this.#inner;
        this.#detach();
        inner?.onClose(reason, detail);
      }),
  };

  write(parts: readonly Uint8Array[], written: () => void): void {
    this.#wire.write(parts, written);
  }

  onIdentified(peer: string): void {
    this.#wire.onIdentified?.(peer);
  }

  end(): void {
    this.#detach();
    this.#wire.end();
  }

  destroy(): void {
    this.#detach();
    this.#wire.destroy();
  }

  /** Closes the link and notifies both sides. */
  sever(): void {
    this.#wire.destroy();
    this.handlers.onClose('closed', isolatedDetail);
  }

  #deliverLater(copy: Buffer): void {
    this.#gate.pass(() => this.#inner?.onBytes(copy));
  }

  #detach(): void {
    this.#inner = undefined;
    this.#onClosed();
  }
}

/** Stands in for the underlying wire of a dial made while isolated. */
const disconnectedWire: Wire = {
  remote: 'nowhere',
  write: () => undefined,
  end: () => undefined,
  destroy: () => undefined,
};

const noopHandlers: WireHandlers = {
  onOpen: () => undefined,
  onBytes: () => undefined,
  space: () => undefined,
  onFilled: () => undefined,
  onClose: () => undefined,
};
