import { describe, expect, it } from 'vitest';
import type { Steps } from '../../../proto/model/steps.ts';
import { runSliced, slicedJob } from '../../../proto/runtime/sliced-work.ts';

/** An event loop whose ticks the test runs by hand. */
function manualLoop() {
  const callbacks: (() => void)[] = [];
  const done: string[] = [];
  let nowMs = 0;
  return {
    clock: { now: () => nowMs, soon: (callback: () => void) => void callbacks.push(callback) },
    *work(name: string, steps: number, estimate = 1_000, durationMs = 0): Steps {
      for (let left = steps; left > 0; left--) {
        done.push(name);
        nowMs += durationMs;
        yield estimate;
      }
    },
    /** Runs until idle, and returns the steps of each tick. */
    ticks(): string[] {
      const ticks: string[] = [];
      while (callbacks.length > 0) {
        ticks.push(done.splice(0).join(''));
        for (const callback of callbacks.splice(0)) callback();
      }
      return ticks;
    },
  };
}

describe('sliced work', () => {
  it('shares one budget per tick among all jobs, which take turns', () => {
    const loop = manualLoop();
    void runSliced(loop.clock, loop.work('a', 20));
    void runSliced(loop.clock, loop.work('b', 2));
    expect(loop.ticks()).toEqual(['aaaaaaaaaa', 'ababaaaaaa', 'aa']);
  });

  it('charges a step its duration if that exceeds its estimate', () => {
    const loop = manualLoop();
    void runSliced(loop.clock, loop.work('a', 5, 0, 6));
    expect(loop.ticks()).toEqual(['aa', 'aa', 'a']);
  });

  it('follows a pass with one more, however often it was triggered meanwhile', () => {
    const loop = manualLoop();
    let passes = 0;
    const trigger = slicedJob({ clock: loop.clock, operation: 'test' }, () =>
      loop.work(String(++passes), 3, 5_000),
    );
    for (let count = 0; count < 5; count++) trigger();
    expect(loop.ticks().join('')).toBe('111222');
  });

  it('abandons a pass once its owner has stopped', () => {
    const loop = manualLoop();
    let isActive = true;
    slicedJob({ clock: loop.clock, operation: 'test', isActive: () => isActive }, () =>
      loop.work('a', 50),
    )();
    isActive = false;
    expect(loop.ticks()).toEqual(['aaaaaaaaaa']);
  });
});
