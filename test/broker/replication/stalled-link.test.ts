import { expect, it } from 'vitest';
import { retainedBytes } from '../../../proto/model/buffer-retention.ts';
import { limits } from '../../../proto/model/limits.ts';
import { dialledLeader } from './dialled-leader.ts';

it('a link that stands still does not keep the message of each small batch, and is fed once it goes on', async () => {
  const { world, dial, produce } = await dialledLeader();
  const { frames, open, stall } = dial(2);
  open({ incarnation: 2, stream: 2, logEnd: 1 });
  await world.settle();
  const { payloads, goOn } = stall();
  for (let at = 0; at < 100; at++) await produce(1, 1_000, 500_000);
  expect(retainedBytes(payloads())).toBeLessThan(2 * limits.linkStreamCreditBytes);

  goOn();
  await world.settle();
  const sizes = frames.flatMap(({ batches }) => batches.map(({ bytes }) => bytes));
  expect(sizes.reduce((sum, bytes) => sum + bytes)).toBe(100 * (sizes[0] ?? 0));
});
