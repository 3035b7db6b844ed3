/** How much of one partition a leader has under way to a follower. */
import { expect, it } from 'vitest';
import { leaderEpoch, offset } from '../../../proto/model/offset.ts';
import { dialledLeader } from './dialled-leader.ts';

const mebibyte = 2 ** 20;

it('no more than a window is sent unreported, and each report opens it by what it names', async () => {
  const { world, dial, produce } = await dialledLeader({ reserveBytes: 0 });
  const link = dial(3);
  link.open({ incarnation: 3, stream: 2, logEnd: 1 });
  for (let written = 0; written < 12; written++) await produce(1, mebibyte);
  const sent = () => link.frames.flatMap(({ batches }) => batches).length;
  const report = async (stream: number, logEnd: number): Promise<void> => {
    const ends = { logEnd: offset(logEnd), storedEnd: undefined, logStart: offset(0) };
    link.say({ reports: [{ slot: 1, stream, leaderEpoch: leaderEpoch(1), ...ends }] });
    await world.settle();
  };
  expect(sent()).toBe(8);
  await report(1, 3);
  expect(sent()).toBe(8);
  await report(2, 3);
  expect(sent()).toBe(10);
});
