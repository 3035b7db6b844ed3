/**
 * Tracks the wall clocks that other nodes have reported, to cap the local one (rule B2.11).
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

/** Samples advance with the local monotonic clock, so setting the wall clock does not move them. */
export class PeerClocks {
  readonly #samples = new Map<NodeId, { readonly wallMs: number; readonly atMs: number }>();

  record(from: NodeId, wallMs: number, nowMs: number): void {
    this.#samples.set(from, { wallMs, atMs: nowMs });
    for (const [node, { atMs }] of this.#samples)
      if (nowMs - atMs > maxSampleAgeMs) this.#samples.delete(node);
  }

  /** Returns milliseconds since the Unix epoch. */
  confirmed(localWallMs: number, nowMs: number): number {
    if (this.#samples.size === 0) return localWallMs;
    const peerTimes = [...this.#samples.values()].map(
      ({ wallMs, atMs }) => wallMs + (nowMs - atMs),
    );
    return Math.min(localWallMs, Math.floor(Math.max(...peerTimes)));
  }
}
