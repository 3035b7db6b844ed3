/** A follower whose next records are deleted while its leader reads them from the disk. */
import { expect, it } from 'vitest';
import { hang, onOperation } from '../../support/runtime/disk-faults.ts';
import { dialledLeader } from './dialled-leader.ts';

/** Everything is deleted while the first batch for the follower's first stream is being read. */
async function passedFollower() {
  const leader = await dialledLeader({ tailCacheBytes: 0 });
  const { world, driver, produce, commit, dial } = leader;
  await produce();
  await commit();
  const follower = dial(2);
  const stuck = world.disk.faults.add(onOperation('read'), hang);
  follower.open({ incarnation: 12, stream: 1, logEnd: 1 });
  await world.settle();
  expect(stuck.hitCount).toBe(1);
  await world.run(driver.deleteRecords(driver.highWatermark));
  await world.settle();
  const goOn = async (): Promise<void> => {
    stuck.remove();
    await world.settle(60_000);
  };
  return { ...leader, ...follower, goOn };
}

it('is told that its stream is over, though there is nothing else to tell', async () => {
  const { frames, goOn } = await passedFollower();
  await goOn();
  const answers = frames.flatMap(({ opened }) => opened);
  expect(answers.map(({ answer }) => answer?.kind)).toEqual(['start', 'refused']);
});

it('goes on with the stream that it has opened since', async () => {
  const { driver, produce, frames, open, goOn } = await passedFollower();
  open({ incarnation: 12, stream: 2, logEnd: driver.log.endOffset });
  await goOn();
  await produce();
  const answers = frames.flatMap(({ opened }) => opened);
  expect(answers.map(({ answer }) => answer?.kind)).toEqual(['start', 'start']);
  expect(frames.flatMap(({ batches }) => batches)).toMatchObject([{ stream: 2, baseOffset: 2 }]);
});
