/** A broker's lock coordinators: the coordinator runtime on `__locks`, keyed by lock name. */

import { brokerMethods } from '../../../proto/link/methods.ts';
import { lockEpochBase } from '../../../proto/metadata/image.ts';
import { locksTopic } from '../../../proto/metadata/topic-name.ts';
import type { LockGuard } from '../../../proto/model/coordination/locks.ts';
import type { BrokerCalls } from '../../cluster/broker-calls.ts';
import {
  CoordinatorRuntime,
  type CoordinatorRuntimeOptions,
  internalTopic,
} from '../runtime/coordinator-runtime.ts';
import { locksTopicPartitions } from './core/lock-table.ts';
import { LockCoordinator, type LockCoordinatorOptions } from './lock-coordinator.ts';

export type LockCoordinators = CoordinatorRuntime<LockCoordinator>;

interface LockCoordinatorsOptions
  extends CoordinatorRuntimeOptions,
    Pick<LockCoordinatorOptions, 'brokerLeaseMs' | 'counters'> {
  readonly calls: BrokerCalls;
}

/**
 * Holders cannot renew while a failover replays the log, so it must stay short: segments are small,
 * and the tombstone that every claim leaves behind is not kept for the usual day.
 */
const topic = internalTopic(locksTopic, locksTopicPartitions, 2 * 1024 * 1024, {
  'delete.retention.ms': 60_000,
});

export function createLockCoordinators(options: LockCoordinatorsOptions): LockCoordinators {
  const { brokerLeaseMs, counters, calls } = options;
  const epochBase = (): number => lockEpochBase(options.image());
  const runtime = new CoordinatorRuntime(
    {
      topic,
      stateKind: 'locks',
      create: (base, partition) =>
        new LockCoordinator({ ...base, partition, brokerLeaseMs, counters, epochBase }),
    },
    options,
  );
  calls.handle(brokerMethods.verifyLockToken, async (guard) => {
    await runtime.of(guard.name).verify(guard);
    return {};
  });
  return runtime;
}

/** Asks a lock's coordinator whether a token is current. Fails with LOCK_LOST if it is not. */
export function verifyLockToken(
  calls: BrokerCalls,
  guard: LockGuard,
  timeoutMs: number,
): Promise<unknown> {
  return calls.toCoordinator(locksTopic, guard.name, brokerMethods.verifyLockToken, guard, {
    timeoutMs,
  });
}
