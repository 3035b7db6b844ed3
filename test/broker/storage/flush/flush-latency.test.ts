import { expect, it } from 'vitest';
import { FlushLatency } from '../../../../broker/storage/flush/flush-latency.ts';
import { sleep } from '../../../../proto/runtime/sleep.ts';
import { VirtualTime } from '../../../../tools/testing/virtual/virtual-time.ts';

it('a slow disk does not look fast after a flush that had nothing to sync', async () => {
  const time = new VirtualTime();
  const clock = time.clockFor('node');
  const latency = new FlushLatency(clock);
  void latency.measure(sleep(clock, 80).then(() => true));
  await time.advance(100);
  await latency.measure(Promise.resolve(false));
  expect(latency.currentMs).toBe(80);
});
