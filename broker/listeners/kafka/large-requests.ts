/**
 * The memory for produce requests that are too large for the budget that all clients share. That
 * budget evicts its largest user, so a few of them would keep evicting each other.
 *
 * A request reserves its whole size at once, so one that has been granted can always complete.
 * Principals take turns. While others wait, a holder that makes too little progress loses its reservation.
 */
import { limits } from '../../../proto/model/limits.ts';
import type { Clock, Timer } from '../../../proto/runtime/clock.ts';

export interface LargeRequest {
  readonly bytes: number;
  readonly principal: string;
  receivedBytes(): number;
  onGranted(): void;
  /** The request has lost its reservation, because it was slow to arrive or to complete. */
  onRevoked(): void;
}

const checkIntervalMs = 2000;

export class LargeRequests {
  readonly #clock: Clock;
  /** By principal, in the order of their turns. Each set is oldest first, and never empty. */
  readonly #waiting = new Map<string, Set<LargeRequest>>();
  /** The granted requests, each with the timer of its next progress check. */
  readonly #granted = new Map<LargeRequest, Timer>();
  #freeBytes: number = limits.maxKafkaLargeRequestsBytes;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** The bytes of the requests that have a reservation, and of those that wait for one. */
  usage(): { reserved: number; waiting: number } {
    let waiting = 0;
    for (const own of this.#waiting.values()) for (const { bytes } of own) waiting += bytes;
    return { reserved: limits.maxKafkaLargeRequestsBytes - this.#freeBytes, waiting };
  }

  isWaiting(request: LargeRequest | undefined): boolean {
    return request !== undefined && this.#waiting.get(request.principal)?.has(request) === true;
  }

  isGranted(request: LargeRequest | undefined): boolean {
    return request !== undefined && this.#granted.has(request);
  }

  /** Queues the request. It may be granted before this returns. */
  reserve(request: LargeRequest): void {
    const own = this.#waiting.get(request.principal) ?? new Set();
    this.#waiting.set(request.principal, own.add(request));
    this.#grant();
  }

  /** Frees the request's reservation or its place in the queue. Idempotent. */
  release(request: LargeRequest): void {
    const own = this.#waiting.get(request.principal);
    if (own?.delete(request) && own.size === 0) this.#waiting.delete(request.principal);
    this.#granted.get(request)?.cancel();
    if (this.#granted.delete(request)) this.#freeBytes += request.bytes;
    this.#grant();
  }

  #grant(): void {
    for (const [principal, own] of this.#waiting) {
      const [request] = own;
      if (request === undefined || request.bytes > this.#freeBytes) return;
      own.delete(request);
      this.#waiting.delete(principal);
      if (own.size > 0) this.#waiting.set(principal, own);
      this.#freeBytes -= request.bytes;
      this.#watch(request);
      request.onGranted();
    }
  }

  #watch(request: LargeRequest): void {
    const before = request.receivedBytes();
    const dueBytes = (request.bytes * checkIntervalMs) / limits.maxKafkaContendedTransferMs;
    const timer = this.#clock.after(checkIntervalMs, () => {
      if (this.#waiting.size === 0 || request.receivedBytes() - before >= dueBytes)
        return this.#watch(request);
      this.release(request);
      request.onRevoked();
    });
    this.#granted.set(request, timer);
  }
}
