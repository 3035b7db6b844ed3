/** How far away the brokers are, for the windows and timeouts that depend on it. */

export interface MeasuresDistance {
  /** Absent if the connector measures nothing, in which case brokers count as nearby. */
  readonly measuredRoundTripMs?: (address?: string) => number;
}

/**
 * The network's round trip to a broker, without the broker's own work. With no address, or before
 * that broker has been measured, it is the longest to any broker.
 */
export function roundTripMs(runtime: MeasuresDistance, address?: string): number {
  return runtime.measuredRoundTripMs?.(address) ?? 0;
}

/** A call on a new connection takes one round trip each for TCP, TLS, HTTP/2's settings and itself. */
const firstCallRoundTrips = 4;

/** Extends a timeout that suits a nearby broker by the time that a call spends on the network. */
export function withDistance(
  runtime: MeasuresDistance,
  nearbyMs: number,
  address?: string,
): number {
  return nearbyMs + Math.floor(firstCallRoundTrips * roundTripMs(runtime, address));
}
