import { expect, test } from 'vitest';
import type { Clock } from '../../../proto/runtime/clock.ts';

/** `until` lets the clock's time pass until the predicate holds. */
export interface ClockUnderTest {
  readonly clock: Clock;
  readonly until: (predicate: () => boolean) => Promise<void>;
}

/** The conformance suite for Clock implementations. */
export function clockConformance(make: () => ClockUnderTest): void {
  test('fires a timer once and never early', async () => {
    const { clock, until } = make();
    const started = clock.now();
    const calls: number[] = [];
    clock.after(20, () => calls.push(clock.now()));
    let isLater = false;
    clock.after(45, () => {
      isLater = true;
    });
    await until(() => isLater);
    expect(calls).toHaveLength(1);
    expect(calls[0]).toBeGreaterThanOrEqual(started + 20);
  });

  test('never fires a cancelled timer, and ignores a late cancel', async () => {
    const { clock, until } = make();
    const calls: string[] = [];
    const cancelled = clock.after(5, () => calls.push('cancelled'));
    const kept = clock.after(10, () => calls.push('kept'));
    cancelled.cancel();
    await until(() => calls.length > 0);
    kept.cancel();
    cancelled.cancel();
    expect(calls).toEqual(['kept']);
  });

  test('runs callbacks passed to soon() after the current tick and its microtasks', async () => {
    const { clock, until } = make();
    const order: string[] = [];
    clock.after(0, () => {
      clock.soon(() => order.push('soon'));
      void Promise.resolve()
        .then(() => undefined)
        .then(() => order.push('promise'));
      order.push('tick');
    });
    await until(() => order.includes('soon'));
    expect(order).toEqual(['tick', 'promise', 'soon']);
  });

  test('runs callbacks passed to soon() in scheduling order', async () => {
    const { clock, until } = make();
    const order: number[] = [];
    for (const index of [0, 1, 2, 3]) clock.soon(() => order.push(index));
    await until(() => order.length === 4);
    expect(order).toEqual([0, 1, 2, 3]);
  });

  test('provides a monotonic time and a plausible integer wall-clock time', async () => {
    const { clock, until } = make();
    const seen: number[] = [clock.now()];
    for (const ms of [1, 2, 3]) clock.after(ms, () => seen.push(clock.now()));
    await until(() => seen.length === 4);
    expect(seen.toSorted((a, b) => a - b)).toEqual(seen);
    expect(clock.wall()).toBeGreaterThan(Date.UTC(2025, 0));
    expect(Number.isInteger(clock.wall())).toBe(true);
  });

  test('does not fire a delay above 2^31 ms immediately', async () => {
    const { clock, until } = make();
    let isFired = false;
    const timer = clock.after(2 ** 31 + 1000, () => {
      isFired = true;
    });
    let isLater = false;
    clock.after(20, () => {
      isLater = true;
    });
    await until(() => isLater);
    timer.cancel();
    expect(isFired).toBe(false);
  });
}
