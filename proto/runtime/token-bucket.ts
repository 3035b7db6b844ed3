import type { Clock, Timer } from './clock.ts';

/**
 * A rate limiter. Tokens, usually bytes, accrue at a fixed rate up to a burst allowance.
 *
 * The balance may go negative: a caller consumes any amount, and further work waits until the debt
 * is repaid. A batch larger than the burst allowance therefore never blocks forever.
 */
export class TokenBucket {
  readonly #clock: Clock;
  #tokensPerSecond: number;
  readonly #burstMs: number;
  /** The time at which the balance is zero. It lies in the future while the bucket is in debt. */
  #repaidAtMs: number;
  readonly #waiters: (() => void)[] = [];
  #timer: Timer | undefined;
  /** Resolvers of the pending `take` calls, by their timers. */
  readonly #sleepers = new Map<Timer, () => void>();
  #isClosed = false;

  /**
   * Creates an empty bucket.
   *
   * @param tokensPerSecond A positive rate, or `Infinity` for no limit.
   * @param burstMs How many milliseconds' worth of tokens can accumulate while idle.
   */
  constructor(clock: Clock, tokensPerSecond: number, burstMs = 100) {
    this.#clock = clock;
    this.#tokensPerSecond = tokensPerSecond;
    this.#burstMs = burstMs;
    this.#repaidAtMs = clock.now();
  }

  /** Whether the bucket is out of debt, so that more work may start. */
  get isAvailable(): boolean {
    return this.waitMs === 0;
  }

  /** The time until the bucket is out of debt. */
  get waitMs(): number {
    return Math.max(0, this.#repaidAtMs - this.#clock.now());
  }

  get tokensPerSecond(): number {
    return this.#tokensPerSecond;
  }

  get isClosed(): boolean {
    return this.#isClosed;
  }

  /** Changes the rate. Existing debt is repaid at the new rate, except by pending `take` calls. */
  setRate(tokensPerSecond: number): void {
    if (tokensPerSecond === this.#tokensPerSecond) return;
    const { waitMs } = this;
    if (waitMs > 0)
      this.#repaidAtMs = this.#clock.now() + (waitMs * this.#tokensPerSecond) / tokensPerSecond;
    this.#tokensPerSecond = tokensPerSecond;
    this.#timer?.cancel();
    this.#timer = undefined;
    this.#scheduleNextWaiter();
  }

  /** Deducts tokens without waiting. */
  consume(tokens: number): void {
    const fromMs = Math.max(this.#repaidAtMs, this.#clock.now() - this.#burstMs);
    this.#repaidAtMs = fromMs + (tokens * 1000) / this.#tokensPerSecond;
  }

  /** Deducts tokens and waits until they are repaid. Debt of less than 1 ms is carried over. */
  async take(tokens: number): Promise<void> {
    this.consume(tokens);
    const { waitMs } = this;
    if (waitMs < 1 || this.#isClosed) return;
    await new Promise<void>((resolve) => {
      const timer = this.#clock.after(waitMs, () => {
        this.#sleepers.delete(timer);
        resolve();
      });
      this.#sleepers.set(timer, resolve);
    });
  }

  /**
   * Calls `callback` asynchronously once the current debt is repaid. Waiters run one at a time in
   * arrival order, so tokens that one consumes delay the next.
   */
  whenAvailable(callback: () => void): void {
    this.#waiters.push(callback);
    this.#scheduleNextWaiter();
  }

  /**
   * Resolves pending `take` calls and abandons `whenAvailable` callbacks. At a low rate, their
   * timers could keep the process alive for minutes.
   */
  close(): void {
    this.#isClosed = true;
    this.#timer?.cancel();
    for (const [timer, wake] of this.#sleepers) {
      timer.cancel();
      wake();
    }
    this.#sleepers.clear();
  }

  #scheduleNextWaiter(): void {
    if (this.#isClosed || this.#timer !== undefined || this.#waiters.length === 0) return;
    this.#timer = this.#clock.after(this.waitMs, () => {
      this.#timer = undefined;
      this.#waiters.shift()?.();
      this.#scheduleNextWaiter();
    });
  }
}
