import { describe, expect, it } from 'vitest';
import {
  decideEnqueue,
  decideSuccession,
  emptyLockTable,
  inheritLeases,
  type LockRecord,
  renewClaim,
  replayLockRecord,
} from '../../../../../broker/coordinator/lock/core/lock-table.ts';
import { lockMachine } from '../../../../../broker/coordinator/lock/lock-machine.ts';
import { limits } from '../../../../../proto/model/limits/limits.ts';

const name = 'indexer';

function createTable(source = { epoch: 1, partition: 3 }) {
  const table = emptyLockTable();
  const log: LockRecord[] = [];
  const apply = (...records: LockRecord[]): void => {
    log.push(...records);
    for (const record of records) replayLockRecord(table, record, 0);
  };
  const renew = (claimId: string, nowMs: number) => renewClaim(table, { name, claimId }, nowMs);
  const enqueue = (claimId: string, nowMs = 0, lock = name): void => {
    apply(
      decideEnqueue(table, {
        name: lock,
        claimId,
        ttlMs: 1_000,
        value: '',
        principal: '',
        clientId: '',
      }),
    );
    renew(claimId, nowMs);
  };
  const holderAt = (nowMs: number) => {
    const lock = table.locks.get(name);
    if (lock !== undefined) apply(...decideSuccession(table, lock, source, nowMs));
    return table.locks.get(name)?.holder;
  };
  return { table, log, apply, renew, enqueue, holderAt };
}

describe('lock table', () => {
  it('skips a waiter whose lease has expired, and never revives it', () => {
    const { enqueue, renew, holderAt, table } = createTable();
    for (const id of ['a', 'b', 'c']) enqueue(id);
    expect(holderAt(999)?.claimId).toBe('a');
    renew('c', 999);
    expect(renew('b', 1_000)).toBeUndefined();
    expect(holderAt(1_000)?.claimId).toBe('c');
    expect(holderAt(1_999)).toBeUndefined();
    expect(table.locks.size).toBe(0);
  });

  it('after a failover, keeps the holder for its TTL plus the broker lease', () => {
    const [before, after] = [createTable(), createTable()];
    before.enqueue('a');
    before.holderAt(0);
    after.apply(...before.log);
    inheritLeases(after.table, 0, 500);
    after.renew('a', 10);
    expect(after.holderAt(1_499)?.claimId).toBe('a');
    expect(after.holderAt(1_500)).toBeUndefined();
  });

  it('after a failover, keeps the queue but grants nothing to a waiter that it has not heard from', () => {
    const [before, after] = [createTable(), createTable()];
    for (const id of ['a', 'b']) before.enqueue(id);
    after.apply(...before.log);
    inheritLeases(after.table, 0, 500);
    after.renew('b', 10);
    expect(after.holderAt(10)).toBeUndefined();
    after.renew('a', 20);
    expect(after.holderAt(20)?.claimId).toBe('a');
  });

  it('derives tokens from the epoch and partition, and stores them exactly above 2^53', () => {
    const { enqueue, holderAt, log } = createTable({ epoch: 3_000_000, partition: 5 });
    enqueue('a');
    expect(holderAt(0)?.token).toBe((3_000_000n << 32n) + 13n);
    const stored = log.map((record) => lockMachine.encode(record));
    expect(stored.map(({ key, value }) => lockMachine.decode(key, value))).toEqual(log);
  });

  it('limits the waiters of a lock', () => {
    const { enqueue } = createTable();
    for (let at = 0; at < limits.maxLockWaiters; at++) enqueue(`claim-${at}`);
    expect(() => enqueue('extra')).toThrow('already has 1000 waiters');
  });
});
