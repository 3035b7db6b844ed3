import { HighwaterError } from '../../proto/model/errors.ts';
import { Queue } from '../../proto/model/primitives/queue.ts';
import type { Clock } from '../../proto/runtime/clock.ts';
import { TokenBucket } from '../../proto/runtime/token-bucket.ts';

/** Pages up to this size bypass the throttle, so readers that keep up are never delayed. */
const maxUnthrottledEvents = 20;
/** Also protects brokers, which re-encode each page while heartbeat responses queue behind it. */
const pagesPerSecond = 100;

interface WaitingQuery {
  readonly expiresAtMs: number;
  resolve(): void;
  reject(error: HighwaterError): void;
}

/**
 * Limits the rate of large event pages. Each takes milliseconds to encode, so serving a thousand
 * readers at once would block the controller until it lost leadership.
 *
 * The peer link's limit on outstanding requests caps the number of waiters.
 */
export class EventQueryThrottle {
  readonly #bucket: TokenBucket;
  readonly #clock: Clock;
  readonly #waiting = new Queue<WaitingQuery>();

  constructor(clock: Clock) {
    this.#clock = clock;
    this.#bucket = new TokenBucket(clock, pagesPerSecond, 0);
  }

  /** Resolves when the page may be sent. Rejects with OVERLOADED if that would be too late. */
  admit(eventCount: number, timeoutMs: number): Promise<void> {
    if (eventCount <= maxUnthrottledEvents) return Promise.resolve();
    if (this.#waiting.length === 0 && this.#bucket.isAvailable) {
      this.#bucket.consume(1);
      return Promise.resolve();
    }
    // Reserve half the timeout for delivery, or a long queue would serve every page just too late.
    const expiresAtMs = this.#clock.now() + timeoutMs / 2;
    return new Promise((resolve, reject) => {
      this.#waiting.push({ expiresAtMs, resolve, reject });
      if (this.#waiting.length === 1) this.#bucket.whenAvailable(() => this.#admitNext());
    });
  }

  /** Rejects expired queries in one pass, so that they do not delay the next live one. */
  #admitNext(): void {
    let next = this.#waiting.shift();
    while (next !== undefined && next.expiresAtMs < this.#clock.now()) {
      const message = 'too many event queries are queued on the controller; retry later';
      next.reject(new HighwaterError('OVERLOADED', message));
      next = this.#waiting.shift();
    }
    if (next === undefined) return;
    this.#bucket.consume(1);
    next.resolve();
    if (this.#waiting.length > 0) this.#bucket.whenAvailable(() => this.#admitNext());
  }
}
