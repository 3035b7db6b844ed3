/** Lock operations: validation, authorization and routing to the lock's coordinator. */

import {
  checkLockTerms,
  type LockGuard,
  lockLost,
} from '../../../proto/model/coordination/locks.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import { errorToFailure, type Failure, failureToError } from '../../../proto/model/failure.ts';
import type { PartitionNumber, PartitionRef } from '../../../proto/model/ids.ts';
import { invariant } from '../../../proto/model/invariant.ts';
import type { Offset } from '../../../proto/model/offset.ts';
import { type Clock, responseDeadline } from '../../../proto/runtime/clock.ts';
import type { MetadataSource } from '../../cluster/metadata-source.ts';
import type { ClaimRef, LockClaimState } from '../../coordinator/lock/core/lock-table.ts';
import type {
  ClaimRequest,
  LockCoordinator,
  LockDescription,
  LockPage,
  LockWait,
} from '../../coordinator/lock/lock-coordinator.ts';
import type { LockCoordinators } from '../../coordinator/lock/lock-coordinators.ts';
import type { CoordinatorAddress } from '../../coordinator/runtime/coordinator-runtime.ts';
import { type Admission, checkClientName } from '../admission.ts';
import type { OffsetsApi } from '../fetch/offsets-api.ts';
import { type HostedPartitions, withLeaderHint } from '../hosted-partitions.ts';
import type { RequestContext } from '../request.ts';
import { authorizeLock, type GuardVerifier } from './guard-verifier.ts';

interface LockApiOptions {
  readonly admission: Admission;
  readonly clock: Clock;
  readonly metadata: MetadataSource;
  readonly partitions: HostedPartitions;
  readonly offsets: OffsetsApi;
  readonly guards: GuardVerifier;
  readonly lockCoordinators: LockCoordinators;
}

type Renewal = ClaimRef & LockGuard;

export class LockApi {
  readonly #options: LockApiOptions;

  constructor(options: LockApiOptions) {
    this.#options = options;
  }

  /** The coordinator of each partition. Needs no permission, because it reveals only broker addresses. */
  async findCoordinators(listener?: string): Promise<(CoordinatorAddress | undefined)[]> {
    return this.#options.lockCoordinators.findAll(listener);
  }

  /** Resolves to the fencing token, or to 0 if the lock was not granted within `maxWaitMs`. */
  async acquire(
    context: RequestContext,
    request: Omit<ClaimRequest, 'principal'> & { readonly maxWaitMs: number },
  ): Promise<bigint> {
    checkLockTerms(request);
    checkClientName('claim ID', request.claimId, 1);
    checkClientName('client ID', request.clientId, 0);
    const coordinator = await this.#coordinatorOf(context, 'write', request.name);
    return this.#wait(context, 'write', request, (wait) =>
      coordinator.acquire({ ...request, principal: context.principal.name }, wait),
    );
  }

  /** Resolves to the failure, if any, of each renewal. */
  async renew(
    context: RequestContext,
    locks: readonly Renewal[],
  ): Promise<(Failure | undefined)[]> {
    const { admission, lockCoordinators } = this.#options;
    const failures = new Map<Renewal, Failure>();
    const byCoordinator = new Map<LockCoordinator, Renewal[]>();
    for (const lock of locks) {
      try {
        authorizeLock(admission, context, 'write', lock.name);
        const coordinator = lockCoordinators.of(lock.name);
        byCoordinator.getOrInsert(coordinator, []).push(lock);
      } catch (caught) {
        failures.set(lock, errorToFailure(caught));
      }
    }
    const renewals = Array.from(byCoordinator, async ([coordinator, batch]) => {
      const held = await coordinator.renew(batch).catch(errorToFailure);
      for (const [index, lock] of batch.entries()) {
        if (!Array.isArray(held)) failures.set(lock, held);
        else if (!held[index]) failures.set(lock, errorToFailure(lockLost(lock)));
      }
    });
    await Promise.all(renewals);
    return locks.map((lock) => failures.get(lock));
  }

  async release(context: RequestContext, claim: ClaimRef): Promise<void> {
    return (await this.#coordinatorOf(context, 'write', claim.name)).release(claim);
  }

  /** Takes a lock from the holder that has this token. */
  revoke(context: RequestContext, guard: LockGuard): Promise<void> {
    const details = { lock: guard.name, token: String(guard.token) };
    return this.#options.admission.audited(context, 'revokeLock', details, async () =>
      (await this.#coordinatorOf(context, 'delete', guard.name)).revoke(guard),
    );
  }

  async describe(context: RequestContext, name: string): Promise<LockDescription> {
    return (await this.#coordinatorOf(context, 'describe', name)).describe(name);
  }

  async watch(
    context: RequestContext,
    request: { readonly name: string; readonly knownToken: bigint; readonly maxWaitMs: number },
  ): Promise<LockClaimState | undefined> {
    const coordinator = await this.#coordinatorOf(context, 'describe', request.name);
    return this.#wait(context, 'describe', request, (wait) =>
      coordinator.watch(request.name, request.knownToken, wait),
    );
  }

  /** Lists the locks of one partition of `__locks` that the client may describe. */
  async list(context: RequestContext, index: PartitionNumber, after: string): Promise<LockPage> {
    const { admission, lockCoordinators } = this.#options;
    const { length } = await this.findCoordinators();
    if (index >= length)
      throw new HighwaterError(
        'INVALID_REQUEST',
        `invalid partition ${index} of __locks; expected 0 to ${length - 1}`,
      );
    return lockCoordinators
      .at(index)
      .list(
        (name) => name > after && admission.allows(context, 'describe', { kind: 'lock', name }),
      );
  }

  /**
   * Makes a partition refuse older tokens, and returns an offset above all of their writes
   * (rule fence-stops-older-tokens). The linearizable read comes second: it waits for those writes to
   * commit, and proves that no other leader was accepting more.
   */
  async fence(context: RequestContext, ref: PartitionRef, guard: LockGuard): Promise<Offset> {
    const { admission, partitions, guards, offsets } = this.#options;
    authorizeLock(admission, context, 'write', guard.name);
    const found = admission.findPartition(context, 'write', ref);
    if (found.kind === 'failed') throw failureToError(found.failure);
    try {
      await guards.admit(found.replica, guard);
    } catch (caught) {
      throw withLeaderHint(caught, partitions, ref);
    }
    const [end] = await offsets.list(context, [{ ...ref, target: 'latest' }], 'linearizable');
    if (end?.failure !== undefined) throw failureToError(end.failure);
    invariant(end?.position !== undefined, 'a partition must have a latest offset');
    return end.position.offset;
  }

  async #coordinatorOf(
    context: RequestContext,
    operation: 'write' | 'describe' | 'delete',
    name: string,
  ): Promise<LockCoordinator> {
    authorizeLock(this.#options.admission, context, operation, name);
    // Creates `__locks` for a simple client that follows redirects instead of finding coordinators.
    await this.findCoordinators();
    return this.#options.lockCoordinators.of(name);
  }

  /** Runs a long poll, and withholds its result if the client has lost the right meanwhile. */
  async #wait<Result>(
    context: RequestContext,
    operation: 'write' | 'describe',
    { name, maxWaitMs }: { readonly name: string; readonly maxWaitMs: number },
    poll: (wait: LockWait) => Promise<Result>,
  ): Promise<Result> {
    const { admission, clock } = this.#options;
    const deadlineMs = Math.min(clock.now() + maxWaitMs, responseDeadline(context, clock));
    const result = await admission.statePools.whileWaiting(context.principal, 0, () =>
      poll({ deadlineMs, signal: context.signal }),
    );
    authorizeLock(admission, context, operation, name);
    return result;
  }
}
