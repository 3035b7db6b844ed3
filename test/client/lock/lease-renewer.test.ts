import { describe, expect, it } from 'vitest';
import { LockLease } from '../../../client/lock/lease-renewer.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import { startLocks } from './lock-cluster.ts';

const unreachable = () => Promise.reject(new HighwaterError('CONNECTION_LOST', 'cut'));
const createLease = () => new LockLease({ name: 'l', claimId: 'c', token: 1n }, 3_000, 0);

describe('a lock lease', () => {
  it('ends a little before its TTL, and a late renewal does not revive it', () => {
    const lease = createLease();
    expect([lease.check(2_900), lease.check(2_950)]).toEqual([true, false]);
    lease.recordRenewal(2_000);
    expect(lease.check(2_950)).toBe(false);
    expect(lease.signal.reason).toMatchObject({ code: 'LOCK_LOST' });
  });

  it('is extended by a renewal but not by an attempt', () => {
    const [attempted, renewed] = [createLease(), createLease()];
    attempted.recordAttempt(1_000);
    renewed.recordRenewal(1_000);
    expect([attempted.check(3_500), renewed.check(3_500)]).toEqual([false, true]);
  });

  it('is not shortened by the late response to an earlier renewal', () => {
    const lease = createLease();
    lease.recordRenewal(2_000);
    lease.recordRenewal(1_000);
    expect(lease.check(4_500)).toBe(true);
  });

  it('is renewed after a third of its TTL, and sooner while an attempt is unanswered', () => {
    const lease = createLease();
    expect(lease.dueAtMs).toBe(1_000);
    lease.recordAttempt(1_000);
    expect(lease.dueAtMs).toBe(1_375);
  });
});

describe('lock renewal', () => {
  it('uses one request for all locks, and stops when they are released', async () => {
    const { hw, run, time, countSent } = await startLocks();
    const locks = await run(
      Promise.all(['a', 'b', 'c'].map((name) => hw.lock(name, { ttlMs: '3s' }))),
    );
    await time.advance(3_500);
    expect(locks.map(({ isHeld }) => isHeld)).toEqual([true, true, true]);
    await run(Promise.all(locks.map((lock) => lock.release())));
    await time.advance(2_000);
    expect(countSent('RenewLocks')).toBe(3);
  });

  it.each([
    ['fail', unreachable],
    ['are never answered', () => new Promise<never>(() => undefined)],
  ])('keeps the lock when three requests %s', async (_, fault) => {
    const { hw, rival, run, time, disturb } = await startLocks();
    const lock = await run(hw.lock('l', { ttlMs: 1_000 }));
    disturb('RenewLocks', 3, fault);
    await time.advance(2_000);
    expect([lock.isHeld, await run(rival.tryLock('l'))]).toEqual([true, undefined]);
  });

  it('aborts the signal of a holder that is cut off before a rival gets the lock', async () => {
    const { hw, rival, run, disturb } = await startLocks();
    const lock = await run(hw.lock('l', { ttlMs: 1_000 }));
    disturb('RenewLocks', Infinity, unreachable);
    expect(await run(rival.lock('l').then(() => lock.signal.aborted))).toBe(true);
  });

  it('ends only the lock that an operator has released', async () => {
    const { hw, rival, run, time } = await startLocks();
    const locks = await run(
      Promise.all([hw.lock('a', { ttlMs: 3_000 }), hw.lock('b', { ttlMs: 3_000 })]),
    );
    await run(rival.locks.release(locks[1]));
    await time.advance(1_100);
    expect(locks.map(({ isHeld }) => isHeld)).toEqual([true, false]);
  });
});
