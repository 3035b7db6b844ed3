/**
 * Detects a feed that lags behind real time. Sockets and proxies can buffer megabytes, so on a slow
 * connection messages keep arriving but are minutes old.
 *
 * Only growth in the delay counts, so the node's and browser's clocks need not agree. A clock jump
 * looks like lag, which costs one extra snapshot.
 */
import type { FeedMessage } from '../../messages.ts';

const maxLagMs = 5_000;

/** Use one instance per connection. */
export class StreamDelay {
  #minDelayMs = Number.POSITIVE_INFINITY;

  /**
   * Records a message received at `timestampMs`. Returns true if reconnecting would give fresher data.
   */
  isBehind(message: FeedMessage, timestampMs: number): boolean {
    // Ignore the snapshot and events, which would take just as long on a new connection.
    if (message.kind !== 'state' || message.isFull) return false;
    const delayMs = timestampMs - message.timestampMs;
    this.#minDelayMs = Math.min(this.#minDelayMs, delayMs);
    return delayMs - this.#minDelayMs > maxLagMs;
  }
}
