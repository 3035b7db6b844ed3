/** How patient a link is. Every wait of the link is one of these. */
import { limits } from '../model/limits.ts';

export interface LinkTimings {
  /** From accepting or opening a connection (TLS included) to the peer's hello. */
  readonly helloMs: number;
  /** From dialling to an open connection; after that the peer counts as unreachable. */
  readonly dialMs: number;
  /** How often each side says that it lives. */
  readonly heartbeatMs: number;
  /** Nothing heard for so long closes the link as silent. Several heartbeats fit in. */
  readonly silentMs: number;
  /**
   * The wire of a silent link stays open until nothing was heard for so long, or the peer has read the goodbye.
   * Without that it would take the closing for the end of this process, and not wait for the session (rule 6.8).
   */
  readonly hangUpMs: number;
  /** The wait before the second attempt in a row; each further failure doubles it. */
  readonly minBackoffMs: number;
  /** The longest wait, and how long a link must have been up to count as a success. */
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
