/**
 * Enforces each principal's quotas on this broker, across all of its connections and protocols.
 *
 * Bytes are charged after the fact, and further work waits until the debt is repaid. A batch of any
 * size therefore gets through, and the average rate still holds.
 *
 * A throttled principal waits only on timers, so it delays no other principal.
 */

import { HighwaterError } from '../../proto/model/errors.ts';
import type { QuotaLimits } from '../../proto/model/quotas.ts';
import { listenForAbort } from '../../proto/runtime/abort.ts';
import type { Clock, Timer } from '../../proto/runtime/clock.ts';
import { MemoryBudget } from '../../proto/runtime/memory-budget.ts';
import { TokenBucket } from '../../proto/runtime/token-bucket.ts';
import { waitUntil } from '../../proto/runtime/wait-until.ts';
import type { MetadataSource } from '../cluster/metadata-source.ts';
import type { Principal } from '../security/authenticator.ts';
import type { RequestContext } from './request.ts';
import type { TrafficStats } from './traffic.ts';

interface QuotaOptions {
  readonly metadata: Pick<MetadataSource, 'image'>;
  readonly clock: Clock;
  readonly traffic: TrafficStats;
}

/** An idle principal saves up this much time at its full rate. */
const burstMs = 1_000;
/** How soon waiting work notices that a quota was raised or removed. */
const recheckMs = 250;
const sweepIntervalMs = 60_000;
/** Unary requests have no backpressure, so those that wait for one principal's quota are limited. */
const maxWaitingBytes = 16 * 1024 * 1024;

export class Quotas {
  readonly produce: RateQuota;
  readonly fetch: RateQuota;
  readonly #options: QuotaOptions;
  /** The open connections of each principal, represented by their close signals. */
  readonly #connections = new Map<string, Set<AbortSignal>>();

  constructor(options: QuotaOptions) {
    this.#options = options;
    this.produce = new RateQuota('produce', options);
    this.fetch = new RateQuota('fetch', options);
  }

  /**
   * Counts a connection until `closed` aborts, or throws OVERLOADED if it is one too many. The
   * super-user is exempt, so that it can always repair a quota.
   */
  admitConnection({ name, isSuperUser }: Principal, closed: AbortSignal): void {
    if (isSuperUser === true || closed.aborted) return;
    const open = this.#connections.get(name) ?? new Set();
    if (open.has(closed)) return;
    const limit = limitOf(this.#options, name, 'connections');
    if (open.size >= limit) {
      this.#options.traffic.quotas.refusals++;
      throw new HighwaterError(
        'OVERLOADED',
        `principal "${name}" has reached its quota of ${limit} connections to this broker; close one or raise the quota`,
      );
    }
    this.#connections.set(name, open.add(closed));
    listenForAbort(closed, () => {
      open.delete(closed);
      if (open.size === 0) this.#connections.delete(name);
    });
  }
}

/** The byte rates of all principals in one direction. */
class RateQuota {
  readonly #kind: 'produce' | 'fetch';
  readonly #limit: keyof QuotaLimits;
  readonly #options: QuotaOptions;
  readonly #buckets = new Map<string, TokenBucket>();
  readonly #waiting = new MemoryBudget();
  #sweepAtMs = 0;

  constructor(kind: 'produce' | 'fetch', options: QuotaOptions) {
    this.#kind = kind;
    this.#limit = `${kind}BytesPerSecond`;
    this.#options = options;
  }

  /** Infinite without a quota. */
  bytesPerSecond({ name, isExemptFromQuotas }: Principal): number {
    return isExemptFromQuotas === true
      ? Number.POSITIVE_INFINITY
      : limitOf(this.#options, name, this.#limit);
  }

  charge(principal: Principal, bytes: number): void {
    this.#bucketOf(principal)?.consume(bytes);
  }

  /** The time until the principal is within its quota again. */
  delayMs(principal: Principal): number {
    return this.#bucketOf(principal)?.waitMs ?? 0;
  }

  /** For a stream or connection. `onReady` is called when a refused `tryPass` would succeed. */
  createThrottle(onReady: () => void): Throttle {
    const { clock, traffic } = this.#options;
    return new Throttle(this, clock, (waitedMs) => {
      traffic.quotas.delayedMs[this.#kind] += waitedMs;
      onReady();
    });
  }

  /** Delays a unary request that holds `bytes` of memory. Resolves to false if `deadlineMs` comes first. */
  async wait(
    { principal, signal }: Pick<RequestContext, 'principal' | 'signal'>,
    bytes: number,
    deadlineMs: number,
  ): Promise<boolean> {
    const { clock, traffic } = this.#options;
    const account = this.#waiting.open(principal.name);
    if (account.connectionUsed >= maxWaitingBytes) return false;
    const startMs = clock.now();
    const readyAtMs = startMs + this.delayMs(principal);
    account.charge(bytes);
    try {
      return await waitUntil(() => clock.now() >= readyAtMs || this.delayMs(principal) === 0, {
        clock,
        signal,
        deadlineMs: Math.min(deadlineMs, readyAtMs),
        pollMs: recheckMs,
      });
    } finally {
      account.close();
      traffic.quotas.delayedMs[this.#kind] += clock.now() - startMs;
    }
  }

  #bucketOf(principal: Principal): TokenBucket | undefined {
    const rate = this.bytesPerSecond(principal);
    if (rate === Number.POSITIVE_INFINITY) return undefined;
    let bucket = this.#buckets.get(principal.name);
    if (bucket === undefined) {
      this.#sweep();
      bucket = new TokenBucket(this.#options.clock, rate, burstMs);
      this.#buckets.set(principal.name, bucket);
    }
    bucket.setRate(rate);
    return bucket;
  }

  /** Forgets principals without debt, because an OIDC provider can supply any number of them. */
  #sweep(): void {
    const nowMs = this.#options.clock.now();
    if (nowMs < this.#sweepAtMs) return;
    this.#sweepAtMs = nowMs + sweepIntervalMs;
    for (const [name, bucket] of this.#buckets) if (bucket.isAvailable) this.#buckets.delete(name);
  }
}

/**
 * Paces one stream or connection. It waits only for the debt that existed when it was refused, and
 * then passes once, so that the principal's other connections cannot starve it.
 */
export class Throttle {
  readonly #quota: RateQuota;
  readonly #clock: Clock;
  readonly #onReady: (waitedMs: number) => void;
  #timer: Timer | undefined;
  #hasWaited = false;

  constructor(quota: RateQuota, clock: Clock, onReady: (waitedMs: number) => void) {
    this.#quota = quota;
    this.#clock = clock;
    this.#onReady = onReady;
  }

  get isWaiting(): boolean {
    return this.#timer !== undefined;
  }

  /** Whether one more request or message may go ahead now. */
  tryPass(principal: Principal): boolean {
    if (this.isWaiting) return false;
    const delayMs = this.#hasWaited ? 0 : this.#quota.delayMs(principal);
    this.#hasWaited = false;
    if (delayMs > 0) this.#sleep(principal, this.#clock.now(), delayMs);
    return delayMs === 0;
  }

  close(): void {
    this.#timer?.cancel();
  }

  #sleep(principal: Principal, startMs: number, remainingMs: number): void {
    this.#timer = this.#clock.after(Math.min(remainingMs, recheckMs), () => {
      const nextMs = Math.min(remainingMs - recheckMs, this.#quota.delayMs(principal));
      if (nextMs > 0) return this.#sleep(principal, startMs, nextMs);
      this.#timer = undefined;
      this.#hasWaited = true;
      this.#onReady(this.#clock.now() - startMs);
    });
  }
}

function limitOf({ metadata }: QuotaOptions, name: string, limit: keyof QuotaLimits): number {
  const { quotas } = metadata.image;
  if (quotas.size === 0) return Number.POSITIVE_INFINITY;
  return (
    quotas.get(`User:${name}`)?.[limit] ?? quotas.get('User:*')?.[limit] ?? Number.POSITIVE_INFINITY
  );
}
