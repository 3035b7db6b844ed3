import { type LockGuard, lockLost } from '../../../proto/model/coordination/locks.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import { limits } from '../../../proto/model/limits/limits.ts';
import { type Steps } from '../../../proto/model/primitives/steps.ts';
import type { Clock } from '../../../proto/runtime/clock.ts';
import { waitUntil } from '../../../proto/runtime/wait-until.ts';
import { Coordinator, type CoordinatorOptions } from '../runtime/coordinator.ts';
import {
  type ClaimRef,
  type ClaimTerms,
  claimCharge,
  claimRemoval,
  decideEnqueue,
  decideSuccession,
  findClaim,
  inheritLeases,
  type LockClaimState,
  type LockRecord,
  type LockState,
  type LockTable,
  liveToken,
  renewClaim,
  type TokenSource,
} from './core/lock-table.ts';
import { lockMachine } from './lock-machine.ts';

export interface LockCoordinatorOptions extends CoordinatorOptions {
  readonly partition: number;
  /** How long a deposed coordinator may still believe that it leads. */
  readonly brokerLeaseMs: number;
  /** Keeps the tokens of a restored cluster above those of the lost one. */
  readonly epochBase: () => number;
  readonly counters: { grants: number; expirations: number };
}

export interface ClaimRequest extends ClaimRef, ClaimTerms {
  readonly onlyIfFree: boolean;
}

/** The limits of a request that waits for a lock to change. */
export interface LockWait {
  readonly deadlineMs: number;
  readonly signal: AbortSignal;
}

/** Serves the locks of one `__locks` partition. The decisions are in `core/lock-table.ts`. */
export class LockCoordinator extends Coordinator<LockTable, LockRecord> {
  readonly #options: LockCoordinatorOptions;
  readonly #clock: Clock;
  /** By lock name: called after each change of that lock. */
  readonly #listeners = new Map<string, Set<() => void>>();

  constructor(options: LockCoordinatorOptions) {
    super(lockMachine, options);
    this.#options = options;
    this.#clock = options.clock;
  }

  get #source(): TokenSource {
    const { log, partition, epochBase } = this.#options;
    return { epoch: epochBase() + log.epoch, partition };
  }

  /** Creates or renews a claim and waits for its grant. Resolves to the token, or 0 without one. */
  async acquire(request: ClaimRequest, wait: LockWait): Promise<bigint> {
    this.checkReady();
    const { name } = request;
    const nowMs = this.#clock.now();
    // Renew first, so that a waiter keeps its place while the log is not writable.
    const existing = renewClaim(this.state, request, nowMs);
    this.writer.checkWritable();
    this.#advance(name, nowMs);
    if (existing === undefined) {
      if (request.onlyIfFree && this.state.locks.has(name)) {
        await this.proveLeadership();
        return 0n;
      }
      this.pool.check(request.principal, claimCharge(request).bytes, 'more');
      this.#apply(name, [decideEnqueue(this.state, request)]);
      renewClaim(this.state, request, nowMs);
      this.#advance(name, nowMs);
    }
    await this.#waitFor(name, () => findClaim(this.state, request)?.token !== 0n, wait);
    return this.readCommitted((table) => findClaim(table, request)?.token ?? 0n);
  }

  /** Resolves to whether each lock is still held with its token. */
  renew(locks: readonly (ClaimRef & LockGuard)[]): Promise<boolean[]> {
    const nowMs = this.#clock.now();
    return this.readCommitted((table) =>
      locks.map(
        (lock) =>
          liveToken(table, lock.name, nowMs) === lock.token &&
          renewClaim(table, lock, nowMs)?.token === lock.token,
      ),
    );
  }

  /** Removes a claim, if it exists. The next grant is committed in the same batch. */
  async release(ref: ClaimRef): Promise<void> {
    this.checkReady();
    this.writer.checkWritable();
    if (findClaim(this.state, ref) !== undefined) this.#apply(ref.name, [claimRemoval(ref)]);
    this.#advance(ref.name, this.#clock.now());
    await this.proveLeadership();
  }

  /** Removes the holder. Throws LOCK_LOST if it has another token. */
  async revoke(guard: LockGuard): Promise<void> {
    this.checkReady();
    const holder = this.state.locks.get(guard.name)?.holder;
    if (holder?.token === guard.token) return this.release(holder);
    await this.proveLeadership();
    throw lockLost(guard);
  }

  /**
   * Throws LOCK_LOST unless the token holds the lock now. It proves this coordinator's leadership with a
   * write instead of relying on the broker lease (rule lock-tokens-never-fall).
   */
  async verify(guard: LockGuard): Promise<void> {
    this.checkReady();
    const isCurrent = liveToken(this.state, guard.name, this.#clock.now()) === guard.token;
    await this.proveLeadership();
    if (!isCurrent) throw lockLost(guard);
  }

  describe(name: string): Promise<LockDescription> {
    return this.readCommitted(({ locks }) => {
      const lock = locks.get(name);
      return { holder: lock?.holder, waiters: [...(lock?.waiters.values() ?? [])] };
    });
  }

  /** Resolves to the holder once its token differs from `knownToken`, or when the wait ends. */
  async watch(
    name: string,
    knownToken: bigint,
    wait: LockWait,
  ): Promise<LockClaimState | undefined> {
    this.checkReady();
    const holder = () => this.state.locks.get(name)?.holder;
    await this.#waitFor(name, () => (holder()?.token ?? 0n) !== knownToken, wait);
    return this.readCommitted(holder);
  }

  /** Returns the first page of the locks whose names are included, sorted by name. */
  list(includes: (name: string) => boolean): Promise<LockPage> {
    return this.readCommitted((table) => {
      const all = [...table.locks.values()].filter(({ name }) => includes(name));
      const locks = all
        .sort((a, b) => (a.name < b.name ? -1 : 1))
        .slice(0, limits.maxLocksPerMessage)
        .map(({ name, holder, waiters }) => ({ name, holder, waiterCount: waiters.size }));
      return { locks, hasMore: all.length > locks.length };
    });
  }

  /** The current state, which may be uncommitted. For metrics only. */
  peekAll(): Iterable<LockState> {
    return this.state.locks.values();
  }

  readonly onTimer = this.job('lock-expiry', () => this.#expireClaims());

  protected prepare(): Promise<void> {
    return Promise.resolve();
  }

  protected onLoaded(): void {
    inheritLeases(this.state, this.#clock.now(), this.#options.brokerLeaseMs);
  }

  protected onClosed(): void {
    for (const listeners of this.#listeners.values()) for (const notify of listeners) notify();
  }

  *#expireClaims(): Steps {
    for (const lock of this.state.locks.values()) {
      const records = decideSuccession(this.state, lock, this.#source, this.#clock.now());
      if (records.length > 0 && !this.writer.isWritable) return;
      this.#applySuccession(lock, records);
      yield 20 * records.length;
    }
  }

  #advance(name: string, nowMs: number): void {
    const lock = this.state.locks.get(name);
    if (lock !== undefined)
      this.#applySuccession(lock, decideSuccession(this.state, lock, this.#source, nowMs));
  }

  #applySuccession(lock: LockState, records: readonly LockRecord[]): void {
    const before = lock.holder;
    this.#apply(lock.name, records);
    if (lock.holder === before) return;
    if (before !== undefined) this.#options.counters.expirations++;
    if (lock.holder !== undefined) this.#options.counters.grants++;
  }

  /** Wakes waiting requests at once. Each then waits for the commit before it responds. */
  #apply(name: string, records: readonly LockRecord[]): void {
    if (records.length === 0) return;
    this.write(records, () => undefined);
    for (const notify of this.#listeners.get(name) ?? []) notify();
  }

  async #waitFor(name: string, condition: () => boolean, wait: LockWait): Promise<void> {
    const isDone = (): boolean => !this.isReady || condition();
    if (isDone()) return;
    const subscribe = (wake: () => void): (() => void) => {
      // Checked here, so that a release wakes one waiter and not the whole queue.
      const notify = (): void => {
        if (isDone()) wake();
      };
      const listeners = (this.#listeners.get(name) ?? new Set()).add(notify);
      this.#listeners.set(name, listeners);
      return () => {
        listeners.delete(notify);
        if (listeners.size === 0) this.#listeners.delete(name);
      };
    };
    try {
      await waitUntil(isDone, { ...wait, clock: this.#clock, subscribe });
    } catch (cause) {
      throw new HighwaterError('CANCELLED', 'the client stopped waiting for the lock', { cause });
    }
  }
}

export interface LockDescription {
  readonly holder: LockClaimState | undefined;
  readonly waiters: readonly LockClaimState[];
}

export interface LockPage {
  readonly locks: readonly (Pick<LockState, 'name' | 'holder'> & {
    readonly waiterCount: number;
  })[];
  readonly hasMore: boolean;
}
