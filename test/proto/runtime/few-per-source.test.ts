import { expect, it } from 'vitest';
import { FewPerSource } from '../../../proto/runtime/few-per-source.ts';
import { SlowWork } from '../rpc/grpc/slow-work.ts';
import { stall } from './stall.ts';

it('a line is worked off in turns, and a stalled source holds up no other', async () => {
  const work = new SlowWork();
  const context = () => ({ ...work.clock, signal: new AbortController().signal });
  const few = new FewPerSource<string>();
  const { wait } = stall();
  const twenty = (source: string, answer: () => Promise<void>) =>
    Promise.all(Array.from({ length: 20 }, () => few.run(source, context(), answer)));
  void twenty('stalled', wait);
  await twenty('quick', async () => work.do());
  expect(work.count).toBe(20);
  expect(work.mostInOneTurn).toBeLessThanOrEqual(4);
});

it('who gives up behind a stalled source leaves the line, and takes no place with it', async () => {
  const { clock } = new SlowWork();
  const few = new FewPerSource<string>();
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
