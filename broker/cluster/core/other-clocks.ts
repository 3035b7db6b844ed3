/**
 * The clocks of other nodes, as they were told, and how far they confirm this node's (rule B2.11).
 *
 * Invariant: no time is confirmed that is later than the own clock, or than all others that count. Who has heard
 * none, as the only node, believes itself.
 */
import type { NodeId } from '../../../proto/model/ids.ts';

/**
 * A clock no longer counts when others have been heard for so long, and it has not: one that was ahead when its node
 * went down would else confirm every time for ever. While nobody is heard, all go on.
 */
const unheardMsMax = 60_000;

/** Moments are those of the monotonic clock here, so a clock goes on whatever this node's is set to. */
export class OtherClocks {
  readonly #told = new Map<NodeId, { readonly wallMs: number; readonly atMs: number }>();

  hear(from: NodeId, wallMs: number, nowMs: number): void {
    this.#told.set(from, { wallMs, atMs: nowMs });
    for (const [node, { atMs }] of this.#told)
      if (nowMs - atMs > unheardMsMax) this.#told.delete(node);
  }

  /** Milliseconds since 1970. */
  confirmed(ownWallMs: number, nowMs: number): number {
    if (this.#told.size === 0) return ownWallMs;
    const others = [...this.#told.values()].map(({ wallMs, atMs }) => wallMs + (nowMs - atMs));
    return Math.min(ownWallMs, Math.floor(Math.max(...others)));
  }
}
