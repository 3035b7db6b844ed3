import { setImmediate as tick } from 'node:timers/promises';
import { describe, expect, it, test } from 'vitest';
import { FairSemaphore, forEachConcurrent, Semaphore } from '../../../proto/runtime/concurrency.ts';
import { nodeClock } from '../../../proto/runtime/node/node-clock.ts';
import { sleep } from '../../../proto/runtime/sleep.ts';
import { VirtualTime } from '../../../tools/testing/virtual/virtual-time.ts';
import { stall } from './stall.ts';

describe('Semaphore', () => {
  test('runs as many tasks as it has permits, and the rest in arrival order', async () => {
    const semaphore = new Semaphore(2);
    const ends: (() => void)[] = [];
    const started: number[] = [];
    const all = [0, 1, 2, 3, 4].map((index) =>
      semaphore.run(() => {
        started.push(index);
        return new Promise<void>((resolve) => {
          ends.push(resolve);
        });
      }),
    );
    await tick();
    expect(started).toEqual([0, 1]);
    for (let ended = 0; ended < 5; ended++) {
      ends[ended]?.();
      await tick();
    }
    await Promise.all(all);
    expect(started).toEqual([0, 1, 2, 3, 4]);
  });

  test('releases the permit of a failed task', async () => {
    const semaphore = new Semaphore(1);
    await expect(semaphore.run(() => Promise.reject(new Error('EIO')))).rejects.toThrow('EIO');
    expect(await semaphore.run(() => Promise.resolve('next'))).toBe('next');
  });
});

describe('FairSemaphore without a total', () => {
  it('keeps serving the callers of one key while another key is stalled', async () => {
    const semaphore = new FairSemaphore(nodeClock, { each: 2 });
    const { stalled, wait } = stall();
    const twenty = (key: string, task: () => Promise<void>) =>
      Promise.all(Array.from({ length: 20 }, () => semaphore.run(key, task)));
    void twenty('stalled', wait);
    expect(await twenty('quick', () => tick())).toHaveLength(20);
    expect(stalled.calls).toBe(2);
  });

  it('removes cancelled callers from a stalled queue without reducing its concurrency', async () => {
    const semaphore = new FairSemaphore(nodeClock, { each: 2 });
    const { stalled, wait } = stall();
    const enqueue = ({ signal }: AbortController) => semaphore.run('s', wait, signal);
    const [stays, goes] = [new AbortController(), new AbortController()];
    const results = [stays, goes].map(enqueue);
    const left: unknown[] = [];
    const leave = () => void enqueue(goes).catch((reason: unknown) => left.push(reason));
    leave();
    results.push(enqueue(stays));
    goes.abort('gone');
    leave();
    await expect.poll(() => left).toEqual(['gone', 'gone']);
    expect(stalled.calls).toBe(2);
    stalled.release();
    await Promise.all(results);
    expect(stalled.calls).toBe(3);
  });
});

describe('forEachConcurrent', () => {
  it('starts items in order and stays within the concurrency limit', async () => {
    const started: number[] = [];
    let running = 0;
    let maxRunning = 0;
    await forEachConcurrent([1, 2, 3, 4, 5], 2, async (item) => {
      started.push(item);
      maxRunning = Math.max(maxRunning, ++running);
      await tick();
      running--;
    });
    expect(started).toEqual([1, 2, 3, 4, 5]);
    expect(maxRunning).toBe(2);
  });

  it('starts no task after a failure, and rejects only once running tasks finish', async () => {
    const finished: number[] = [];
    const result = forEachConcurrent([1, 2, 3], 2, async (item) => {
      if (item === 1) throw new Error('EIO');
      await tick();
      finished.push(item);
    });
    await expect(result).rejects.toThrow('EIO');
    expect(finished).toEqual([2]);
  });
});

describe('FairSemaphore', () => {
  /** Queues 100 tasks of each principal's duration, and counts those that end within a second. */
  async function finishedTasks(durationsMs: readonly number[]): Promise<number[]> {
    const time = new VirtualTime();
    const semaphore = new FairSemaphore(time.clock, { each: 1, total: 2 });
    const principals = durationsMs.map((ms) => ({ ms, finished: 0 }));
    for (const [name, principal] of principals.entries())
      for (let count = 0; count < 100; count++)
        void semaphore
          .run(String(name), () => sleep(time.clock, principal.ms))
          .then(() => principal.finished++);
    await time.advance(1_001);
    return principals.map(({ finished }) => finished);
  }

  it('leaves a permit to others while one principal runs a long task', async () => {
    expect(await finishedTasks([5_000, 10])).toEqual([0, 100]);
  });

  it('shares time, not turns', async () => {
    const [slow, , quick] = await finishedTasks([100, 100, 10]);
    expect(slow).toBeGreaterThanOrEqual(6);
    expect(quick).toBeGreaterThanOrEqual(60);
  });
});
