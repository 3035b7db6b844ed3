import { describe, expect, it } from 'vitest';
import type { Steps } from '../../../proto/model/primitives/steps.ts';
import { nodeClock } from '../../../proto/runtime/node/node-clock.ts';
import { schedulerOf } from '../../../proto/runtime/scheduler.ts';
import { runSteps, slicedJob } from '../../../proto/runtime/sliced-work.ts';

/** An event loop whose ticks the test runs by hand. */
function manualLoop() {
  const callbacks: (() => void)[] = [];
  const done: string[] = [];
  let nowMs = 0;
  const soon = (callback: () => void) => void callbacks.push(callback);
  return {
    lane: schedulerOf({ ...nodeClock, now: () => nowMs, soon }).background,
    *work(name: string, steps: number, estimate = 1_000, durationMs = 0): Steps {
      for (let left = steps; left > 0; left--) {
        done.push(name);
        nowMs += durationMs;
        yield estimate;
      }
    },
    /** Runs until idle, and returns the steps of each tick that had any. */
    ticks(): string[] {
      const ticks: string[] = [];
      while (callbacks.length > 0) {
        ticks.push(done.splice(0).join(''));
        for (const callback of callbacks.splice(0)) callback();
      }
      return ticks.filter((steps) => steps !== '');
    },
  };
}

describe('sliced work', () => {
  it('shares one slice per tick among all jobs', () => {
    const loop = manualLoop();
    void runSteps(loop.lane, loop.work('a', 6));
    void runSteps(loop.lane, loop.work('b', 6));
    expect(loop.ticks()).toEqual(['aaaaaabbbb', 'bb']);
  });

  it('lets a short job finish before a long one that started earlier', () => {
    const loop = manualLoop();
    void runSteps(loop.lane, loop.work('a', 100, 0, 1));
    void runSteps(loop.lane, loop.work('b', 3, 0, 1));
    expect(loop.ticks().join('').lastIndexOf('b')).toBeLessThan(30);
  });

  it('charges a step its duration if that exceeds its estimate', () => {
    const loop = manualLoop();
    void runSteps(loop.lane, loop.work('a', 5, 0, 6));
    expect(loop.ticks()).toEqual(['aa', 'aa', 'a']);
  });

  it('follows a pass with one more, however often it was triggered meanwhile', () => {
    const loop = manualLoop();
    let passes = 0;
    const trigger = slicedJob({ lane: loop.lane, operation: 'test' }, () =>
      loop.work(String(++passes), 3, 5_000),
    );
    for (let count = 0; count < 5; count++) trigger();
    expect(loop.ticks().join('')).toBe('111222');
  });

  it('abandons a pass once its owner has stopped', () => {
    const loop = manualLoop();
    let isActive = true;
    slicedJob({ lane: loop.lane, operation: 'test', isActive: () => isActive }, () =>
      loop.work('a', 50),
    )();
    isActive = false;
    expect(loop.ticks()).toEqual(['aaaaaaaaaa']);
  });
});
