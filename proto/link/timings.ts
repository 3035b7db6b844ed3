import { limits } from '../model/limits/limits.ts';

/**
 * The timeouts and intervals of a peer link. They are fixed, because a dial and a hello come before
 * anything has been measured, and distance delays heartbeats without spacing them further apart.
 * `dialMs` has room for TCP and TLS 1.2 at a round trip of 600 ms.
 */
export interface LinkTimings {
  /** Timeout for the peer's hello, counted from when the connection (including TLS) is open. */
  readonly helloMs: number;
  /** Connect timeout, after which the peer counts as unreachable. */
  readonly dialMs: number;
  readonly heartbeatMs: number;
  /** Closes the link as `silent` after this long without data. Spans several heartbeats. */
  readonly silentMs: number;
  /**
   * Keeps the connection of a silent link open until this long after the last data, or until the
   * peer reads the goodbye. The peer would mistake an earlier close for a crash of this process and
   * not wait for the broker session to expire (rule failure-detection).
   */
  readonly hangUpMs: number;
  /** Backoff after the first failed attempt. It doubles with each further failure. */
  readonly minBackoffMs: number;
  /** Maximum backoff, and how long a link must stay up to reset the backoff. */
  readonly maxBackoffMs: number;
}

export const defaultLinkTimings: LinkTimings = {
  helloMs: limits.maxLinkHelloMs,
  dialMs: 2_000,
  heartbeatMs: 500,
  silentMs: 2_000,
  hangUpMs: 0,
  minBackoffMs: 25,
  maxBackoffMs: 500,
};
