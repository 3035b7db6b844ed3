/**
 * Measures the flushes that acknowledgements wait for. The broker reports the result in its
 * heartbeats, so that the controller can compare disks.
 */

import { LatencyHistogram } from '../../../proto/model/cluster/latency-buckets.ts';
import type { Clock } from '../../../proto/runtime/clock.ts';
import { type FileSystem, writeAll } from '../disk/file-system.ts';

/** A flush that ended longer ago says nothing about the disk now. */
const maxSampleAgeMs = 3_000;
const probeIntervalMs = 1_000;
const probeBytes = Buffer.alloc(512);

export class FlushLatency {
  readonly histogram = new LatencyHistogram();
  readonly #clock: Clock;
  /** The flushes in flight, oldest first. */
  readonly #running = new Set<{ readonly startMs: number }>();
  #last = { tookMs: 0, endMs: Number.NEGATIVE_INFINITY };
  #isProbing = false;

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

  /** Measures an idle disk by flushing a small file at `path`. Does nothing on a busy one. */
  async probe(fs: FileSystem, path: string): Promise<void> {
    const isIdle =
      this.#running.size === 0 && this.#clock.now() - this.#last.endMs >= probeIntervalMs;
    if (!isIdle || this.#isProbing) return;
    this.#isProbing = true;
    try {
      const file = await fs.open(path, 'create');
      try {
        await writeAll(file, [probeBytes], 0);
        await this.measure(file.sync().then(() => true));
      } finally {
        await file.close();
      }
    } catch {
      // The file holds no data. A full or failing disk is handled when a log writes to it.
    } finally {
      this.#isProbing = false;
    }
  }

  /**
   * Times `flush`, and returns it unchanged. It resolves to false if it synced nothing, which says
   * nothing about the disk and would make a slow one look fast.
   */
  measure(flush: Promise<boolean>): Promise<boolean> {
    const running = { startMs: this.#clock.now() };
    this.#running.add(running);
    const onEnd = (hasSynced: boolean): void => {
      this.#running.delete(running);
      if (!hasSynced) return;
      const endMs = this.#clock.now();
      this.#last = { tookMs: endMs - running.startMs, endMs };
      this.histogram.observe(this.#last.tookMs);
    };
    flush.then(onEnd, () => onEnd(false));
    return flush;
  }
}
