/** A cut that fails: a log whose write has failed takes nothing before its repair, nor does one that is half cut. */
import { expect, test } from 'vitest';
import { offset } from '../../../proto/model/offset.ts';
import { allOf, failWith, nth, onOperation, onPath } from '../../support/runtime/disk-faults.ts';
import { batch } from './batches.ts';
import { LogWorld } from './log-world.ts';

test('what is accepted behind a cut that found no room is not dropped by the repair', async () => {
  const world = new LogWorld();
  await world.start();
  const log = await world.create();
  await world.appendSingly(log, 2, 100);
  await world.run(log.flush());
  const { faults } = world.disk;
  faults.add(allOf(onOperation('write'), nth(1)), failWith('ENOSPC'));
  faults.add(allOf(onOperation('make-directory'), nth(1)), failWith('ENOSPC'));
  log.append([batch({ baseOffset: 2 })]);
  const cut = world.run(
    log
      .truncateTo(offset(1), { keepCopy: true })
      .catch(() => log.append([batch({ baseOffset: 2 })])),
  );
  const answer = await cut;
  await world.settle();
  expect(answer).toEqual({ kind: 'rejected', code: 'OVERLOADED' });
  expect(log.append([batch({ baseOffset: 2 })]).kind).toBe('accepted');
  await world.settle();
  expect(log.storedEnd).toBe(3);
});

test.each(['truncate', 'sync'] as const)(
  'a cut whose `%s` finds no room behind its decision is fatal: the next start would cut what is stored meanwhile',
  async (operation) => {
    const world = new LogWorld();
    await world.start();
    const log = await world.create();
    await world.appendSingly(log, 3, 100);
    await world.run(log.flush());
    world.disk.faults.add(allOf(onOperation(operation), nth(1)), failWith('ENOSPC'));
    const cut = log.truncateTo(offset(1), { keepCopy: false });
    await expect(world.run(cut)).rejects.toMatchObject({ errno: 'ENOSPC' });
    const answer = log.append([batch({ baseOffset: 3 })]);
    expect(answer).toEqual({ kind: 'rejected', code: 'STORAGE_ERROR' });
    await world.crash();
    expect(world.directory.recovered).toMatchObject([{ verdict: 'whole', logEndOffset: 1 }]);
  },
);

test('a log ends where it was cut, though its producers could not be read behind that', async () => {
  const world = new LogWorld();
  world.config = { ...world.config, segmentBytes: 300 };
  await world.start();
  await world.appendSingly(await world.create(), 3, 200);
  await world.stop();
  await world.start();
  const log = world.log();
  const oldest = allOf(onOperation('open'), onPath(/0\.log$/), nth(1));
  const fault = world.disk.faults.add(oldest, failWith('ENOSPC'));
  await world.run(log.truncateTo(offset(2), { keepCopy: false }).catch(() => undefined));
  expect(fault.hitCount).toBe(1);
  log.checkAppend(0); // Has the producers read again.
  await world.settle();
  expect(log.append([batch({ baseOffset: log.logEndOffset })]).kind).toBe('accepted');
  await world.settle();
  const { storedEnd } = log;
  await world.crash();
  expect(world.directory.recovered).toMatchObject([{ verdict: 'whole', logEndOffset: storedEnd }]);
  expect(storedEnd).toBe(3);
});
