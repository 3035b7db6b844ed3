/** How much of one partition a leader has under way to a follower, and what it does where it cannot read. */
import { expect, it } from 'vitest';
import { leaderEpoch, offset } from '../../../proto/model/offset.ts';
import { allOf, failWith, nth, onOperation } from '../../support/runtime/disk-faults.ts';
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

it.each([
  ['where to begin', 0],
  ['the batches', 1],
])(
  'a follower is refused where reading %s fails, and is fed when it asks again',
  async (_what, logEnd) => {
    const { world, driver, dial, produce, commit } = await dialledLeader({ tailCacheBytes: 0 });
    await produce(2);
    await commit();
    // An empty follower is told the base of the batch in which the log begins.
    if (logEnd === 0) await world.run(driver.deleteRecords(offset(2)));
    world.disk.faults.add(allOf(onOperation('read'), nth(1)), failWith('EIO'));
    const link = dial(2);
    const answers = () =>
      link.frames.flatMap(({ opened }) => opened.map((one) => one.answer?.kind));
    link.open({ incarnation: 2, stream: 2, logEnd });
    await world.settle();
    expect(answers().at(-1)).toBe('refused');
    link.open({ incarnation: 2, stream: 3, logEnd: 1 });
    await world.settle();
    expect(link.frames.flatMap(({ batches }) => batches)).toMatchObject([
      { stream: 3, baseOffset: 1 },
    ]);
  },
);
