import { describe, expect, it } from 'vitest';
import { nodeClock } from '../../../../proto/runtime/node/node-clock.ts';
import { Stopwatch } from '../../../../proto/runtime/stopwatch.ts';
import { endOfTick, outputStages } from '../../../../proto/runtime/tick.ts';
import { clockConformance } from '../clock.conformance.ts';

describe('nodeClock', () => {
  clockConformance(() => ({
    clock: nodeClock,
    until: (predicate) =>
      new Promise<void>((resolve) => {
        const check = () => (predicate() ? resolve() : void setTimeout(check, 1));
        check();
      }),
  }));

  it('charges each output stage to the principal that scheduled it, if any', async () => {
    let nowMs = 0;
    const stopwatch = new Stopwatch({ ...nodeClock, now: () => nowMs });
    const charged = { alice: 0, bob: 0 };
    const work = (ms: number): void => outputStages(nodeClock).soon(() => (nowMs += ms));
    stopwatch.start({ payer: {}, charge: (ms: number) => (charged.alice += ms) });
    work(1);
    stopwatch.start({ payer: {}, charge: (ms: number) => (charged.bob += ms) });
    work(10);
    stopwatch.stop();
    work(100);
    await endOfTick(nodeClock);
    stopwatch.stop();
    expect(charged).toEqual({ alice: 1, bob: 10 });
  });

  it('runs a chain of three output stages in one tick, and yields before a fourth', async () => {
    const stages = outputStages(nodeClock);
    let count = 0;
    const step = (): void => {
      if (++count < 5) stages.soon(step);
    };
    stages.soon(step);
    await endOfTick(nodeClock);
    expect(count).toBe(3);
    await endOfTick(nodeClock);
    expect(count).toBe(5);
  });
});
