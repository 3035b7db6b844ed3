/** Translates `LockService` to the lock API. */
import { lockService } from '../../../proto/generated/highwater/v1/lock.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import { formatHostPort } from '../../../proto/model/network/host-port.ts';
import type { BrokerApi } from '../../api/broker-api.ts';
import type { MethodRouter } from './method-router.ts';

export function registerLockService(router: MethodRouter, { locks }: BrokerApi): void {
  router.unary(lockService.findLockCoordinators, async (context) => ({
    addresses: (await locks.findCoordinators(context.listener)).map((found) =>
      found ? formatHostPort(found) : '',
    ),
  }));
  router.unary(lockService.acquireLock, async (context, request) => ({
    token: await locks.acquire(context, request),
  }));
  router.unary(lockService.renewLocks, async (context, request) => ({
    results: (await locks.renew(context, request.locks)).map((failure) => ({ failure })),
  }));
  router.unary(lockService.releaseLock, (context, claim) =>
    locks.release(context, claim).then(() => ({})),
  );
  router.unary(lockService.revokeLock, (context, guard) =>
    locks.revoke(context, guard).then(() => ({})),
  );
  router.unary(lockService.describeLock, (context, { name }) => locks.describe(context, name));
  router.unary(lockService.watchLock, async (context, request) => ({
    holder: await locks.watch(context, request),
  }));
  router.unary(lockService.listLocks, (context, { shard, after }) =>
    locks.list(context, shard, after),
  );
  router.unary(lockService.fencePartition, async (context, { guard, ...partition }) => {
    if (guard === undefined)
      throw new HighwaterError('INVALID_REQUEST', 'the guard field is required');
    return { endOffset: await locks.fence(context, partition, guard) };
  });
}
