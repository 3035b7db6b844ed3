/**
 * How far a page has fallen behind its stream. Sockets and proxies hold megabytes that the node takes for sent, so
 * on a slow line messages keep coming and are minutes old. The clocks of node and browser need not agree: only what
 * their difference has grown by counts. A clock that jumps looks the same, and costs one snapshot.
 */
import type { FeedMessage } from '../../../proto/console/messages.ts';

const behindMsMax = 5_000;

/** For one stream. */
export class StreamDelay {
  #leastMs = Number.POSITIVE_INFINITY;

  /** Takes a message that arrives now; true if a new stream would be nearer to the present. */
  isBehind(message: FeedMessage, wallMs: number): boolean {
    // Counted from the first change: a new stream would take as long for its snapshot and its events again.
    if (message.kind !== 'state' || message.isFull) return false;
    const delayMs = wallMs - message.wallMs;
    this.#leastMs = Math.min(this.#leastMs, delayMs);
    return delayMs - this.#leastMs > behindMsMax;
  }
}
