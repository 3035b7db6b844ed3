import { setImmediate as turn } from 'node:timers/promises';
import { describe, expect, test } from 'vitest';
import { FewAtOnce } from '../../../proto/runtime/few-at-once.ts';

describe('a few at once', () => {
  test('begins so many, and the rest in order', async () => {
    const gate = new FewAtOnce(2);
    const ends: (() => void)[] = [];
    const begun: number[] = [];
    const all = [0, 1, 2, 3, 4].map((index) =>
      gate.run(() => {
        begun.push(index);
        return new Promise<void>((resolve) => {
          ends.push(resolve);
        });
      }),
    );
    await turn();
    expect(begun).toEqual([0, 1]);
    for (let ended = 0; ended < 5; ended++) {
      ends[ended]?.();
      await turn();
    }
    await Promise.all(all);
    expect(begun).toEqual([0, 1, 2, 3, 4]);
  });

  test('goes on after a failure', async () => {
    const gate = new FewAtOnce(1);
    await expect(gate.run(() => Promise.reject(new Error('EIO')))).rejects.toThrow('EIO');
    expect(await gate.run(() => Promise.resolve('next'))).toBe('next');
  });
});
