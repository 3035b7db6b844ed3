import { describe, expect, it } from 'vitest';
import { nodeClock } from '../../../../proto/runtime/node/node-clock.ts';
import { outputStages, yieldToEventLoop } from '../../../../proto/runtime/time-slicing.ts';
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

  it('runs a chain of three output stages in one tick, and yields before a fourth', async () => {
    const stages = outputStages(nodeClock);
    let count = 0;
    const step = (): void => {
      if (++count < 5) stages.soon(step);
    };
    stages.soon(step);
    await yieldToEventLoop(nodeClock);
    expect(count).toBe(3);
    await yieldToEventLoop(nodeClock);
    expect(count).toBe(5);
  });
});
