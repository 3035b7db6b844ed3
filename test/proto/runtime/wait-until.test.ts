import { describe, expect, it } from 'vitest';
import { waitUntil } from '../../../proto/runtime/wait-until.ts';
import { VirtualTime } from '../../../tools/testing/virtual/virtual-time.ts';

function setUp() {
  const time = new VirtualTime();
  const listeners = new Set<() => void>();
  const subscribe = (wake: () => void) => {
    listeners.add(wake);
    return () => void listeners.delete(wake);
  };
  return { time, listeners, options: { clock: time.clock, deadlineMs: 100, subscribe } };
}

describe('waitUntil', () => {
  it('resolves to true on notification and leaves no timer or listener', async () => {
    const { time, listeners, options } = setUp();
    let isReady = false;
    const wait = waitUntil(() => isReady, options);
    isReady = true;
    for (const wake of listeners) wake();
    expect(await wait).toBe(true);
    expect([listeners.size, time.pendingCount]).toEqual([0, 0]);
  });

  it('polls at the given interval and resolves to false after a last check at the deadline', async () => {
    const { time, options } = setUp();
    const checks: number[] = [];
    const condition = () => {
      checks.push(time.now());
      return false;
    };
    const wait = waitUntil(condition, { ...options, pollMs: (elapsedMs) => elapsedMs + 20 });
    expect(await time.complete(wait, 1000)).toBe(false);
    expect(checks).toEqual([0, 20, 60, 100]);
  });

  it('rejects with the abort reason and leaves no timer or listener', async () => {
    const { time, listeners, options } = setUp();
    const abort = new AbortController();
    const wait = waitUntil(() => false, { ...options, signal: abort.signal });
    abort.abort(new Error('cancelled'));
    await expect(wait).rejects.toThrow('cancelled');
    expect([listeners.size, time.pendingCount]).toEqual([0, 0]);
  });

  it('rejects when the condition throws', async () => {
    const condition = () => {
      throw new Error('not the leader');
    };
    await expect(waitUntil(condition, setUp().options)).rejects.toThrow('not the leader');
  });
});
