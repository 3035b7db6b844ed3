/** Cuts of a log whose last segment has become shorter than its record says. */
import { expect, it } from 'vitest';
import { logName } from '../../../broker/storage/log-key.ts';
import { offset } from '../../../proto/model/offset.ts';
import { truncateFile } from '../../support/runtime/disk-damage.ts';
import { SeededRandom } from '../../support/runtime/seeded-random.ts';
import { batch } from './batches.ts';
import { keyOf, LogWorld } from './log-world.ts';

const payload = 600;
const batchBytes = batch({ baseOffset: 0, payload }).length;
const path = `/data/logs/${logName(keyOf(0))}/00000000000000000000.log`;

/** Five batches were stored; three and a part of the fourth are left. */
async function shortLog() {
  const world = new LogWorld();
  await world.start();
  await world.appendSingly(await world.create(), 5, payload);
  await world.stop();
  truncateFile(world.disk, path, 3 * batchBytes + 100);
  await world.start();
  return { world, log: world.log() };
}

it('one within what is left is made, and the log goes on there', async () => {
  const { world, log } = await shortLog();
  expect(await world.run(log.truncateTo(offset(2), { keepCopy: false }))).toBe(2);
  log.append([batch({ baseOffset: 2, payload })]);
  await world.settle();
  await world.crash();
  expect([world.log().logEndOffset, world.log().damage]).toEqual([3, undefined]);
  expect(world.disk.file(path).size).toBe(3 * batchBytes);
});

it('one behind what is left is refused: nobody would know that records are missing', async () => {
  const { world, log } = await shortLog();
  const cutting = world.run(log.truncateTo(offset(4), { keepCopy: false }));
  await expect(cutting).rejects.toMatchObject({ code: 'DAMAGED_LOG' });
  expect(log.logEndOffset).toBe(5);
});

it('a log that is known to be damaged ends where its good batches do', async () => {
  const { world, log } = await shortLog();
  await world.run(log.markDamage(offset(4)));
  expect(await world.run(log.truncateTo(offset(4), { keepCopy: false }))).toBe(3);
});

it('the log can begin anew', async () => {
  const { world, log } = await shortLog();
  await world.run(log.resetTo(offset(9)));
  log.append([batch({ baseOffset: 9 })]);
  await world.settle();
  expect([log.logStartOffset, log.storedEnd]).toEqual([9, 10]);
});

it('after a power loss at any step the cut was made, or the log says that it lacks records', async () => {
  const cut = { isOver: false };
  for (let steps = 0; !cut.isOver; steps++) {
    const { world, log } = await shortLog();
    void log.truncateTo(offset(2), { keepCopy: false }).then(() => (cut.isOver = true));
    const last = world.time.executedCount + steps;
    await world.time.runUntil(() => world.time.executedCount >= last, 1_000);
    world.powerLoss(new SeededRandom(steps));
    await world.start();
    const { logEndOffset, damage } = world.log();
    // At its old end it has not been opened yet, and the next one to do so finds it short again.
    const allowed = cut.isOver ? ['2 whole'] : ['2 whole', '3 damaged', '5 whole'];
    expect(allowed).toContain(`${logEndOffset} ${damage === undefined ? 'whole' : 'damaged'}`);
  }
});

/** Segments of two batches each, which were found to lack one that went while the log was open. */
async function lacking(base: number, limits: LogWorld['limits']) {
  const world = new LogWorld();
  world.config = { ...world.config, segmentBytes: 2 * batchBytes };
  world.limits = limits;
  await world.start();
  const log = await world.create();
  await world.appendSingly(log, 5, payload);
  const gone = path.replace('0.log', `${base}.log`);
  await world.run(world.disk.mount(world.clock).remove(gone));
  await world.run(log.markDamage(offset(base)));
  return { world, log, gone };
}

it.each([
  ['the first segment', 0, {}],
  ['one between others', 2, {}],
  ['one between others, which is not open', 2, { maxIdleHandles: 0 }],
])('what takes the place of %s is in a file that can be found', async (_, base, limits) => {
  const { world, log, gone } = await lacking(base, limits);
  await world.run<unknown>(
    base === 0 ? log.resetTo(offset(0)) : log.truncateTo(offset(base), { keepCopy: false }),
  );
  log.append([batch({ baseOffset: base, payload })]);
  await world.settle();
  expect(log.storedEnd).toBe(base + 1);
  expect(world.disk.file(gone).size).toBe(batchBytes);
});
