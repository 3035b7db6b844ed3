/**
 * Resolves host names with at most one lookup in flight per name, and caches results briefly.
 *
 * A lookup cannot be cancelled. It occupies one of a few pool threads until the resolver gives up,
 * long after the connection attempt has timed out. With one lookup per attempt, an unresponsive
 * name would block all others, and a name that resolves slowly could never be reached.
 */
import dns, { type LookupAddress } from 'node:dns';
import type { Clock } from '../clock.ts';
import type { Logger } from '../logger.ts';

/** A result is cached for as long as its lookup took, up to this limit. */
const maxCacheMs = 5_000;
/** Lookups this slow outlast a connection attempt, and are logged. */
const slowMs = 2_000;

interface Lookup {
  readonly addresses: Promise<LookupAddress[]>;
  expiresAtMs: number;
}

export class DnsResolver {
  readonly #clock: Clock;
  readonly #logger: Logger;
  readonly #lookups = new Map<string, Lookup>();

  constructor(clock: Clock, logger: Logger) {
    this.#clock = clock;
    this.#logger = logger;
  }

  /**
   * Returns all addresses of `host`. `hints` goes to `dns.lookup` and must not vary between calls.
   */
  resolve(host: string, hints = 0): Promise<LookupAddress[]> {
    const nowMs = this.#clock.now();
    for (const [name, { expiresAtMs }] of this.#lookups)
      if (expiresAtMs <= nowMs) this.#lookups.delete(name);
    return (this.#lookups.get(host) ?? this.#startLookup(host, hints)).addresses;
  }

  #startLookup(host: string, hints: number): Lookup {
    const startMs = this.#clock.now();
    const addresses = dns.promises.lookup(host, { hints, all: true });
    const lookup = { addresses, expiresAtMs: Number.POSITIVE_INFINITY };
    const onSettled = (isFound: boolean): void => {
      const nowMs = this.#clock.now();
      const tookMs = nowMs - startMs;
      lookup.expiresAtMs = nowMs + (isFound ? Math.min(tookMs, maxCacheMs) : 0);
      if (tookMs < slowMs) return;
      const fields = { host, tookMs: Math.round(tookMs), isFound };
      this.#logger.warn(
        'name-lookup-slow',
        'A DNS lookup was slow; connections to this host may time out.',
        fields,
      );
    };
    addresses.then(
      () => onSettled(true),
      () => onSettled(false),
    );
    this.#lookups.set(host, lookup);
    return lookup;
  }
}
