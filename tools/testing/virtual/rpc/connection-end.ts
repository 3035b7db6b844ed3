/**
 * A simulated TCP connection. Each end knows only what has reached it, so during a partition one
 * end can consider the connection open after the other has dropped it. An end closes when its
 * keepalive times out, and a packet to a closed end triggers a reset.
 */
import { limits } from '../../../../proto/model/limits/limits.ts';
import type { Clock } from '../../../../proto/runtime/clock.ts';

/** A call that is notified when its connection is lost. */
export interface CallOnConnection {
  lost(): void;
}

export class ConnectionEnd {
  readonly host: string;
  readonly #clock: Clock;
  readonly #out: PacketQueue;
  #peer: ConnectionEnd | undefined;
  #isOpen = true;
  readonly #calls = new Set<CallOnConnection>();
  readonly #onClosed: () => void;

  constructor(host: string, clock: Clock, route: Route, onClosed: () => void) {
    this.host = host;
    this.#clock = clock;
    this.#out = new PacketQueue(route);
    this.#onClosed = onClosed;
  }

  /** Connects two ends and starts their keepalives. */
  static join(a: ConnectionEnd, b: ConnectionEnd): void {
    a.#peer = b;
    b.#peer = a;
    a.#scheduleKeepalive();
    b.#scheduleKeepalive();
  }

  get isOpen(): boolean {
    return this.#isOpen;
  }

  get clock(): Clock {
    return this.#clock;
  }

  /** Runs `packet` at the other end when it arrives there. */
  send(packet: () => void, bytes = 0): void {
    const peer = this.#peer;
    if (!this.#isOpen || peer === undefined) return;
    this.#out.send(() => {
      if (peer.#isOpen) packet();
      else peer.#out.send(() => this.lose());
    }, bytes);
  }

  add(call: CallOnConnection): void {
    this.#calls.add(call);
  }

  remove(call: CallOnConnection): void {
    this.#calls.delete(call);
  }

  /** Closes this end without notifying the peer. */
  lose(): void {
    if (!this.#isOpen) return;
    this.#isOpen = false;
    this.#onClosed();
    const calls = [...this.#calls];
    this.#calls.clear();
    for (const call of calls) call.lost();
  }

  /** Closes this end and notifies the peer. */
  close(): void {
    const peer = this.#peer;
    this.send(() => peer?.lose());
    this.lose();
  }

  /** Simulates a crash of this end's process: none of its callbacks run again. */
  die(resetsPeer: boolean): void {
    const peer = this.#peer;
    if (resetsPeer) this.send(() => peer?.lose());
    this.#isOpen = false;
    this.#calls.clear();
    this.#onClosed();
  }

  /** Delivers the outgoing packets that were held. */
  release(): void {
    this.#out.release();
  }

  #scheduleKeepalive(): void {
    this.#clock.after(limits.rpcKeepaliveMs, () => {
      if (!this.#isOpen) return;
      const peer = this.#peer;
      const timeout = this.#clock.after(limits.rpcKeepaliveTimeoutMs, () => this.lose());
      this.send(() => peer?.send(() => timeout.cancel()));
      this.#scheduleKeepalive();
    });
  }
}

/** The network conditions for one direction of a connection. */
interface Route {
  /** Milliseconds that a packet sent at this moment takes. */
  readonly latencyMs: (bytes: number) => number;
  /** True while packets of this direction are held back. */
  readonly isHeld: () => boolean;
  readonly receiverClock: Clock;
}

/**
 * One direction of a connection. Packets arrive in order on the receiver's clock. While the
 * direction is held they wait, as with TCP retransmission: none is ever skipped.
 */
class PacketQueue {
  readonly #route: Route;
  readonly #packets: (() => void)[] = [];
  /** Packets that came due while held. */
  #overdue = 0;

  constructor(route: Route) {
    this.#route = route;
  }

  send(packet: () => void, bytes = 0): void {
    this.#packets.push(packet);
    this.#route.receiverClock.after(this.#route.latencyMs(bytes), () => this.#arrive());
  }

  /** Lets through what came due while the direction was held. */
  release(): void {
    const count = this.#overdue;
    this.#overdue = 0;
    for (let index = 0; index < count; index++) {
      this.#route.receiverClock.after(this.#route.latencyMs(0), () => this.#arrive());
    }
  }

  /** Always delivers the oldest packet, so that varying latency cannot reorder them. */
  #arrive(): void {
    if (this.#route.isHeld()) this.#overdue++;
    else this.#packets.shift()?.();
  }
}
