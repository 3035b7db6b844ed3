import { describe, expect, it } from 'vitest';
import { produceService } from '../../../../proto/generated/highwater/v1/produce.ts';
import { partitionNumber } from '../../../../proto/model/ids.ts';
import { batchOfSize } from '../../../proto/records/records.ts';
import { apiFixture, singlePartition } from '../../api/api-fixture.ts';
import { startLeader } from '../../replication/support/leader-fixture.ts';
import { topic } from '../../storage/log-world.ts';

describe('Produce request defaults', () => {
  it('treats unspecified acks as acks=all', async () => {
    const { world, driver, commit } = await startLeader();
    const rpc = apiFixture({ partitions: singlePartition(driver) });
    const channel = await rpc.start();
    const bytes = batchOfSize(0);
    const target = { topicId: topic, topic: '', partition: partitionNumber(0), records: [] };
    const partitions = [{ ...target, batchBytes: bytes.length }];
    const request = { requestId: 1, acks: 'unspecified', timeoutMs: 0, batches: [bytes] } as const;
    let hasResponded = false;
    const reply = channel
      .unary(produceService.produce, { ...request, partitions }, { timeoutMs: 60_000 })
      .finally(() => {
        hasResponded = true;
      });
    await rpc.time.advance(100);
    await world.settle();
    await rpc.time.advance(100);
    expect(driver.log.storedEnd).toBe(2);
    expect(hasResponded).toBe(false);
    await commit();
    const [written] = (await rpc.settled(reply)).partitions;
    expect(written?.outcome).toMatchObject({ kind: 'receipt', value: { storedBy: [1, 3] } });
  });
});

describe('Produce request validation', () => {
  const bytes = batchOfSize(0);
  const { length } = bytes;
  const records = [{ value: Buffer.from('v'), headers: [] }];

  it.each([
    [
      'both records and a batch',
      { records, batchBytes: length },
      'has both records and batch_bytes',
    ],
    ['a batch without its length', { records: [], batchBytes: 0 }, 'has neither records nor'],
    [
      'a length beyond the batches',
      { records: [], batchBytes: length + 1 },
      `ends at byte ${length + 1}, but the batches field has ${length}`,
    ],
    [
      'bytes beyond its batch',
      { records: [], batchBytes: length },
      `batches field has ${2 * length} bytes; expected ${length}`,
      [bytes, bytes],
    ],
    [
      'records and unclaimed batch bytes',
      { records, batchBytes: 0 },
      `has ${length} bytes; expected 0`,
    ],
  ])('rejects a write with %s and explains why', async (_, write, reason, batches = [bytes]) => {
    const { driver } = await startLeader();
    const rpc = apiFixture({ partitions: singlePartition(driver) });
    const channel = await rpc.start();
    const partitions = [{ topicId: topic, topic: '', partition: partitionNumber(0), ...write }];
    const request = { requestId: 1, acks: 'none', timeoutMs: 0, batches } as const;
    const reply = await rpc.settled(
      channel.unary(produceService.produce, { ...request, partitions }, { timeoutMs: 1_000 }),
    );
    const outcome = reply.partitions[0]?.outcome;
    const failure = outcome?.kind === 'failure' ? outcome.value : undefined;
    expect(failure?.code).toBe('INVALID_REQUEST');
    expect(failure?.message).toContain(reason);
    expect(driver.log.logEndOffset).toBe(1);
  });
});
