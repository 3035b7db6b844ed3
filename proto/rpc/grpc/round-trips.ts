/** The round trips to the servers that a connector is connected to, measured with HTTP/2 pings. */
import { maxRoundTripMs, RoundTripEstimate } from '../../model/network/round-trip.ts';
import type { Clock } from '../../runtime/clock.ts';

/** Few, because an idle connection pings only every ten seconds. */
const keptSamples = 3;
/** Keepalive pings measure every open connection several times within this time. */
const lifetimeMs = 60_000;

export class ServerRoundTrips {
  readonly #clock: Clock;
  readonly #byAddress = new Map<string, { estimate: RoundTripEstimate; atMs: number }>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  record(address: string, tookMs: number): void {
    const atMs = this.#clock.now();
    for (const [other, known] of this.#byAddress)
      if (atMs - known.atMs > lifetimeMs) this.#byAddress.delete(other);
    const estimate = this.#byAddress.get(address)?.estimate ?? new RoundTripEstimate(keptSamples);
    estimate.add(Math.min(tookMs, maxRoundTripMs));
    this.#byAddress.set(address, { estimate, atMs });
  }

  /** For an address that is absent or was never measured, the longest round trip to any, or else 0. */
  msTo(address?: string): number {
    const known = address === undefined ? undefined : this.#byAddress.get(address);
    if (known !== undefined) return known.estimate.ms;
    return Math.max(0, ...Array.from(this.#byAddress.values(), ({ estimate }) => estimate.ms));
  }
}
