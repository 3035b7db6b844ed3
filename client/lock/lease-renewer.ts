/** Keeps the leases of a client's locks alive, with one timer and one request per broker. */
import { type LockRenewal, lockService } from '../../proto/generated/highwater/v1/lock.ts';
import { lockLost } from '../../proto/model/coordination/locks.ts';
import type { HighwaterError } from '../../proto/model/errors.ts';
import { failureToError } from '../../proto/model/failure.ts';
import { limits } from '../../proto/model/limits/limits.ts';
import { listenForAbort } from '../../proto/runtime/abort.ts';
import { type Clock, DeadlineTimer } from '../../proto/runtime/clock.ts';
import type { LockRouter } from './lock-router.ts';

/** A lease ends slightly early for the client, whose clock may run slower than the coordinator's. */
const usableTtlFraction = 0.97;
const maxRetryIntervalMs = 500;
/** Long enough to connect and make the call. A retry can start before the previous attempt times out. */
const maxAttemptMs = 5_000;

/**
 * The client's view of a held lock. It counts from when the last successful request was sent. The
 * coordinator counts from that request's arrival, so the client's lease always ends first.
 */
export class LockLease {
  readonly claim: LockRenewal;
  readonly ttlMs: number;
  readonly #ended = new AbortController();
  #renewedAtMs: number;
  #attemptedAtMs: number;

  constructor(claim: LockRenewal, ttlMs: number, sentAtMs: number) {
    this.claim = claim;
    this.ttlMs = ttlMs;
    this.#renewedAtMs = this.#attemptedAtMs = sentAtMs;
  }

  get signal(): AbortSignal {
    return this.#ended.signal;
  }

  /** Whether the last attempt has failed or is still in flight. */
  get isUnconfirmed(): boolean {
    return this.#attemptedAtMs > this.#renewedAtMs;
  }

  /** When the lease must next be renewed or ended. */
  get dueAtMs(): number {
    return Math.min(this.#attemptedAtMs + this.#intervalMs, this.#expiresAtMs);
  }

  /** True from halfway to the next attempt, so that locks taken at different times share requests. */
  shouldRenew(nowMs: number): boolean {
    return nowMs >= this.#attemptedAtMs + this.#intervalMs / 2;
  }

  /** Ends the lease if it has expired. Returns whether it is still held. */
  check(nowMs: number): boolean {
    if (nowMs >= this.#expiresAtMs && !this.signal.aborted)
      this.end(lockLost(this.claim, `it could not be renewed within its TTL of ${this.ttlMs} ms`));
    return !this.signal.aborted;
  }

  recordAttempt(nowMs: number): void {
    this.#attemptedAtMs = nowMs;
  }

  recordRenewal(sentAtMs: number): void {
    this.#renewedAtMs = Math.max(this.#renewedAtMs, sentAtMs);
  }

  end(reason: HighwaterError): void {
    this.#ended.abort(reason);
  }

  get #expiresAtMs(): number {
    return this.#renewedAtMs + this.ttlMs * usableTtlFraction;
  }

  /** A retry does not wait for the previous attempt, whose coordinator may be frozen. */
  get #intervalMs(): number {
    return this.isUnconfirmed ? Math.min(this.ttlMs / 8, maxRetryIntervalMs) : this.ttlMs / 3;
  }
}

export class LeaseRenewer {
  readonly #clock: Clock;
  readonly #router: LockRouter;
  readonly #leases = new Set<LockLease>();
  readonly #timer: DeadlineTimer;

  constructor(clock: Clock, router: LockRouter) {
    this.#clock = clock;
    this.#router = router;
    this.#timer = new DeadlineTimer(clock, () => this.#renewDue());
  }

  get leases(): readonly LockLease[] {
    return [...this.#leases];
  }

  /** Renews the lease until it ends. */
  add(lease: LockLease): void {
    this.#leases.add(lease);
    this.#timer.arm(lease.dueAtMs);
    listenForAbort(lease.signal, () => {
      this.#leases.delete(lease);
      if (this.#leases.size === 0) this.#timer.cancel();
    });
  }

  #renewDue(): void {
    const nowMs = this.#clock.now();
    const due = this.leases.filter((lease) => lease.check(nowMs) && lease.shouldRenew(nowMs));
    if (due.some((lease) => lease.isUnconfirmed)) this.#router.refresh();
    for (const lease of due) lease.recordAttempt(nowMs);
    const byAddress = Map.groupBy(due, (lease) => this.#router.addressOf(lease.claim.name));
    for (const [address, batch] of byAddress)
      while (batch.length > 0)
        void this.#renew(address, batch.splice(0, limits.maxLocksPerMessage), nowMs);
    for (const lease of this.#leases) this.#timer.arm(lease.dueAtMs);
  }

  /** Only LOCK_LOST ends a lease early. After any other failure it is retried until it expires. */
  async #renew(address: string, leases: readonly LockLease[], sentAtMs: number): Promise<void> {
    const timeoutMs = Math.min(maxAttemptMs, ...leases.map(({ ttlMs }) => ttlMs / 2));
    const locks = leases.map(({ claim }) => claim);
    const response = await this.#router
      .send(address, lockService.renewLocks, { locks }, { timeoutMs })
      .catch(() => undefined);
    if (response === undefined || response.results.some(({ failure }) => failure?.retriable))
      this.#router.refresh();
    response?.results.forEach(({ failure }, index) => {
      if (failure === undefined) leases[index]?.recordRenewal(sentAtMs);
      else if (failure.code === 'LOCK_LOST') leases[index]?.end(failureToError(failure));
    });
  }
}
