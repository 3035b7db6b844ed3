import { describe, expect, it } from 'vitest';
import {
  copyTogether,
  RetentionDebt,
  RetentionMonitor,
  retainedBytes,
  retainedOverhead,
  shrinkToFit,
} from '../../../../proto/model/primitives/buffer-retention.ts';

const MiB = 1024 * 1024;

/** A view of `length` bytes into a new 1 MiB message. */
const viewOfMessage = (length: number): Buffer => Buffer.alloc(MiB, length).subarray(0, length);

describe('memory retained by buffer slices', () => {
  it('shrinkToFit copies only a view that retains more than twice its length', () => {
    const half = viewOfMessage(MiB / 2);
    expect(shrinkToFit(half) === half).toBe(true);
    expect(retainedBytes([shrinkToFit(viewOfMessage(10))])).toBe(10);
  });

  it('copyTogether copies slices without retaining their source buffers', () => {
    const views = [viewOfMessage(3), viewOfMessage(5)];
    const copies = copyTogether(views);
    expect(copies).toEqual(views);
    expect(retainedOverhead(copies)).toBe(0);
  });

  it('RetentionMonitor recommends copying slices once they retain more unused memory than allowed', () => {
    const monitor = new RetentionMonitor(4 * MiB);
    const views = Array.from({ length: 5 }, () => viewOfMessage(10));
    expect(views.map((view) => monitor.track(view))).toEqual([false, true, false, true, false]);
    expect(monitor.shouldCopy(views.slice(1))).toBe(false);
    expect(monitor.shouldCopy(views)).toBe(true);
  });

  it('RetentionDebt recommends copying slices until later messages make up for the wasted memory', () => {
    const debt = new RetentionDebt();
    debt.record(viewOfMessage(10), 10, false);
    debt.record(viewOfMessage(MiB), MiB / 2, true);
    expect(debt.shouldCopy).toBe(true);
    debt.record(viewOfMessage(MiB), MiB / 2, true);
    expect(debt.shouldCopy).toBe(false);
  });
});
