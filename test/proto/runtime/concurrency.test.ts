import { setImmediate as turn } from 'node:timers/promises';
import { describe, expect, it, test } from 'vitest';
import { FairQueue, Semaphore } from '../../../proto/runtime/concurrency.ts';
import { SlowWork } from '../rpc/grpc/slow-work.ts';
import { stall } from './stall.ts';

describe('a few at once', () => {
  test('begins so many, and the rest in order', async () => {
    const gate = new Semaphore(2);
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
    const gate = new Semaphore(1);
    await expect(gate.run(() => Promise.reject(new Error('EIO')))).rejects.toThrow('EIO');
    expect(await gate.run(() => Promise.resolve('next'))).toBe('next');
  });
});

it('a line is worked off in turns, and a stalled source holds up no other', async () => {
  const work = new SlowWork();
  const context = () => ({ ...work.clock, signal: new AbortController().signal });
  const few = new FairQueue<string>();
  const { wait } = stall();
  const twenty = (source: string, answer: () => Promise<void>) =>
    Promise.all(Array.from({ length: 20 }, () => few.run(source, context(), answer)));
  void twenty('stalled', wait);
  await twenty('quick', async () => work.do());
  expect(work.count).toBe(20);
  expect(work.maxPerTick).toBeLessThanOrEqual(4);
});

it('who gives up behind a stalled source leaves the line, and takes no place with it', async () => {
  const { clock } = new SlowWork();
  const few = new FairQueue<string>();
  const { stalled, wait } = stall();
  const ask = ({ signal }: AbortController) => few.run('s', { ...clock, signal }, wait);
  const [stays, goes] = [new AbortController(), new AbortController()];
  const answers = [stays, goes].map(ask);
  const left: unknown[] = [];
  const leave = () => void ask(goes).catch((reason: unknown) => left.push(reason));
  leave();
  answers.push(ask(stays));
  goes.abort('gone');
  leave();
  await expect.poll(() => left).toEqual(['gone', 'gone']);
  expect(stalled.asked).toBe(2);
  stalled.release();
  await Promise.all(answers);
  expect(stalled.asked).toBe(3);
});
