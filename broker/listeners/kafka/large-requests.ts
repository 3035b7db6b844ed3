/**
 * The memory for produce requests that are too large for the budget that all clients share. That
 * budget evicts its largest user, so a few of them would keep evicting each other.
 *
 * A request reserves its whole size at once, so one that has been granted can always complete.
 * Principals take turns. While others wait, a holder that makes too little progress loses its reservation.
 */
import { limits } from '../../../proto/model/limits/limits.ts';
import type { Clock, Timer } from '../../../proto/runtime/clock.ts';
import { type Contender, FairQueue } from '../../../proto/runtime/fair-queue.ts';

export interface LargeRequest {
  readonly bytes: number;
  readonly principal: string;
  receivedBytes(): number;
  onGranted(): void;
  /** The request has lost its reservation, because it was slow to arrive or to complete. */
  onRevoked(): void;
}

/** One principal's waiting requests, oldest first. Its usage counts the requests that were granted. */
interface Waiting extends Contender {
  readonly requests: Set<LargeRequest>;
}

const checkIntervalMs = 2000;

export class LargeRequests {
  readonly #clock: Clock;
  readonly #byPrincipal = new Map<string, Waiting>();
  readonly #queue = new FairQueue<Waiting>();
  /** The granted requests, each with the timer of its next progress check. */
  readonly #granted = new Map<LargeRequest, Timer>();
  #freeBytes: number = limits.maxKafkaLargeRequestsBytes;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** The bytes of the requests that have a reservation, and of those that wait for one. */
  usage(): { reserved: number; waiting: number } {
    let waiting = 0;
    for (const { requests } of this.#queue.waiting)
      for (const { bytes } of requests) waiting += bytes;
    return { reserved: limits.maxKafkaLargeRequestsBytes - this.#freeBytes, waiting };
  }

  isWaiting(request: LargeRequest | undefined): boolean {
    return (
      request !== undefined &&
      this.#byPrincipal.get(request.principal)?.requests.has(request) === true
    );
  }

  isGranted(request: LargeRequest | undefined): boolean {
    return request !== undefined && this.#granted.has(request);
  }

  /** Queues the request. It may be granted before this returns. */
  reserve(request: LargeRequest): void {
    const own = this.#byPrincipal.getOrInsertComputed(request.principal, () => ({
      used: 0,
      requests: new Set(),
    }));
    own.requests.add(request);
    this.#queue.add(own);
    this.#grant();
  }

  /** Frees the request's reservation or its place in the queue. Idempotent. */
  release(request: LargeRequest): void {
    this.#dequeue(request);
    this.#granted.get(request)?.cancel();
    if (this.#granted.delete(request)) this.#freeBytes += request.bytes;
    this.#grant();
  }

  #dequeue(request: LargeRequest): void {
    const own = this.#byPrincipal.get(request.principal);
    if (!own?.requests.delete(request) || own.requests.size > 0) return;
    this.#byPrincipal.delete(request.principal);
    this.#queue.delete(own);
  }

  #grant(): void {
    for (let own = this.#queue.peek(); own !== undefined; own = this.#queue.peek()) {
      const [request] = own.requests;
      if (request === undefined || request.bytes > this.#freeBytes) return;
      this.#queue.serve(own);
      this.#queue.charge(own, 1);
      this.#dequeue(request);
      this.#freeBytes -= request.bytes;
      this.#watch(request);
      request.onGranted();
    }
  }

  #watch(request: LargeRequest): void {
    const before = request.receivedBytes();
    const dueBytes = (request.bytes * checkIntervalMs) / limits.maxKafkaContendedTransferMs;
    const timer = this.#clock.after(checkIntervalMs, () => {
      if (this.#byPrincipal.size === 0 || request.receivedBytes() - before >= dueBytes)
        return this.#watch(request);
      this.release(request);
      request.onRevoked();
    });
    this.#granted.set(request, timer);
  }
}
