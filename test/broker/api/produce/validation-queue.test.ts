import { describe, expect, it } from 'vitest';
import { ValidationQueue } from '../../../../broker/api/produce/validation-queue.ts';
import { limits } from '../../../../proto/model/limits/limits.ts';
import { nodeClock } from '../../../../proto/runtime/node/node-clock.ts';

describe('ValidationQueue', () => {
  it("holds back only the waiting connection's requests, and limits their bytes", async () => {
    const queue = new ValidationQueue(nodeClock);
    const finished: string[] = [];
    const add = (connection: string) =>
      queue.tryAdd(connection, 1, async () => void finished.push(connection));
    const release = await new Promise<() => void>((started) => {
      queue.tryAdd(
        'slow',
        limits.maxUnvalidatedBytes / 2 - 1,
        () => new Promise((resolve) => started(resolve)),
      );
    });
    expect([add('slow'), add('slow'), add('other')]).toEqual([true, false, true]);
    await expect.poll(() => finished).toEqual(['other']);
    release();
    await expect.poll(() => queue.isWaiting('slow')).toBe(false);
    expect(finished).toEqual(['other', 'slow']);
  });
});
