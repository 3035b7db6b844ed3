import { describe, expect, it } from 'vitest';
import {
  copyTogether,
  RetentionDebt,
  RetentionMonitor,
  retainedBytes,
  retainedOverhead,
  shrinkToFit,
} from '../../../proto/model/buffer-retention.ts';

const MiB = 1024 * 1024;

/** A view of `length` bytes into a new 1 MiB message. */
const viewOfMessage = (length: number): Buffer => Buffer.alloc(MiB, length).subarray(0, length);

describe('buffer retention', () => {
  it('shrinkToFit copies only a view that retains more than twice its length', () => {
    const half = viewOfMessage(MiB / 2);
    expect(shrinkToFit(half) === half).toBe(true);
    expect(retainedBytes([shrinkToFit(viewOfMessage(10))])).toBe(10);
  });

  it('copyTogether keeps the contents and retains nothing else', () => {
    const views = [viewOfMessage(3), viewOfMessage(5)];
    const copies = copyTogether(views);
    expect(copies).toEqual(views);
    expect(retainedOverhead(copies)).toBe(0);
  });

  it('RetentionMonitor asks for a check after half its slack, and for copies beyond the slack', () => {
    const monitor = new RetentionMonitor(4 * MiB);
    const views = Array.from({ length: 5 }, () => viewOfMessage(10));
    expect(views.map((view) => monitor.track(view))).toEqual([false, true, false, true, false]);
    expect(monitor.shouldCopy(views.slice(1))).toBe(false);
    expect(monitor.shouldCopy(views)).toBe(true);
  });

  it('RetentionDebt asks for copies until a wasteful message is offset', () => {
    const debt = new RetentionDebt();
    debt.record(viewOfMessage(10), 10, false);
    debt.record(viewOfMessage(MiB), MiB / 2, true);
    expect(debt.shouldCopy).toBe(true);
    debt.record(viewOfMessage(MiB), MiB / 2, true);
    expect(debt.shouldCopy).toBe(false);
  });
});
