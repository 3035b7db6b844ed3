/**
 * The memory for produce requests that are too large for the budget that all clients share. That
 * budget evicts its largest user, so a few of them would keep evicting each other.
 *
 * A request reserves its whole size at once, in arrival order, so one that has been granted can
 * always complete. While others wait, a holder that makes too little progress loses its reservation.
 */
import { limits } from '../../../proto/model/limits.ts';
import type { Clock, Timer } from '../../../proto/runtime/clock.ts';

export interface LargeRequest {
  readonly bytes: number;
  receivedBytes(): number;
  onGranted(): void;
  /** The request has lost its reservation, because it was slow to arrive or to complete. */
  onRevoked(): void;
}

const checkIntervalMs = 2000;

export class LargeRequests {
  readonly #clock: Clock;
  /** Oldest first. */
  readonly #waiting = new Set<LargeRequest>();
  /** The granted requests, each with the timer of its next progress check. */
  readonly #granted = new Map<LargeRequest, Timer>();
  #freeBytes: number = limits.maxKafkaLargeRequestsBytes;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  isWaiting(request: LargeRequest | undefined): boolean {
    return request !== undefined && this.#waiting.has(request);
  }

  isGranted(request: LargeRequest | undefined): boolean {
    return request !== undefined && this.#granted.has(request);
  }

  /** Queues the request. It may be granted before this returns. */
  reserve(request: LargeRequest): void {
    this.#waiting.add(request);
    this.#grant();
  }

  /** Frees the request's reservation or its place in the queue. Idempotent. */
  release(request: LargeRequest): void {
    this.#waiting.delete(request);
    this.#granted.get(request)?.cancel();
    if (this.#granted.delete(request)) this.#freeBytes += request.bytes;
    this.#grant();
  }

  #grant(): void {
    for (const request of this.#waiting) {
      if (request.bytes > this.#freeBytes) return;
      this.#waiting.delete(request);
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
