/**
 * The addresses of host names. A lookup cannot be given up: it keeps one of the few threads that lookups may take
 * until the resolver is done, which without an answer is long after its dial has ended. If each dial began one,
 * those for one such name would pile up before all others, and a name that takes longer than a dial would never
 * be reached. So there is one lookup of a name at a time, and its answer serves the dials that come just after it.
 */
import dns, { type LookupAddress } from 'node:dns';
import type { Clock } from '../clock.ts';
import type { Logger } from '../logger.ts';

/** An answer is used for as long as it took, and this at most: a prompt resolver is asked at every dial. */
const keptMsMax = 5_000;
/** Longer than a dial waits. */
const slowMs = 2_000;

interface Lookup {
  readonly addresses: Promise<LookupAddress[]>;
  usedUntilMs: number;
}

export class DnsResolver {
  readonly #clock: Clock;
  readonly #logger: Logger;
  readonly #lookups = new Map<string, Lookup>();

  constructor(clock: Clock, logger: Logger) {
    this.#clock = clock;
    this.#logger = logger;
  }

  /** All addresses of a name, as the system has them. `hints` are those of `dns.lookup`, and the same each time. */
  resolve(host: string, hints = 0): Promise<LookupAddress[]> {
    const nowMs = this.#clock.now();
    for (const [name, { usedUntilMs }] of this.#lookups)
      if (usedUntilMs <= nowMs) this.#lookups.delete(name);
    return (this.#lookups.get(host) ?? this.#begin(host, hints)).addresses;
  }

  #begin(host: string, hints: number): Lookup {
    const startMs = this.#clock.now();
    const addresses = dns.promises.lookup(host, { hints, all: true });
    const lookup = { addresses, usedUntilMs: Number.POSITIVE_INFINITY };
    const ended = (isFound: boolean): void => {
      const nowMs = this.#clock.now();
      const tookMs = nowMs - startMs;
      lookup.usedUntilMs = nowMs + (isFound ? Math.min(tookMs, keptMsMax) : 0);
      if (tookMs < slowMs) return;
      const fields = { host, tookMs: Math.round(tookMs), isFound };
      this.#logger.warn('name-lookup-slow', 'A host name took long to look up.', fields);
    };
    addresses.then(
      () => ended(true),
      () => ended(false),
    );
    this.#lookups.set(host, lookup);
    return lookup;
  }
}
