import { afterEach, expect, it } from 'vitest';
import { registerAdmin } from '../../../broker/api/admin-service.ts';
import { allowAllAuthorizer } from '../../../broker/security/authorizer.ts';
import { adminService } from '../../../proto/generated/highwater/v1/admin.ts';
import { produceService } from '../../../proto/generated/highwater/v1/produce.ts';
import { groupsTopic } from '../../../proto/metadata/topic-name.ts';
import { partitionNumber, type TopicId } from '../../../proto/model/ids.ts';
import { offset } from '../../../proto/model/offset.ts';
import { MemoryRpcFixture } from '../../support/rpc/memory-rpc-fixture.ts';
import { KnownMetadata } from './known-metadata.ts';
import { produceBed } from './produce-bed.ts';

let bed: MemoryRpcFixture;
afterEach(() => bed.close());

it('no client deletes what groups have committed', async () => {
  bed = new MemoryRpcFixture();
  registerAdmin(bed.server, {
    source: new KnownMetadata(),
    partitions: {
      find: () => ({ kind: 'failed', failure: undefined as never }),
      leaderFacts: () => ({}),
    },
    authorizer: allowAllAuthorizer,
    forward: undefined as never,
    isDiskFull: () => false,
    clock: bed.serverClock,
  });
  const channel = await bed.start();
  const place = { topic: groupsTopic, partition: partitionNumber(0) };
  const call = channel.unary(
    adminService.deleteRecords,
    { ...place, beforeOffset: offset(10) },
    { deadlineMs: 1_000 },
  );
  await expect(bed.time.complete(call, 1_000)).rejects.toMatchObject({ code: 'INVALID_TOPIC' });
});

it('no client writes among what groups have committed', async () => {
  bed = produceBed(undefined as never, groupsTopic);
  const channel = await bed.start();
  const records = [{ key: Buffer.from('k'), value: Buffer.from('v'), headers: [] }];
  const place = { topicId: '' as TopicId, topic: groupsTopic, partition: partitionNumber(0) };
  const partitions = [{ ...place, records, batchBytes: 0 }];
  const call = channel.unary(
    produceService.produce,
    { requestId: 1, acks: 'all', timeoutMs: 0, partitions, batches: [] },
    { deadlineMs: 1_000 },
  );
  const [refused] = (await bed.settled(call)).partitions;
  expect(refused?.outcome).toMatchObject({ kind: 'failure', value: { code: 'INVALID_TOPIC' } });
});
