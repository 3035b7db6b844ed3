import { HighwaterError } from '../../proto/model/errors.ts';
import type { Clock } from '../../proto/runtime/clock.ts';
import { TokenBucket } from '../../proto/runtime/token-bucket.ts';

/** Pages up to this size bypass the throttle, so readers that keep up are never delayed. */
const maxUnthrottledEvents = 20;
/** Also protects brokers, which re-encode each page while heartbeat responses queue behind it. */
const pagesPerSecond = 100;

/**
 * Limits the rate of large event pages. Each takes milliseconds to encode, so serving a thousand
 * readers at once would block the controller until it lost leadership.
 *
 * The peer link's limit on outstanding requests caps the number of waiters.
 */
export class EventQueryThrottle {
  readonly #bucket: TokenBucket;
  readonly #clock: Clock;
  #waiting = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
    this.#bucket = new TokenBucket(clock, pagesPerSecond, 0);
  }

  /** Resolves when the page may be sent. Rejects with OVERLOADED if that would be too late. */
  admit(eventCount: number, timeoutMs: number): Promise<void> {
    if (eventCount <= maxUnthrottledEvents) return Promise.resolve();
    if (this.#waiting === 0 && this.#bucket.isAvailable) {
      this.#bucket.consume(1);
      return Promise.resolve();
    }
    // Reserve half the timeout for delivery, or a long queue would serve every page just too late.
    const expiresAtMs = this.#clock.now() + timeoutMs / 2;
    this.#waiting++;
    return new Promise((resolve, reject) => {
      this.#bucket.whenAvailable(() => {
        this.#waiting--;
        if (this.#clock.now() > expiresAtMs) {
          reject(
            new HighwaterError(
              'OVERLOADED',
              'too many event queries are queued on the controller; retry later',
            ),
          );
          return;
        }
        this.#bucket.consume(1);
        resolve();
      });
    });
  }
}
