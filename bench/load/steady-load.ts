/**
 * The part of a load in which as much was under way as may be: neither the start nor the end counts. Nor
 * does the time until what filled the window is acknowledged: meanwhile a producer with many partitions
 * takes its memory, and its batches grow to the size that they then keep.
 */
import { LatencyHistogram } from '../../client/cli/load/latency-histogram.ts';
import type { LoadOutcome } from './requests.ts';

interface Moment {
  readonly atMs: number;
  readonly acknowledged: number;
}

export class SteadyLoad {
  readonly #latency = new LatencyHistogram();
  #began: Moment | undefined;
  #ended: Moment | undefined;

  /** Twice as many records are written as may be under way. */
  begins(acknowledged: number): void {
    this.#began = { atMs: performance.now(), acknowledged };
  }

  /** The last record is written: from here on less and less is under way. */
  ends(acknowledged: number): void {
    this.#ended = { atMs: performance.now(), acknowledged };
  }

  /** Takes the time until a record is acknowledged that was sent just now. */
  async time(sent: Promise<unknown>): Promise<void> {
    const sentMs = performance.now();
    await sent;
    if (this.#began !== undefined && this.#ended === undefined)
      this.#latency.record(performance.now() - sentMs);
  }

  measured(): Pick<LoadOutcome, 'seconds' | 'measured' | 'latency'> {
    const [began, ended] = [this.#began, this.#ended];
    if (began === undefined || ended === undefined)
      throw new Error('the load was over before as much was under way as may be');
    return {
      seconds: (ended.atMs - began.atMs) / 1000,
      measured: ended.acknowledged - began.acknowledged,
      latency: this.#latency.summary(),
    };
  }
}
