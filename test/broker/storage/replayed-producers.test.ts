/** Producer state that is read from the log again, since its snapshot is lost. */
import { expect, test } from 'vitest';
import { LogChanges, logTables } from '../../../broker/storage/log-store.ts';
import { offset } from '../../../proto/model/offset.ts';
import { batch } from './batches.ts';
import { keyOf, LogWorld } from './log-world.ts';

const producer = { producerId: 7, producerEpoch: 0 };
const sent = (at: number) => ({ ...producer, baseSequence: at, baseOffset: at });

test('asked for behind a cut, it forgets nothing that is appended after the cut', async () => {
  const world = new LogWorld();
  await world.start();
  (await world.create()).append([0, 1, 2].map((at) => batch(sent(at))));
  await world.stop();
  const options = { durability: 'synced', tables: logTables } as const;
  const meta = await world.stores.mount().open('/data/meta', options);
  await meta.commit(new LogChanges().truncateProducers(keyOf(0), 0).list);
  await world.start();
  world.disk.latency = () => 1;

  const log = world.log();
  const cut = log.truncateTo(offset(2), { keepCopy: false });
  expect(log.checkAppend(0)).toBe('OVERLOADED');
  await world.run(cut.then(() => log.append([batch(sent(2))])));
  await world.settle(100);
  expect(log.storedEnd).toBe(3);
  const retry = { ...sent(2), lastOffsetDelta: 0, maxTimestamp: 1 };
  expect(log.checkSequence(retry)).toMatchObject({ kind: 'duplicate' });
});

test('a cut does not go back to a snapshot behind which batches are deleted', async () => {
  const world = new LogWorld();
  world.config = { ...world.config, segmentBytes: 300 };
  await world.start();
  const log = await world.create();
  const write = async (batches: Buffer[]) => {
    log.append(batches);
    await world.run(log.flush());
    log.setHighWatermark(log.logEndOffset);
  };
  await write([batch({ ...sent(0), payload: 200 })]);
  const others = [2, 3].map((baseOffset) => batch({ baseOffset, payload: 200 }));
  await write([batch({ ...sent(1), payload: 200 }), ...others]);
  await world.run(log.deleteRecords(offset(2)));
  const retry = { ...sent(1), lastOffsetDelta: 0, maxTimestamp: 1 };
  expect(log.checkSequence(retry)).toMatchObject({ kind: 'duplicate' });
  await world.run(log.truncateTo(offset(3), { keepCopy: true }));
  expect(log.checkSequence(retry)).toEqual({ kind: 'reject', code: 'UNKNOWN_PRODUCER' });
});
