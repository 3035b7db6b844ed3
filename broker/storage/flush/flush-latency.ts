/**
 * Measures the flushes that acknowledgements wait for. The broker reports the result in its
 * heartbeats, so that the controller can compare disks.
 */
import type { Clock } from '../../../proto/runtime/clock.ts';

/** A flush that ended longer ago says nothing about the disk now. */
const maxSampleAgeMs = 3_000;

export class FlushLatency {
  readonly #clock: Clock;
  /** The flushes in flight, oldest first. */
  readonly #running = new Set<{ readonly startMs: number }>();
  #last = { tookMs: 0, endMs: Number.NEGATIVE_INFINITY };

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /**
   * The duration of the last flush, or the age of one in flight if that is greater, so that a hung
   * flush counts. Undefined if the disk has been idle.
   */
  get currentMs(): number | undefined {
    const nowMs = this.#clock.now();
    const lastMs = nowMs - this.#last.endMs <= maxSampleAgeMs ? this.#last.tookMs : undefined;
    const [oldest] = this.#running;
    return oldest === undefined ? lastMs : Math.max(lastMs ?? 0, nowMs - oldest.startMs);
  }

  /** Times `flush`, and returns it unchanged. */
  measure<Result>(flush: Promise<Result>): Promise<Result> {
    const running = { startMs: this.#clock.now() };
    this.#running.add(running);
    const onEnd = (): void => {
      const endMs = this.#clock.now();
      this.#running.delete(running);
      this.#last = { tookMs: endMs - running.startMs, endMs };
    };
    flush.then(onEnd, onEnd);
    return flush;
  }
}
