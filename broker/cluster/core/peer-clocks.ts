/**
 * Tracks the wall clocks that other nodes have reported, to cap the local one (rule retention-and-resets).
 *
 * Invariant: the confirmed time is never later than the local clock, nor than the latest peer
 * clock. Without samples, as on a single node, it is the local clock.
 */
import type { NodeId } from '../../../proto/model/ids.ts';

/**
 * A sample this old is dropped when another peer reports. Otherwise a clock that was ahead when its
 * node went down would confirm any time forever. While no peer reports, all samples are kept.
 */
const maxSampleAgeMs = 60_000;

/** A clock that is further than this from another one disagrees with it. */
export const maxSkewMs = 60_000;

/** Samples advance with the local monotonic clock, so setting the wall clock does not move them. */
export class PeerClocks {
  readonly #samples = new Map<NodeId, { readonly wallMs: number; readonly atMs: number }>();
  /** The offset of each peer's wall clock from this node's monotonic clock. */
  #offsetsMs: number[] = [];

  record(from: NodeId, wallMs: number, nowMs: number): void {
    this.#samples.set(from, { wallMs, atMs: nowMs });
    for (const [node, { atMs }] of this.#samples)
      if (nowMs - atMs > maxSampleAgeMs) this.#samples.delete(node);
    this.#offsetsMs = Array.from(this.#samples.values(), (sample) => sample.wallMs - sample.atMs);
  }

  /** Returns milliseconds since the Unix epoch. */
  confirmed(localWallMs: number, nowMs: number): number {
    if (this.#samples.size === 0) return localWallMs;
    return Math.min(localWallMs, Math.floor(nowMs + Math.max(...this.#offsetsMs)));
  }

  /** The local clock, or the nearest peer's if there are several and all are far ahead or far behind. */
  agreed(localWallMs: number, nowMs: number): number {
    if (this.#samples.size < 2) return localWallMs;
    const earliestMs = Math.floor(nowMs + Math.min(...this.#offsetsMs));
    const nearestMs = Math.max(earliestMs, this.confirmed(localWallMs, nowMs));
    return Math.abs(nearestMs - localWallMs) > maxSkewMs ? nearestMs : localWallMs;
  }
}
