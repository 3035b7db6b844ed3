/**
 * Applies a route of the test network to what one connection receives. Bytes and events come out in
 * order, after the route's delay and within its bandwidth, and wait while it is cut.
 *
 * The receiver does the waiting, so what a node has sent still arrives after it is paused or killed.
 */

import { Queue } from '../../../proto/model/primitives/queue.ts';
import type { Clock, Timer } from '../../../proto/runtime/clock.ts';
import { nodeRandom } from '../../../proto/runtime/node/node-random.ts';
import type { Host, Network, Route } from '../network.ts';

/**
 * Timers count whole milliseconds. Waiting for the nearest one keeps the mean delay right, where
 * waiting for the next one would turn a round trip of 2 ms into 3.
 */
const roundingMs = 0.5;
/** Under a bandwidth limit, bytes trickle out in slices of this duration, so no link looks silent. */
const sliceMs = 10;
const noBytes = Buffer.alloc(0);

interface Item {
  dueMs: number;
  bytes: Buffer;
  /** The length of the next slice, once bandwidth has been taken for it. */
  sliceBytes?: number | undefined;
  /** A handshake also waits while the opposite direction is cut. */
  readonly isHandshake?: boolean;
  deliver(bytes: Buffer): void;
}

export class DelayLine {
  readonly #route: Route;
  readonly #opposite: Route;
  readonly #clock: Clock;
  readonly #items = new Queue<Item>();
  readonly #unwatch: () => void;
  #timer: Timer | undefined;
  #isClosed = false;

  /** `onReset` must close the connection, and this line. */
  constructor(network: Network, [from, to]: [Host, Host], clock: Clock, onReset: () => void) {
    this.#route = network.route(from, to);
    this.#opposite = network.route(to, from);
    this.#clock = clock;
    this.#unwatch = network.watch((reset) => {
      if (reset.includes(this.#route)) onReset();
      else this.#pump();
    });
  }

  /** True if bytes need not wait. The caller may then deliver them itself, and only `count` them. */
  get isDirect(): boolean {
    return this.#items.length === 0 && this.#route.isDirect;
  }

  count(bytes: number): void {
    this.#route.bytes += bytes;
  }

  /** Keeps `bytes` until they are due. `deliver` may get them in several slices. */
  putBytes(bytes: Buffer, deliver: (slice: Buffer) => void): void {
    this.#put({ dueMs: this.#clock.now() + this.#route.drawDelayMs(nodeRandom), bytes, deliver });
  }

  putEvent(deliver: () => void): void {
    this.putBytes(noBytes, deliver);
  }

  /** Holds back what follows for a handshake, which completes at once on loopback. */
  putHandshake(roundTrips: number): void {
    const roundTripMs =
      this.#route.drawDelayMs(nodeRandom) + this.#opposite.drawDelayMs(nodeRandom);
    const dueMs = this.#clock.now() + roundTrips * roundTripMs;
    this.#put({ dueMs, bytes: noBytes, isHandshake: true, deliver: () => undefined });
  }

  /** Drops what has not come out yet. */
  close(): void {
    this.#isClosed = true;
    this.#items.clear();
    this.#timer?.cancel();
    this.#unwatch();
  }

  #put(item: Item): void {
    if (this.#isClosed) return;
    this.#items.push(item);
    if (this.#timer === undefined) this.#pump();
  }

  #pump(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
    for (let item = this.#items.at(0); item !== undefined; item = this.#items.at(0)) {
      if (this.#route.state.isCut || (item.isHandshake && this.#opposite.state.isCut)) return;
      const nowMs = this.#clock.now();
      const waitMs = item.dueMs - nowMs - roundingMs;
      if (waitMs > 0) {
        this.#timer ??= this.#clock.after(waitMs, () => this.#pump());
        return;
      }
      if (item.sliceBytes === undefined) this.#takeBandwidth(item, nowMs);
      else this.#deliverSlice(item, item.sliceBytes);
    }
  }

  #takeBandwidth(item: Item, nowMs: number): void {
    item.sliceBytes = Math.min(item.bytes.length, Math.ceil(sliceMs / this.#route.msPerByte));
    // A late timer costs no bandwidth, but a cut or a pause does not save any up.
    item.dueMs = this.#route.transmit(item.sliceBytes, Math.max(item.dueMs, nowMs - sliceMs));
  }

  #deliverSlice(item: Item, length: number): void {
    const { bytes } = item;
    if (length === bytes.length) this.#items.shift();
    item.bytes = bytes.subarray(length);
    item.sliceBytes = undefined;
    item.deliver(bytes.subarray(0, length));
  }
}
