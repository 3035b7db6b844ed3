/** Limits of the HTTP listener, which a node scales to its file descriptors. */

export interface HttpLimits {
  readonly maxConnections: number;
  /** Maximum connections per remote address. */
  readonly maxConnectionsPerAddress: number;
  /** Idle timeout. A client that stops reading a response is dropped on its second expiry. */
  readonly idleTimeoutMs: number;
}

export const defaultHttpLimits: HttpLimits = {
  maxConnections: 512,
  maxConnectionsPerAddress: 128,
  idleTimeoutMs: 30_000,
};
