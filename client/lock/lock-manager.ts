/** Acquires, watches and releases the locks of one client. */

import {
  type AcquireLockRequest,
  lockService,
  type ReleaseLockRequest,
} from '../../proto/generated/highwater/v1/lock.ts';
import { checkLockName, checkLockTerms, lockLost } from '../../proto/model/coordination/locks.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import { invariant } from '../../proto/model/invariant.ts';
import type { Duration } from '../../proto/model/settings/units.ts';
import { forwardAbort } from '../../proto/runtime/abort.ts';
import type { Clock } from '../../proto/runtime/clock.ts';
import { forEachConcurrent } from '../../proto/runtime/concurrency.ts';
import type { ClientContext } from '../context/client-context.ts';
import {
  invalidRequest,
  rejectUnknownOptions,
  validateOptions,
  withDurations,
} from '../validation.ts';
import { interruptible } from '../waiting.ts';
import { LeaseRenewer, LockLease } from './lease-renewer.ts';
import { Lock } from './lock.ts';
import { type LockHolder, toLockHolder } from './lock-admin.ts';
import type { LockRouter } from './lock-router.ts';

/** Options for {@link Client.lock} and {@link Client.tryLock}. */
export interface LockOptions {
  /**
   * How long the lock outlives a holder that stops renewing it, from 1000 to 3600000 milliseconds.
   * A shorter TTL gives a faster takeover, but loses the lock in shorter pauses and outages.
   * @defaultValue 10000
   */
  readonly ttlMs?: Duration;
  /**
   * Shown to watchers, such as the address of an elected leader. At most 1,024 bytes.
   * @defaultValue ''
   */
  readonly value?: string;
  /**
   * How long to try before failing with `DEADLINE_EXCEEDED`.
   * @defaultValue no limit for `lock`, and 30000 for `tryLock`
   */
  readonly timeoutMs?: Duration;
  /** Stops waiting, with `CANCELLED`. It has no effect once the lock is held. */
  readonly signal?: AbortSignal;
}

const defaultTtlMs = 10_000;
const defaultTryTimeoutMs = 30_000;
/** Long enough to connect and commit the release. If it times out, the lock expires by itself. */
const releaseTimeoutMs = 5_000;
const releaseConcurrency = 100;
/** The longest wait at the coordinator, which limits how long a frozen one goes unnoticed. */
const maxPollMs = 3_000;
/** Enough to open a connection with TLS to a coordinator that is 400 ms away. */
const responseGraceMs = 2_000;

export class LockManager {
  readonly #context: ClientContext;
  readonly #clock: Clock;
  readonly #router: LockRouter;
  readonly #renewer: LeaseRenewer;
  readonly #closed = new AbortController();
  /** Acquisitions and releases in flight, which `close` waits for. */
  readonly #pending = new Set<Promise<unknown>>();

  constructor(context: ClientContext, router: LockRouter) {
    this.#context = context;
    this.#clock = context.runtime.clock;
    this.#router = router;
    this.#renewer = new LeaseRenewer(this.#clock, router);
  }

  async acquire(name: string, options: LockOptions): Promise<Lock> {
    const lock = await this.#track(this.#claim(name, options, false));
    invariant(lock !== undefined, 'a waiting claim must end with a lock or an error');
    return lock;
  }

  tryAcquire(name: string, options: LockOptions): Promise<Lock | undefined> {
    return this.#track(this.#claim(name, options, true));
  }

  watch(
    name: string,
    options: { readonly signal?: AbortSignal },
  ): AsyncGenerator<LockHolder | undefined> {
    checkLockName(name);
    const { signal } = validateOptions(options, 'watchLock');
    const stop = new AbortController();
    return interruptible(this.#follow(name, stop, signal), () => stop.abort());
  }

  /** Ends all waits and releases all locks. */
  async close(): Promise<void> {
    this.#closed.abort();
    while (this.#pending.size > 0) await Promise.allSettled(this.#pending);
    const { leases } = this.#renewer;
    const deadlineMs = this.#clock.now() + releaseTimeoutMs;
    for (const lease of leases) lease.end(lockLost(lease.claim, 'the client was closed'));
    await forEachConcurrent(leases, releaseConcurrency, ({ claim }) =>
      this.#release(claim, deadlineMs),
    );
  }

  async #claim(name: string, options: LockOptions, onlyIfFree: boolean): Promise<Lock | undefined> {
    this.#context.runtime.checkTimers?.();
    const request = this.#createRequest(name, options, onlyIfFree);
    const { timeoutMs = onlyIfFree ? defaultTryTimeoutMs : Infinity } = withDurations(options);
    if (typeof timeoutMs !== 'number' || !(timeoutMs > 0))
      throw invalidRequest(
        `timeoutMs ${timeoutMs}: expected a number above 0; use tryLock to avoid waiting`,
      );
    const stop = new AbortController();
    const unlink = this.#link(stop, options.signal);
    try {
      const lease = await this.#poll(request, this.#clock.now() + timeoutMs, stop.signal);
      if (lease === undefined) return undefined;
      this.#renewer.add(lease);
      return new Lock(this.#context, lease, () => {
        lease.end(lockLost(lease.claim, 'it was released'));
        return this.#track(this.#release(request));
      });
    } catch (caught) {
      // The claim may be queued or even granted, and would block others until its TTL ends.
      void this.#track(this.#release(request));
      if (this.#closed.signal.aborted) throw new HighwaterError('CLOSED', 'the client is closed');
      const cause = HighwaterError.from(caught);
      if (!cause.retriable) throw cause;
      const detail = cause.code === 'DEADLINE_EXCEEDED' ? '' : `; last error: ${cause.message}`;
      throw new HighwaterError(
        'DEADLINE_EXCEEDED',
        `lock "${name}" was not acquired within ${timeoutMs} ms${detail}`,
        { cause, outcome: 'not-written' },
      );
    } finally {
      unlink();
    }
  }

  #createRequest(name: string, options: LockOptions, onlyIfFree: boolean): AcquireLockRequest {
    const known = { ttlMs: true, value: true, timeoutMs: true, signal: true };
    rejectUnknownOptions(validateOptions(options, 'lock'), known, 'lock');
    const { ttlMs = defaultTtlMs, value = '' } = withDurations(options);
    checkLockName(name);
    checkLockTerms({ ttlMs, value });
    const claimId = this.#context.runtime.random.uuid();
    const clientId = this.#context.channels.headers['highwater-client'] ?? '';
    const maxWaitMs = Math.min(Math.floor(ttlMs / 3), maxPollMs);
    return { name, claimId, clientId, ttlMs, value, maxWaitMs, onlyIfFree };
  }

  /** Repeats the request, which also renews the claim, until the lock is granted. */
  async #poll(
    request: AcquireLockRequest,
    deadlineMs: number,
    signal: AbortSignal,
  ): Promise<LockLease | undefined> {
    const { name, claimId, ttlMs, maxWaitMs } = request;
    const callLimits = { deadlineMs, signal, attemptMs: maxWaitMs + responseGraceMs };
    while (this.#clock.now() < deadlineMs) {
      const { token, sentAtMs } = await this.#router.call(
        name,
        lockService.acquireLock,
        request,
        callLimits,
      );
      if (token === 0n && request.onlyIfFree) return undefined;
      // A grant that was delayed, for example by a pause, may already have passed to someone else.
      const isFresh = this.#clock.now() - sentAtMs < (ttlMs * 2) / 3;
      if (token !== 0n && isFresh) return new LockLease({ name, claimId, token }, ttlMs, sentAtMs);
    }
    throw new HighwaterError('DEADLINE_EXCEEDED', 'the lock has another holder');
  }

  /** Ignores failures, because a claim that is no longer renewed expires anyway. */
  async #release(
    claim: ReleaseLockRequest,
    deadlineMs = this.#clock.now() + releaseTimeoutMs,
  ): Promise<void> {
    if (this.#clock.now() >= deadlineMs) return;
    await this.#router
      .call(claim.name, lockService.releaseLock, claim, { deadlineMs, attemptMs: responseGraceMs })
      .catch((err: unknown) =>
        this.#context.log.debug('Could not release a lock', { lock: claim.name, err }),
      );
  }

  async *#follow(
    name: string,
    stop: AbortController,
    signal: AbortSignal | undefined,
  ): AsyncGenerator<LockHolder | undefined> {
    const unlink = this.#link(stop, signal);
    const callLimits = {
      deadlineMs: Infinity,
      signal: stop.signal,
      attemptMs: maxPollMs + responseGraceMs,
    };
    let request = { name, knownToken: 0n, maxWaitMs: 0 };
    let reported: bigint | undefined;
    let highest = 0n;
    try {
      for (;;) {
        const { holder } = await this.#router.call(
          name,
          lockService.watchLock,
          request,
          callLimits,
        );
        const token = holder?.token ?? 0n;
        request = { name, knownToken: token, maxWaitMs: maxPollMs };
        // A deposed coordinator may briefly report an earlier holder.
        if (token === reported || (holder !== undefined && token < highest)) continue;
        reported = token;
        if (holder !== undefined) highest = token;
        yield toLockHolder(holder);
      }
    } catch (caught) {
      if (!stop.signal.aborted) throw caught;
    } finally {
      unlink();
    }
  }

  /** Aborts `stop` with the caller's signal or when the client closes. Returns a cleanup function. */
  #link(stop: AbortController, signal: AbortSignal | undefined): () => void {
    const links = [forwardAbort(stop, signal), forwardAbort(stop, this.#closed.signal)];
    return () => {
      for (const unlink of links) unlink();
    };
  }

  #track<Result>(work: Promise<Result>): Promise<Result> {
    this.#pending.add(work);
    return work.finally(() => this.#pending.delete(work));
  }
}
