/** Enforces fencing tokens on a partition's leader. `core/token-floors.ts` explains why it is safe. */

import {
  checkLockName,
  type LockGuard,
  lockLost,
} from '../../../proto/model/coordination/locks.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import { createFailure, errorToFailure, type Failure } from '../../../proto/model/failure.ts';
import type { BrokerCalls } from '../../cluster/broker-calls.ts';
import type { MetadataSource } from '../../cluster/metadata-source.ts';
import {
  type LockCoordinators,
  verifyLockToken,
} from '../../coordinator/lock/lock-coordinators.ts';
import type { Partition } from '../../replication/partition.ts';
import type { Admission } from '../admission.ts';
import type { AppendCheck } from '../produce/append-gate.ts';
import type { AppendCandidate } from '../produce/batch-appender.ts';
import type { RequestContext } from '../request.ts';
import { type TokenFloor, TokenFloors } from './core/token-floors.ts';

interface GuardVerifierOptions {
  readonly admission: Admission;
  readonly metadata: MetadataSource;
  readonly calls: BrokerCalls;
  readonly lockCoordinators: LockCoordinators;
}

/** About 20 MB with the longest names. An evicted floor costs one more verification. */
const maxFloors = 50_000;
const maxPendingVerifications = 10_000;
/** Long enough for a failover of the coordinator. The call itself takes two round trips. */
const verifyTimeoutMs = 5_000;

export class GuardVerifier {
  readonly #options: GuardVerifierOptions;
  readonly #floors = new TokenFloors(maxFloors);
  #pending = 0;

  constructor(options: GuardVerifierOptions) {
    this.#options = options;
  }

  /** The append check for guards and for the topic setting `guard.lock`. */
  check({
    hosted: { topic, replica },
    write: { guard },
    acks,
  }: AppendCandidate): ReturnType<AppendCheck> {
    const { guardLock } = topic.settings;
    if (guardLock !== undefined && guard?.name !== guardLock) {
      this.#options.admission.traffic.locks.refusedWrites++;
      const message = `topic "${topic.name}" accepts only writes that are guarded by lock "${guardLock}"; acquire it and pass it as the guard`;
      return createFailure('GUARD_REQUIRED', { message, details: { lock: guardLock } });
    }
    if (guard === undefined) return undefined;
    // At a weaker level, a deposed leader could acknowledge a token that its successor has fenced.
    if (acks !== 'all')
      return createFailure('INVALID_REQUEST', {
        message: `a guarded write needs acks=all, not acks=${acks}`,
      });
    return this.admit(replica, guard)?.catch((caught: unknown) => this.#refuse(caught));
  }

  /**
   * Returns undefined if the partition accepts the token now. Otherwise the promise resolves once
   * the token is verified, or rejects with LOCK_LOST.
   */
  admit(replica: Partition, guard: LockGuard): Promise<undefined> | undefined {
    const { topicId, partition, leadership } = replica;
    if (leadership === undefined)
      throw new HighwaterError('NOT_LEADER', 'this broker is not the leader of the partition');
    const floor = this.#floors.get({ topicId, partition, epoch: leadership.epoch }, guard.name);
    switch (floor.classify(guard.token)) {
      case 'admitted':
        return undefined;
      case 'stale':
        return Promise.reject(lockLost(guard, 'a later holder has fenced this partition'));
      case 'unverified':
        return this.#verify(floor, guard);
    }
  }

  async #verify(floor: TokenFloor, guard: LockGuard): Promise<undefined> {
    const { calls, lockCoordinators } = this.#options;
    if (this.#pending >= maxPendingVerifications)
      throw new HighwaterError(
        'OVERLOADED',
        `${maxPendingVerifications} lock tokens are already being verified; retry later`,
      );
    this.#pending++;
    try {
      // Creates `__locks` if no lock was ever taken, so that a made-up token gets a definite error.
      await lockCoordinators.findAll();
      await verifyLockToken(calls, guard, verifyTimeoutMs);
      floor.admit(guard.token);
    } finally {
      this.#pending--;
    }
  }

  #refuse(caught: unknown): Failure {
    const failure = errorToFailure(caught);
    if (failure.code === 'LOCK_LOST') this.#options.admission.traffic.locks.refusedWrites++;
    if (!failure.retriable) return { ...failure, maybeWritten: false };
    // The original code and leader hint are about `__locks`, and would mislead the producer.
    return createFailure('COORDINATOR_LOADING', {
      message: `cannot verify the guard with the lock's coordinator: ${failure.message}`,
    });
  }
}

/** Validates a lock name from a request, and throws unless the client may use the lock that way. */
export function authorizeLock(
  admission: Admission,
  context: Pick<RequestContext, 'principal'>,
  operation: 'write' | 'describe' | 'delete',
  name: string,
): void {
  checkLockName(name);
  admission.authorize(context, operation, { kind: 'lock', name });
}
