/** Writes as a program in another language may put them together, of which it is not clear what they are to append. */
import { expect, it } from 'vitest';
import { produceService } from '../../../proto/generated/highwater/v1/produce.ts';
import { partitionNumber } from '../../../proto/model/ids.ts';
import { startLeader } from '../replication/support/leader-fixture.ts';
import { batch } from '../storage/batches.ts';
import { topic } from '../storage/log-world.ts';
import { produceBed } from './produce-bed.ts';

const bytes = batch({ baseOffset: 0 });
const { length } = bytes;
const records = [{ value: Buffer.from('v'), headers: [] }];

it.each([
  ['both records and a batch', { records, batchBytes: length }, 'has records and batch_bytes'],
  ['a batch without its length', { records: [], batchBytes: 0 }, 'has neither records nor'],
  [
    'a length beyond the batches',
    { records: [], batchBytes: length + 1 },
    `ends at byte ${length + 1} of batches, which has ${length}`,
  ],
  [
    'bytes beyond its batch',
    { records: [], batchBytes: length },
    `batches has ${2 * length} bytes: expected ${length}`,
    [bytes, bytes],
  ],
  ['records beside bytes of nobody', { records, batchBytes: 0 }, `has ${length} bytes: expected 0`],
])('a write with %s is refused, and told why', async (_, write, why, batches = [bytes]) => {
  const { driver } = await startLeader();
  const bed = produceBed(driver);
  const channel = await bed.start();
  const partitions = [{ topicId: topic, topic: '', partition: partitionNumber(0), ...write }];
  const request = { requestId: 1, acks: 'none', timeoutMs: 0, batches } as const;
  const answer = await bed.settled(
    channel.unary(produceService.produce, { ...request, partitions }, { deadlineMs: 1_000 }),
  );
  const outcome = answer.partitions[0]?.outcome;
  const failure = outcome?.kind === 'failure' ? outcome.value : undefined;
  expect(failure?.code).toBe('INVALID_REQUEST');
  expect(failure?.message).toContain(why);
  expect(driver.log.endOffset).toBe(1);
});
