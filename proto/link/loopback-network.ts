/**
 * An in-process network that lets the broker and controller of one node use the same protocol as
 * remote peers. Bytes are copied and delivered in order on a later event-loop tick.
 */

import { HighwaterError } from '../model/errors.ts';
import type { Clock } from '../runtime/clock.ts';
import type { Wire, WireHandlers, WireNetwork } from './wire.ts';

export function createLoopbackNetwork(
  clock: Clock,
  accept: (wire: Wire) => WireHandlers,
): WireNetwork {
  return {
    listen() {
      throw new HighwaterError('INTERNAL', 'the loopback network does not support listen()');
    },
    dial(_to, handlers) {
      const client = new LoopbackWire(clock);
      const server = new LoopbackWire(clock);
      client.attach(server, handlers);
      clock.soon(() => {
        server.attach(client, accept(server));
        client.opened();
      });
      return client;
    },
  };
}

class LoopbackWire implements Wire {
  readonly remote = 'this process';
  readonly #clock: Clock;
  #other: LoopbackWire | undefined;
  #handlers: WireHandlers | undefined;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  attach(other: LoopbackWire, handlers: WireHandlers): void {
    this.#other = other;
    this.#handlers = handlers;
  }

  write(parts: readonly Uint8Array[], written: () => void): boolean {
    const bytes = Buffer.concat(parts);
    this.#clock.soon(() => {
      this.#other?.deliver(bytes);
      if (this.#handlers !== undefined) written();
    });
    return false;
  }

  end(): void {
    this.destroy();
  }

  destroy(): void {
    this.#handlers = undefined;
    this.#clock.soon(() => this.#other?.onPeerClosed());
  }

  /** Does nothing after a close, or the ended session would start waiting for a hello. */
  opened(): void {
    this.#handlers?.onOpen();
  }

  deliver(bytes: Buffer): void {
    this.#handlers?.onBytes(bytes);
  }

  onPeerClosed(): void {
    const handlers = this.#handlers;
    this.#handlers = undefined;
    handlers?.onClose('closed');
  }
}
