import { describe, expect, it } from 'vitest';
import { MemoryBudget } from '../../../proto/runtime/memory-budget.ts';

describe('MemoryBudget', () => {
  it('totals usage per call, connection and node', () => {
    const budget = new MemoryBudget(10);
    const call = budget.open('a');
    call.charge(3);
    budget.open('a').set(2);
    budget.open('b').charge(5);
    expect([call.used, call.connectionUsed, budget.used, budget.isFull]).toEqual([3, 5, 10, true]);
    call.release(1);
    expect([call.used, call.connectionUsed, budget.used, budget.isFull]).toEqual([2, 4, 9, false]);
  });

  it('ignores memory usage that is reported after a call has closed', () => {
    const budget = new MemoryBudget();
    const call = budget.open('a');
    call.charge(3);
    call.close();
    call.release(3);
    call.charge(1);
    expect([budget.used, call.connectionUsed]).toEqual([0, 0]);
  });

  it('gives no share to the thousands of connections and principals that have come and gone', () => {
    const budget = new MemoryBudget(10);
    const call = budget.open('a', { name: 'alice' });
    call.charge(3);
    for (let index = 0; index < 5_000; index++) {
      const passing = budget.open(`b${index}`, {
        name: index % 2 === 0 ? 'alice' : `user${index}`,
      });
      passing.charge(1);
      expect(call.fairShare).toBe(0.5);
      passing.close();
    }
    expect([call.fairShare, call.connectionUsed, budget.used]).toEqual([1, 3, 3]);
  });

  it('counts and evicts a call that was idle while thousands of connections came and went', () => {
    const budget = new MemoryBudget(10, () => undefined);
    let isEvicted = false;
    const call = budget.open('a', undefined, () => (isEvicted = true));
    for (const account of [
      call,
      ...Array.from({ length: 5_000 }, (_, at) => budget.open(`b${at}`)),
    ]) {
      account.charge(1);
      account.release(1);
    }
    call.charge(3);
    expect(call.connectionUsed).toBe(3);
    call.charge(8);
    expect([isEvicted, budget.used]).toEqual([true, 0]);
  });

  it('resolves a lazy connection ID once, on first use', () => {
    let lookups = 0;
    const call = new MemoryBudget().open(() => `a${lookups++}`);
    expect(lookups).toBe(0);
    call.charge(1);
    call.close();
    expect(lookups).toBe(1);
  });

  it('evicts the newest calls of the connection using the most memory until usage is within the limit', () => {
    const evicted: string[] = [];
    const budget = new MemoryBudget(10, () => {});
    for (const name of ['first', 'second', 'third'])
      budget.open('a', undefined, () => evicted.push(name)).charge(3);
    budget.open('b', undefined, () => evicted.push('other')).charge(5);
    expect(evicted).toEqual(['third', 'second']);
    expect(budget.used).toBe(8);
  });

  it('evicts from the largest principal, however thinly it spreads over its connections', () => {
    const evicted: string[] = [];
    const budget = new MemoryBudget(10, () => {});
    const open = (connection: string, name: string) =>
      budget.open(connection, { name }, () => evicted.push(connection));
    for (const connection of 'abcde') open(connection, 'shop').charge(2);
    open('f', 'hr').charge(4);
    expect(evicted).toEqual(['e', 'd']);
  });

  it('has limited room for others after one principal has filled it', () => {
    const budget = new MemoryBudget(16);
    const fill = (name: string): number => {
      const account = budget.open(name, { name });
      while (account.hasRoom) account.charge(1);
      return account.used;
    };
    expect(['a', 'b', 'c', 'd', 'e', 'f'].map(fill)).toEqual([16, 2, 2, 2, 2, 0]);
  });

  it('shares among principals first, and follows a connection that signs in', () => {
    const budget = new MemoryBudget();
    const late = { name: 'shop' };
    const accounts = [{ name: 'shop' }, { name: 'shop' }, late].map((owner, index) =>
      budget.open(`${index}`, owner),
    );
    for (const account of accounts) account.charge(1);
    late.name = 'hr';
    for (const account of accounts) account.charge(1);
    expect(accounts.map(({ fairShare }) => fairShare)).toEqual([0.25, 0.25, 0.5]);
  });

  it('reports an overflow again only after usage has fallen to half the limit', () => {
    const reported: string[] = [];
    const budget = new MemoryBudget(10, (connection) => reported.push(connection));
    const steady = budget.open('a');
    steady.charge(6);
    budget.open('b').charge(7);
    budget.open('c').charge(7);
    steady.release(1);
    budget.open('d').charge(7);
    expect(reported).toEqual(['b', 'd']);
  });
});
