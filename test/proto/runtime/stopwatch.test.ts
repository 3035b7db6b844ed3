import { expect, it } from 'vitest';
import { nodeClock } from '../../../proto/runtime/node/node-clock.ts';
import { Stopwatch } from '../../../proto/runtime/stopwatch.ts';
import { endOfTick } from '../../../proto/runtime/tick.ts';

it("charges a request's microtasks and later slices, but not the work between them", async () => {
  let [nowMs, chargedMs] = [0, 0];
  const stopwatch = new Stopwatch({ ...nodeClock, now: () => nowMs });
  nodeClock.soon(() => (nowMs += 100));
  stopwatch.start({ payer: {}, charge: (ms: number) => (chargedMs += ms) });
  nowMs += 1;
  await Promise.resolve();
  nowMs += 2;
  await endOfTick(nodeClock);
  nowMs += 4;
  stopwatch.stop();
  expect([nowMs, chargedMs]).toEqual([107, 7]);
});
