import { beforeAll, describe, expect, it } from 'vitest';
import type { LockOptions } from '../../../client/index.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import { sleep } from '../../../proto/runtime/sleep.ts';
import { rejection } from '../support/rejection.ts';
import { startLocks } from './lock-cluster.ts';

const lost = () => Promise.reject(new HighwaterError('CONNECTION_LOST', 'cut'));

/** The tests share a node, and use a lock name each. */
let s: Awaited<ReturnType<typeof startLocks>>;
beforeAll(async () => {
  s = await startLocks();
});

describe('acquiring a lock', () => {
  it.each([
    [{ ttl: 5 }, /unknown option "ttl"/],
    [{ ttlMs: '2h' }, /7200000/],
    [{ timeoutMs: 0 }, /use tryLock/],
    [{ value: 'v'.repeat(2_000) }, /1,?024/],
    [{ signal: true }, /expected an AbortSignal/],
  ])('refuses invalid options (%#)', async (options, message) => {
    await expect(s.hw.lock('invalid', options as LockOptions)).rejects.toThrow(message);
  });

  it('is not reentrant, and serves waiters in order with rising tokens', async () => {
    const first = await s.run(s.hw.lock('order'));
    const granted: string[] = [];
    const take = async (name: string): Promise<bigint> => {
      await using lock = await s.hw.lock('order');
      granted.push(name);
      return lock.token;
    };
    const waiters = Promise.all([take('a'), sleep(s.time.clock, 50).then(() => take('b'))]);
    await s.time.advance(200);
    expect(granted).toEqual([]);
    void first.release();
    const [a, b] = await s.run(waiters);
    expect([granted, first.token < a, a < b]).toEqual([['a', 'b'], true, true]);
  });

  it('does not queue behind its own grant when the response is lost', async () => {
    s.disturb('AcquireLock', 1, (send) => send().then(lost));
    expect((await s.run(s.hw.tryLock('lost')))?.isHeld).toBe(true);
  });

  it('does not trust a grant that arrives after the lock has passed on', async () => {
    s.disturb('AcquireLock', 1, async (send) => {
      const grant = await send();
      await s.rival.lock('late');
      return grant;
    });
    expect(await s.run(s.hw.tryLock('late', { ttlMs: 1_000 }))).toBeUndefined();
  });

  it('releases a grant that it never heard of when it times out', async () => {
    s.disturb('AcquireLock', Infinity, (send) => send().then(lost));
    const error = await s.run(rejection(s.hw.lock('unheard', { timeoutMs: '300ms' })));
    s.disturb('AcquireLock', 0, lost);
    expect(error).toMatchObject({ code: 'DEADLINE_EXCEEDED', outcome: 'not-written' });
    expect((await s.run(s.rival.lock('unheard', { timeoutMs: 500 }))).isHeld).toBe(true);
  });

  it('ignores its signal once the lock is held', async () => {
    const stop = new AbortController();
    const lock = await s.run(s.hw.lock('signal', { signal: stop.signal }));
    const second = rejection(s.hw.lock('signal', { signal: stop.signal }));
    stop.abort();
    expect([(await s.run(second)).code, lock.isHeld]).toEqual(['CANCELLED', true]);
  });
});

describe('releasing a lock', () => {
  it('ends the lease before the request is sent, and retries the request', async () => {
    const lock = await s.run(s.hw.lock('release'));
    s.disturb('ReleaseLock', 2, lost);
    const released = lock.release();
    expect(lock.signal.reason).toMatchObject({ code: 'LOCK_LOST' });
    await s.run(released);
    expect(await s.run(s.rival.tryLock('release'))).toBeDefined();
  });

  it('makes guarded sends and fences fail without a request', async () => {
    const guard = await s.run(s.hw.lock('guard'));
    await s.run(guard.release());
    expect((await rejection(s.hw.producer().send({ topic: 't' }, { guard }))).code).toBe(
      'LOCK_LOST',
    );
    expect((await rejection(guard.fence('t'))).code).toBe('LOCK_LOST');
  });
});

describe('fencing a topic', () => {
  it('returns the end of each partition, including one that was just added', async () => {
    const lock = await s.run(s.hw.lock('fence'));
    expect((await s.run(rejection(lock.fence('t')))).code).toBe('UNKNOWN_TOPIC');
    await s.run(s.admin.createTopic({ name: 't', partitions: 1 }));
    await s.run(s.hw.producer().send({ topic: 't' }));
    const ends = await s.run(s.admin.addPartitions('t', 2).then(() => lock.fence('t')));
    expect(ends.map(({ partition }) => partition)).toEqual([0, 1]);
    expect(ends[0]?.endOffset).toBe((ends[1]?.endOffset ?? 0n) + 1n);
  });
});

describe('watching a lock', () => {
  it('yields each change once, through failed requests, until the loop is left', async () => {
    const watch = s.hw.watchLock('watched');
    expect(await s.run(watch.next())).toEqual({ done: false, value: undefined });
    s.disturb('WatchLock', 2, lost);
    const taken = watch.next();
    await s.time.advance(4_000);
    await s.run(s.rival.lock('watched', { value: 'host-1' }));
    expect(await s.run(taken)).toMatchObject({ value: { value: 'host-1' } });
    const [pending] = await s.run(Promise.all([watch.next(), watch.return(undefined)]));
    expect(pending.done).toBe(true);
  });
});

describe('closing the client', () => {
  it('releases its locks, and ends its waits and watches', async () => {
    const { hw, rival, run } = await startLocks();
    await run(hw.lock('l'));
    const watch = hw.watchLock('l');
    await run(watch.next());
    const [waiter, watched] = await run(
      Promise.all([rejection(hw.lock('l')), watch.next(), hw.close()]),
    );
    expect([waiter.code, watched.done]).toEqual(['CLOSED', true]);
    expect(await run(rival.tryLock('l'))).toBeDefined();
  });
});
