/** Who says nothing of the acks gets the strongest: programs in other languages leave the field out. */
import { expect, it } from 'vitest';
import { produceService } from '../../../proto/generated/highwater/v1/produce.ts';
import { partitionNumber } from '../../../proto/model/ids.ts';
import { startLeader } from '../replication/support/leader-fixture.ts';
import { batch } from '../storage/batches.ts';
import { topic } from '../storage/log-world.ts';
import { produceBed } from './produce-bed.ts';

it('a write without a level is answered once every member of the in-sync set has it', async () => {
  const { world, driver, commit } = await startLeader();
  const bed = produceBed(driver);
  const channel = await bed.start();
  const bytes = batch({ baseOffset: 0 });
  const place = { topicId: topic, topic: '', partition: partitionNumber(0), records: [] };
  const partitions = [{ ...place, batchBytes: bytes.length }];
  const request = { requestId: 1, acks: 'unspecified', timeoutMs: 0, batches: [bytes] } as const;
  let isAnswered = false;
  const answer = channel
    .unary(produceService.produce, { ...request, partitions }, { deadlineMs: 60_000 })
    .finally(() => {
      isAnswered = true;
    });
  await bed.time.advance(100);
  await world.settle();
  await bed.time.advance(100);
  expect(driver.log.storedEnd).toBe(2);
  expect(isAnswered).toBe(false);
  await commit();
  const [written] = (await bed.settled(answer)).partitions;
  expect(written?.outcome).toMatchObject({ kind: 'receipt', value: { storedBy: [1, 3] } });
});
