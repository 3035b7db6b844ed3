/**
 * Enforces each principal's quotas on this broker, across all of its connections and protocols.
 *
 * Bytes and time are charged after the fact, and further work waits until the debt is repaid. A batch
 * of any size therefore gets through, and the average rate still holds.
 *
 * A throttled principal waits only on timers, so it delays no other principal.
 */

import { HighwaterError } from '../../proto/model/errors.ts';
import type { LimitUsage } from '../../proto/model/limits/limit-usage.ts';
import type { QuotaLimits, RequestUsage } from '../../proto/model/limits/quotas.ts';
import { listenForAbort } from '../../proto/runtime/abort.ts';
import type { Clock, Timer } from '../../proto/runtime/clock.ts';
import { MemoryBudget } from '../../proto/runtime/memory-budget.ts';
import { TokenBucket } from '../../proto/runtime/token-bucket.ts';
import { waitUntil } from '../../proto/runtime/wait-until.ts';
import type { Payer } from '../../proto/runtime/work-account.ts';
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
  readonly #request: RateQuota;

  constructor(options: QuotaOptions) {
    this.#options = options;
    this.produce = new RateQuota('produce', options);
    this.fetch = new RateQuota('fetch', options);
    this.#request = new RateQuota('request', options);
  }

  /** Lists the `count` busiest principals. */
  usage(count: number): RequestUsage[] {
    const { traffic, clock } = this.#options;
    return traffic.principals.busiest(count, clock.now());
  }

  /** The quotas on connections. The others only slow a principal down. */
  limitUsage(): LimitUsage[] {
    return Array.from(
      this.#options.traffic.principals.connections,
      ([name, open]): LimitUsage => ({
        limit: 'connections',
        scope: 'principal',
        name,
        unit: 'connections',
        used: open.size,
        max: limitOf(this.#options, name, 'connections'),
        fix: 'close unused clients, or raise its quota ("highwater quota set --connections")',
      }),
    ).filter(({ max }) => max < Number.POSITIVE_INFINITY);
  }

  /** The account for a principal's request time. The super-user and an exempt call are never delayed. */
  payerOf(principal: Principal, isExempt = false): Payer {
    const { principals, quotas } = this.#options.traffic;
    const { name, source, isSuperUser = false } = principal;
    return {
      name,
      isTrusted: isSuperUser,
      delayMs: () =>
        isExempt || source === 'super-user' ? undefined : this.#request.bucketOf(principal)?.waitMs,
      charge: (usedMs, nowMs) => {
        principals.charge(name, usedMs, nowMs);
        this.#request.charge(principal, usedMs);
      },
      onDelayed: (waitedMs) => {
        quotas.delayedMs.request += waitedMs;
      },
    };
  }

  /**
   * Counts a connection until `closed` aborts, or throws OVERLOADED if it is one too many. The
   * super-user is exempt. So is a call with `isExempt`, but not the other calls on its connection.
   */
  admitConnection({ name, isSuperUser }: Principal, closed: AbortSignal, isExempt = false): void {
    const { connections } = this.#options.traffic.principals;
    const open = connections.get(name) ?? new Set();
    if (open.has(closed) || closed.aborted) return;
    const limit = limitOf(this.#options, name, 'connections');
    if (open.size >= limit && isSuperUser !== true) {
      if (isExempt) return;
      this.#options.traffic.quotas.refusals++;
      throw new HighwaterError(
        'OVERLOADED',
        `principal "${name}" has reached its quota of ${limit} connections to this broker; close one or raise the quota`,
      );
    }
    connections.set(name, open.add(closed));
    listenForAbort(closed, () => {
      open.delete(closed);
      if (open.size === 0) connections.delete(name);
    });
  }
}

/** The limit behind each rate, and the bytes or milliseconds per second that one unit of it allows. */
const rates = {
  produce: { limit: 'produceBytesPerSecond', scale: 1 },
  fetch: { limit: 'fetchBytesPerSecond', scale: 1 },
  request: { limit: 'requestPercentage', scale: 10 },
} as const;

/** One kind of rate, for all principals. */
class RateQuota {
  readonly #kind: keyof typeof rates;
  readonly #options: QuotaOptions;
  readonly #buckets = new Map<string, TokenBucket>();
  readonly #waiting = new MemoryBudget();
  #sweepAtMs = 0;

  constructor(kind: keyof typeof rates, options: QuotaOptions) {
    this.#kind = kind;
    this.#options = options;
  }

  /** Infinite without a quota. */
  perSecond({ name, isExemptFromQuotas }: Principal): number {
    const { limit, scale } = rates[this.#kind];
    return isExemptFromQuotas === true
      ? Number.POSITIVE_INFINITY
      : limitOf(this.#options, name, limit) * scale;
  }

  charge(principal: Principal, amount: number): void {
    this.bucketOf(principal)?.consume(amount);
  }

  /** The time until the principal is within its quota again. */
  delayMs(principal: Principal): number {
    return this.bucketOf(principal)?.waitMs ?? 0;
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

  /** Undefined without a quota. */
  bucketOf(principal: Principal): TokenBucket | undefined {
    const rate = this.perSecond(principal);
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
