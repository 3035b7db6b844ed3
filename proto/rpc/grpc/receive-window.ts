/**
 * Sizes the HTTP/2 receive window of one connection to its bandwidth-delay product.
 *
 * A sender can have one window in flight per round trip, so a small window wastes a long link. A
 * large one costs memory, and on a slow link it queues pings and heartbeats behind data. So while
 * bulk data arrives, a ping measures the round trip and the bytes that arrive during it.
 */
import { limits } from '../../model/limits/limits.ts';
import { type Clock, DeadlineTimer } from '../../runtime/clock.ts';
import type { BudgetAccount, MemoryBudget } from '../../runtime/memory-budget.ts';

/** The part of `Http2Session` that is used here. A runtime without it keeps the initial window. */
export interface WindowSession {
  readonly destroyed: boolean;
  readonly socket?: { readonly bytesRead?: number; readonly bytesWritten?: number } | undefined;
  ping?(done: (error: Error | null) => void): unknown;
  settings?(settings: { initialWindowSize: number }): void;
  setLocalWindowSize?(bytes: number): void;
  once(event: 'close', listener: () => void): unknown;
}

/** The memory that a server's connections share for the growth of their windows. */
interface WindowMemory {
  readonly budget: MemoryBudget;
  readonly account: BudgetAccount;
}

interface Sample {
  readonly atMs: number;
  readonly roundTripMs: number;
  readonly bytesPerMs: number;
}

const initialBytes = limits.rpcWindowBytes;
const minBytes = 128 * 1024;
/** Pings are rare unless they can matter: there is at most one per this much data and time. */
const pingEvery = { bytes: initialBytes / 4, ms: 50 };
/** Spans several round trips. A window that has not been needed for this long shrinks again. */
const sampleLifetimeMs = 3_000;
/** Node reopens a window only when half is used, so it must be over twice the product to grow. */
const headroom = 3;
/** The window shrinks until a ping takes at most this long, well within the keepalive timeout. */
const maxPingMs = 1_500;
/** A server that receives data sends something at least every second interval. */
const progressIntervalMs = 250;

export class ReceiveWindow {
  readonly #session: WindowSession;
  readonly #sendPing: WindowSession['ping'];
  readonly #clock: Clock;
  readonly #memory: WindowMemory | undefined;
  readonly #expiry: DeadlineTimer;
  #bytes: number = initialBytes;
  #maxBytes: number = limits.maxRpcWindowBytes;
  /** The window at which the last ping would have taken `maxPingMs`. */
  #maxQueueBytes = Number.POSITIVE_INFINITY;
  #samples: Sample[] = [];
  #bytesSincePing = 0;
  #pingedMs = Number.NEGATIVE_INFINITY;
  #pingState: 'idle' | 'in-flight' | 'unavailable' = 'idle';
  #progress = { atMs: Number.NEGATIVE_INFINITY, bytesWritten: -1 };

  constructor(session: WindowSession, clock: Clock, memory?: WindowMemory) {
    this.#session = session;
    this.#sendPing = session.ping?.bind(session);
    this.#clock = clock;
    this.#memory = memory;
    this.#expiry = new DeadlineTimer(clock, () => this.#resize());
    session.once('close', () => {
      this.#expiry.cancel();
      memory?.account.close();
    });
  }

  get bytes(): number {
    return this.#bytes;
  }

  /** Counts bytes as they are read, so that a stream which is held back does not grow the window. */
  onData(bytes: number): void {
    this.#bytesSincePing += bytes;
    const nowMs = this.#clock.now();
    const isServer = this.#memory !== undefined;
    if (isServer && nowMs - this.#progress.atMs >= progressIntervalMs) this.#showProgress(nowMs);
    const sinceMs = nowMs - this.#pingedMs;
    if (this.#pingState === 'idle') {
      if (this.#bytesSincePing >= pingEvery.bytes && sinceMs >= pingEvery.ms) this.#ping();
    } else if (this.#pingState === 'in-flight' && sinceMs > maxPingMs) {
      // On a very slow link, another whole window would be sent before this ping returns.
      this.#maxQueueBytes = (this.#bytesSincePing * maxPingMs) / sinceMs;
      this.#resize();
    }
  }

  /** Gives up the growth so far. */
  reset(): void {
    this.#samples = [];
    this.#resize();
  }

  /** Keeps the window at or below its initial size from now on. */
  forbidGrowth(): void {
    this.#maxBytes = initialBytes;
    this.#resize();
  }

  /** Pings if nothing else was sent lately, so that a client can tell a slow upload from a hung server. */
  #showProgress(atMs: number): void {
    this.#attempt(() => {
      const bytesWritten = this.#session.socket?.bytesWritten ?? Number.NaN;
      if (bytesWritten === this.#progress.bytesWritten) this.#sendPing?.(() => undefined);
      this.#progress = { atMs, bytesWritten };
    });
  }

  #ping(): void {
    const windowBytes = this.#bytes;
    this.#pingedMs = this.#clock.now();
    this.#bytesSincePing = 0;
    this.#pingState = this.#sendPing === undefined ? 'unavailable' : 'in-flight';
    this.#attempt(() =>
      this.#sendPing?.((error) => {
        this.#pingState = error ? 'unavailable' : 'idle';
        if (error) return;
        const atMs = this.#clock.now();
        const roundTripMs = Math.max(atMs - this.#pingedMs, 0.01);
        this.#maxQueueBytes = (windowBytes * maxPingMs) / roundTripMs;
        this.#samples.push({ atMs, roundTripMs, bytesPerMs: this.#bytesSincePing / roundTripMs });
        this.#resize();
      }),
    );
  }

  #resize(): void {
    if (this.#session.destroyed) return;
    const nowMs = this.#clock.now();
    this.#samples = this.#samples.filter(({ atMs }) => nowMs < atMs + sampleLifetimeMs);
    const wanted = Math.min(neededBytes(this.#samples), this.#maxBytes, this.#maxQueueBytes);
    const allowed = Math.min(wanted, initialBytes + this.#allowedGrowth());
    // Powers of two, so that noise in the samples rarely changes the window.
    const bytes = Math.max(minBytes, 2 ** Math.floor(Math.log2(allowed)));
    // A connection that cannot grow yet is charged one byte, so that the others leave it a share.
    const isWanting = wanted > initialBytes;
    this.#memory?.account.set(isWanting ? Math.max(1, bytes - initialBytes) : 0);
    if (isWanting) this.#expiry.arm((this.#samples[0]?.atMs ?? nowMs) + sampleLifetimeMs);
    if (bytes !== this.#bytes) this.#announce(bytes);
  }

  #allowedGrowth(): number {
    if (this.#memory === undefined) return Number.POSITIVE_INFINITY;
    const { budget, account } = this.#memory;
    const freeBytes = budget.limit - budget.used + account.used;
    return Math.max(0, Math.min(freeBytes, budget.limit * account.fairShare));
  }

  /** Node cannot set the window of one stream, so each stream gets that of the connection. */
  #announce(bytes: number): void {
    this.#bytes = bytes;
    this.#attempt(() => {
      this.#session.settings?.({ initialWindowSize: Math.max(initialBytes, bytes) });
      this.#session.setLocalWindowSize?.(bytes);
    });
  }

  /** A session throws once it is destroyed, and so does a runtime that only has a stub. */
  #attempt(call: () => void): void {
    try {
      call();
    } catch {
      this.#pingState = 'unavailable';
    }
  }
}

/** The shortest round trip is the link's own. Longer ones include the wait behind queued data. */
function neededBytes(samples: readonly Sample[]): number {
  if (samples.length === 0) return initialBytes;
  const roundTripMs = Math.min(...samples.map((sample) => sample.roundTripMs));
  const bytesPerMs = Math.max(...samples.map((sample) => sample.bytesPerMs));
  return Math.max(initialBytes, 2 ** Math.ceil(Math.log2(headroom * bytesPerMs * roundTripMs)));
}
