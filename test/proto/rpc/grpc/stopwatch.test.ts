import { expect, it } from 'vitest';
import { Stopwatch } from '../../../../proto/rpc/grpc/stopwatch.ts';
import { nodeClock } from '../../../../proto/runtime/node/node-clock.ts';
import { yieldToEventLoop } from '../../../../proto/runtime/time-slicing.ts';

it("charges a request's microtasks and later slices, but not the work between them", async () => {
  let [nowMs, chargedMs] = [0, 0];
  const stopwatch = new Stopwatch({ ...nodeClock, now: () => nowMs });
  nodeClock.soon(() => (nowMs += 100));
  stopwatch.start({ charge: (ms) => (chargedMs += ms) });
  nowMs += 1;
  await Promise.resolve();
  nowMs += 2;
  await yieldToEventLoop(nodeClock);
  nowMs += 4;
  stopwatch.stop();
  expect([nowMs, chargedMs]).toEqual([107, 7]);
});
