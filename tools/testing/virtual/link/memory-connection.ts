/**
 * A simulated connection: two ends, with a pipe for each direction. Like TCP, it delivers bytes in
 * order or closes. `destroy` discards in-flight data, while `end` delivers it.
 */
import type { Wire, WireCloseReason, WireHandlers } from '../../../../proto/link/wire.ts';
import type { Clock, Timer } from '../../../../proto/runtime/clock.ts';

/** Sees the bytes that one end writes. It may return a function to call once they arrive or are lost. */
export type Tap = (bytes: Buffer) => ((hasArrived: boolean) => void) | undefined;

export class MemoryEnd implements Wire {
  readonly remote: string;
  tap: Tap | undefined;
  readonly #out: MemoryPipe;
  readonly #isStopped: () => boolean;
  #peer: MemoryEnd | undefined;
  #handlers: WireHandlers | undefined;
  #isClosed = false;
  /** Actions deferred while the process is paused. */
  #pending: (() => void)[] = [];

  constructor(remote: string, out: MemoryPipe, isStopped: () => boolean) {
    this.remote = remote;
    this.#out = out;
    this.#isStopped = isStopped;
  }

  join(peer: MemoryEnd): void {
    this.#peer = peer;
  }

  handle(handlers: WireHandlers): void {
    if (!this.#isClosed) this.#handlers = handlers;
  }

  get isClosed(): boolean {
    return this.#isClosed;
  }

  confirmed(): void {
    this.#handlers?.onOpen();
  }

  arrived(bytes: Buffer): void {
    this.#handlers?.onBytes(bytes);
  }

  /** Completes the peer's connect, which the OS does even for a paused process. */
  confirm(): void {
    this.#out.put({ arrive: () => this.#peer?.confirmed() });
  }

  /** Closes this end. The peer is notified after any in-flight data. */
  hangUp(reason: WireCloseReason): void {
    this.#isClosed = true;
    this.#handlers = undefined;
    this.#out.put({ arrive: () => this.#peer?.closedByPeer(reason) });
  }

  write(parts: readonly Uint8Array[], written: () => void): boolean {
    if (this.#isClosed) return false;
    const bytes = Buffer.concat(parts);
    this.#runOrDefer(() => {
      const { packetBytes } = this.#out;
      const onEnd = this.tap?.(bytes);
      for (let at = 0; at === 0 || at < bytes.length; at += packetBytes) {
        const packet = bytes.subarray(at, at + packetBytes);
        const isLast = at + packetBytes >= bytes.length;
        this.#out.put({
          bytes: packet.length,
          drop: isLast ? () => onEnd?.(false) : undefined,
          arrive: () => {
            if (isLast) onEnd?.(this.#peer?.isClosed === false);
            this.#peer?.arrived(packet);
            if (isLast && this.#handlers !== undefined) written();
          },
        });
      }
    });
    return false;
  }

  end(): void {
    this.#close(() => this.hangUp('closed'));
  }

  destroy(): void {
    this.#close(() => {
      this.#out.keep(0);
      this.hangUp('closed');
    });
  }

  /** Simulates a process crash. Only the first `kept` in-flight items arrive before the close. */
  crash(kept: number): void {
    this.#pending = [];
    this.#out.keep(kept);
    this.hangUp('closed');
  }

  /** Simulates a connection reset: in-flight data is lost and the peer is notified. */
  reset(): void {
    this.#out.keep(0);
    this.#out.put({ arrive: () => this.#peer?.closedByPeer('closed') });
  }

  /** Simulates a machine failure: in-flight data is lost and the peer is not notified. */
  powerOff(): void {
    this.#pending = [];
    this.#isClosed = true;
    this.#handlers = undefined;
    this.#out.keep(0);
  }

  /** Runs the actions deferred during a pause. */
  resume(): void {
    const pending = this.#pending;
    this.#pending = [];
    for (const action of pending) action();
    this.#out.pump();
  }

  pump(): void {
    this.#out.pump();
  }

  get inFlightCount(): number {
    return this.#out.length;
  }

  #close(action: () => void): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#handlers = undefined;
    this.#runOrDefer(action);
  }

  #runOrDefer(action: () => void): void {
    if (this.#isStopped()) this.#pending.push(action);
    else action();
  }

  closedByPeer(reason: WireCloseReason): void {
    const handlers = this.#handlers;
    this.#handlers = undefined;
    this.#isClosed = true;
    handlers?.onClose(reason);
  }
}

interface PipeItem {
  /** Handled by the OS, so it is delivered even while the receiving process is paused. */
  readonly isForMachine?: boolean;
  readonly bytes?: number;
  readonly drop?: (() => void) | undefined;
  arrive(): void;
}

interface Route {
  /** Drawn once for each item. */
  delayMs(): number;
  isLimited(): boolean;
  /** Takes bandwidth, and returns how long the bytes need to pass. */
  transmitMs(bytes: number): number;
  isBlocked(item: PipeItem): boolean;
}

/**
 * One direction of a connection. Delivers items in order after the route's delay. While the route
 * is blocked it holds them, as TCP would keep retransmitting.
 */
export class MemoryPipe {
  readonly #clock: Clock;
  readonly #route: Route;
  readonly #items: { readonly item: PipeItem; dueAt: number; hasBandwidth?: boolean }[] = [];
  #timer: Timer | undefined;

  constructor(clock: Clock, route: Route) {
    this.#clock = clock;
    this.#route = route;
  }

  put(item: PipeItem): void {
    const last = this.#items.at(-1)?.dueAt ?? 0;
    const dueAt = Math.max(last, this.#clock.now() + this.#route.delayMs());
    this.#items.push({ item, dueAt });
    this.pump();
  }

  /** Connections share a limited route packet by packet. Otherwise a write arrives in one piece. */
  get packetBytes(): number {
    return this.#route.isLimited() ? 8 * 1024 : Number.POSITIVE_INFINITY;
  }

  get length(): number {
    return this.#items.length;
  }

  /** Drops all in-flight items after the first `count`. */
  keep(count: number): void {
    for (const { item } of this.#items.splice(count)) item.drop?.();
  }

  /** Schedules the next delivery, one item per timer. Call it when the route is unblocked. */
  pump(): void {
    const next = this.#items[0];
    if (next === undefined || this.#timer !== undefined || this.#route.isBlocked(next.item)) return;
    const waitMs = Math.max(0, next.dueAt - this.#clock.now());
    this.#timer = this.#clock.after(waitMs, () => {
      this.#timer = undefined;
      this.#deliver();
      this.pump();
    });
  }

  /** Checks again, because the item may have been dropped or blocked since it was scheduled. */
  #deliver(): void {
    const next = this.#items[0];
    if (next === undefined || next.dueAt > this.#clock.now()) return;
    if (this.#route.isBlocked(next.item)) return;
    const waitMs = next.hasBandwidth ? 0 : this.#route.transmitMs(next.item.bytes ?? 0);
    if (waitMs > 0) {
      next.hasBandwidth = true;
      next.dueAt = this.#clock.now() + waitMs;
      return;
    }
    this.#items.shift();
    next.item.arrive();
  }
}
