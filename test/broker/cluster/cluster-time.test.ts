import { describe, expect, it } from 'vitest';
import { ClusterTime } from '../../../broker/cluster/cluster-time.ts';
import { nodeId } from '../../../proto/model/ids.ts';
import { silentLogger } from '../../../proto/runtime/logger.ts';
import { VirtualTime } from '../../../tools/testing/virtual/virtual-time.ts';

const hourMs = 3_600_000;

function setup() {
  const time = new VirtualTime();
  const clock = time.clockFor('node');
  const logged: string[] = [];
  const log = (event: string): void => void logged.push(event);
  const logger = { ...silentLogger, warn: log, info: log };
  const cluster = new ClusterTime(nodeId(1), { clock, logger });
  const observe = (from: number, aheadMs: number, sentMs = clock.now()): void =>
    cluster.observe({ from: nodeId(from), wallMs: clock.wall() + aheadMs, requestedMs: sentMs });
  return {
    time,
    clock,
    logged,
    observe,
    correctionMs: () => cluster.agreed() - clock.wall(),
    heldBackMs: () => clock.wall() - cluster.confirmed(),
  };
}

describe('ClusterTime', () => {
  it('never runs ahead of the most advanced peer clock', () => {
    const { observe, heldBackMs } = setup();
    expect(heldBackMs()).toBe(0);
    observe(2, -2 * hourMs);
    observe(1, 0);
    expect(heldBackMs()).toBe(2 * hourMs);
    observe(3, -hourMs);
    expect(heldBackMs()).toBe(hourMs);
    observe(2, hourMs);
    expect(heldBackMs()).toBe(0);
  });

  it('advances without new samples and ignores jumps of the local clock', async () => {
    const { time, clock, observe, heldBackMs } = setup();
    observe(2, 0);
    await time.advance(hourMs);
    expect(heldBackMs()).toBe(0);
    clock.jumpWall(hourMs);
    expect(heldBackMs()).toBe(hourMs);
  });

  it("stops using a peer's fast clock once that peer is down", async () => {
    const { time, clock, observe, heldBackMs } = setup();
    observe(2, 2 * hourMs);
    await time.advance(hourMs);
    observe(3, 0);
    clock.jumpWall(hourMs);
    expect(heldBackMs()).toBe(hourMs);
  });

  it.each([hourMs, -hourMs])('lets two peers overrule the local clock by %i ms', (aheadMs) => {
    const { observe, correctionMs } = setup();
    observe(2, 2 * aheadMs);
    expect(correctionMs()).toBe(0);
    observe(3, aheadMs);
    expect(correctionMs()).toBe(aheadMs);
    observe(4, aheadMs / 100);
    expect(correctionMs()).toBe(0);
  });

  it('logs clock skew once, and does not mistake a delayed response for skew', async () => {
    const { time, logged, observe } = setup();
    await time.advance(hourMs);
    observe(2, -hourMs, 0);
    expect(logged).toEqual([]);
    for (const aheadMs of [-hourMs, hourMs, 0, 0]) observe(2, aheadMs);
    expect(logged).toEqual(['clocks-differ', 'clocks-agree']);
  });
});
