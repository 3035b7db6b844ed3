import {
  type ListLocksRequest,
  type LockClaim,
  lockService,
} from '../../proto/generated/highwater/v1/lock.ts';
import { checkLockName, type LockGuard } from '../../proto/model/coordination/locks.ts';
import { HighwaterError } from '../../proto/model/errors.ts';
import { partitionNumber } from '../../proto/model/ids.ts';
import type { RequestOptions } from '../context/admin-calls.ts';
import type { ClientContext } from '../context/client-context.ts';
import { withJson } from '../json.ts';
import { invalidRequest, validateOptions, withDurations } from '../validation.ts';
import { resolveGuard } from './lock.ts';
import type { LockCallLimits, LockRouter } from './lock-router.ts';

/** A client that holds or waits for a lock. */
export interface LockClaimInfo {
  /** The `value` that the client passed. */
  readonly value: string;
  /** The authenticated identity of the client. */
  readonly principal: string;
  /** The client's `clientId`, or an empty string. */
  readonly clientId: string;
  /** How long the claim outlives its last renewal, in milliseconds. */
  readonly ttlMs: number;
  /** When the lock was granted or the wait began, in milliseconds since the Unix epoch. */
  readonly sinceMs: number;
}

/** The holder of a lock. */
export interface LockHolder extends LockClaimInfo {
  /** The holder's fencing token. */
  readonly token: bigint;
}

/** A lock in the result of {@link LockAdmin.list}. */
export interface LockSummary {
  /** The name of the lock. */
  readonly name: string;
  /** Undefined if nobody holds the lock. */
  readonly holder: LockHolder | undefined;
  /** The length of the lock's queue. */
  readonly waiterCount: number;
}

/** The result of {@link LockAdmin.describe}. */
export interface LockInfo extends Omit<LockSummary, 'waiterCount'> {
  /** The queue, starting with the next holder. */
  readonly waiters: readonly LockClaimInfo[];
}

const defaultTimeoutMs = 30_000;

/** Inspects and forcibly releases locks. Available as {@link Client.locks}. */
export class LockAdmin {
  readonly #context: ClientContext;
  readonly #router: LockRouter;

  /** @internal */
  constructor(context: ClientContext, router: LockRouter) {
    this.#context = context;
    this.#router = router;
  }

  /** Lists the locks that have a holder or waiters, sorted by name. */
  async list(options: RequestOptions = {}): Promise<LockSummary[]> {
    const callLimits = this.#resolve(options);
    const summaries: LockSummary[] = [];
    for (let index = 0; index === 0 || index < this.#router.partitionCount; index++) {
      for (let after: string | undefined = ''; after !== undefined;) {
        const request: ListLocksRequest = { shard: partitionNumber(index), after };
        const { locks, hasMore } = await this.#router.call(
          index,
          lockService.listLocks,
          request,
          callLimits,
        );
        for (const lock of locks) summaries.push({ ...lock, holder: toLockHolder(lock.holder) });
        after = hasMore ? locks.at(-1)?.name : undefined;
      }
    }
    return summaries.sort((a, b) => (a.name < b.name ? -1 : 1));
  }

  /** Returns a lock's holder and waiters. A lock that was never used is simply free. */
  async describe(name: string, options: RequestOptions = {}): Promise<LockInfo> {
    checkLockName(name);
    const { holder, waiters } = await this.#router.call(
      name,
      lockService.describeLock,
      { name },
      this.#resolve(options),
    );
    return {
      name,
      holder: toLockHolder(holder),
      waiters: waiters.map(({ token: _token, ...waiter }) => waiter),
    };
  }

  /**
   * Takes a lock from the holder that has this token, and grants it to the next waiter at once. The
   * holder finds out at its next renewal, so until then only guards keep the two apart.
   *
   * @throws `LOCK_LOST` if the token does not hold the lock.
   */
  async release(holder: LockGuard, options: RequestOptions = {}): Promise<void> {
    const guard = resolveGuard(holder);
    if (guard === undefined) throw invalidRequest('release: expected the name and token of a lock');
    try {
      await this.#router.call(guard.name, lockService.revokeLock, guard, this.#resolve(options));
    } catch (caught) {
      const { code, mayHaveBeenApplied } = HighwaterError.from(caught);
      // An earlier attempt may have released the lock and lost its response.
      if (code !== 'LOCK_LOST' || !mayHaveBeenApplied) throw caught;
    }
  }

  #resolve(options: RequestOptions): LockCallLimits {
    const { timeoutMs = defaultTimeoutMs, signal } = withDurations(
      validateOptions(options, 'options'),
    );
    return { deadlineMs: this.#context.runtime.clock.now() + timeoutMs, signal };
  }
}

export function toLockHolder(claim: LockClaim | undefined): LockHolder | undefined {
  return claim && withJson({ ...claim });
}
