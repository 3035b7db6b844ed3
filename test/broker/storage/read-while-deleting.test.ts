/** A reader whose records are deleted between its decision and its read meets no fault of the disk. */
import { expect, test } from 'vitest';
import type { PartitionLog } from '../../../broker/storage/log/partition-log.ts';
import { offset } from '../../../proto/model/offset.ts';
import { LogWorld } from './log-world.ts';

/** Of six records, each in a segment, three are deleted while somebody opens the first file. */
async function deletedUnder(ask: (log: PartitionLog) => unknown): Promise<unknown> {
  const world = new LogWorld();
  world.config = { ...world.config, segmentBytes: 1000 };
  world.limits = { reserveBytes: 0, tailCacheBytes: 0 };
  await world.start();
  await world.appendSingly(await world.create(), 6, 600);
  await world.stop();
  await world.start();
  const log = world.log();
  await world.run(log.findTimestamp(Number.MAX_SAFE_INTEGER));
  const hanging = world.disk.faults.add(
    ({ kind, path }) => kind === 'open' && path.endsWith('00000000.log'),
    { kind: 'hang' },
  );
  const answer = Promise.resolve(ask(log)).catch((caught: unknown) => caught);
  await world.settle();
  expect(hanging.hitCount).toBe(1);
  log.setHighWatermark(log.logEndOffset);
  const deleting = log.deleteRecords(offset(3));
  await world.settle();
  hanging.remove();
  await world.run(deleting);
  await world.settle();
  expect(world.fatal).toBeUndefined();
  return answer;
}

test('a read of a segment that is deleted meanwhile is out of range', async () => {
  const read = (log: PartitionLog) => log.read({ from: offset(0), maxBytes: 1, upTo: offset(6) });
  expect(await deletedUnder(read)).toMatchObject({ code: 'OFFSET_OUT_OF_RANGE' });
});

test('a time whose segment is deleted meanwhile is found in what is left', async () => {
  expect(await deletedUnder((log) => log.findTimestamp(0))).toMatchObject({ baseOffset: 3 });
});
