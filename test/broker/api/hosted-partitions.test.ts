import { afterEach, describe, expect, it } from 'vitest';
import { hostedPartitions, noTopicId } from '../../../broker/api/hosted-partitions.ts';
import { adminService } from '../../../proto/generated/highwater/v1/admin.ts';
import { produceService } from '../../../proto/generated/highwater/v1/produce.ts';
import { emptyImage } from '../../../proto/metadata/image.ts';
import { groupsTopic } from '../../../proto/metadata/topic-name.ts';
import { nodeId, partitionNumber, type TopicId } from '../../../proto/model/ids.ts';
import { limits } from '../../../proto/model/limits/limits.ts';
import { offset } from '../../../proto/model/offset.ts';
import type { MemoryRpcFixture } from '../../support/rpc/memory-rpc-fixture.ts';
import { apiFixture, fakePartitions, hostedTopic } from './api-fixture.ts';

describe('partition lookup', () => {
  it('truncates an oversized topic name in the error message', () => {
    const partitions = hostedPartitions(
      nodeId(1),
      () => emptyImage,
      // The replicas are not consulted for an unknown topic.
      () => ({}) as never,
    );
    const longest = 'x'.repeat(limits.maxTopicNameBytes);
    const name = { topicId: noTopicId, topic: longest.repeat(2), partition: partitionNumber(0) };
    expect(partitions.find(name)).toMatchObject({
      failure: { code: 'UNKNOWN_TOPIC', message: `topic "${longest}"… does not exist` },
    });
  });
});

describe('internal topics', () => {
  let rpc: MemoryRpcFixture;
  afterEach(() => rpc.close());

  it('rejects DeleteRecords on __groups', async () => {
    rpc = apiFixture();
    const channel = await rpc.start();
    const target = { topic: groupsTopic, partition: partitionNumber(0) };
    const call = channel.unary(
      adminService.deleteRecords,
      { ...target, beforeOffset: offset(10) },
      { timeoutMs: 1_000 },
    );
    await expect(rpc.time.complete(call, 1_000)).rejects.toMatchObject({ code: 'INVALID_TOPIC' });
  });

  it('rejects a produce to __groups', async () => {
    const topic = hostedTopic(noTopicId, groupsTopic);
    const find = () => ({ kind: 'hosted', topic, replica: {} as never }) as const;
    rpc = apiFixture({ partitions: fakePartitions(find) });
    const channel = await rpc.start();
    const records = [{ key: Buffer.from('k'), value: Buffer.from('v'), headers: [] }];
    const target = { topicId: '' as TopicId, topic: groupsTopic, partition: partitionNumber(0) };
    const partitions = [{ ...target, records, batchBytes: 0 }];
    const call = channel.unary(
      produceService.produce,
      { requestId: 1, acks: 'all', timeoutMs: 0, partitions, batches: [] },
      { timeoutMs: 1_000 },
    );
    const [result] = (await rpc.settled(call)).partitions;
    expect(result?.outcome).toMatchObject({ kind: 'failure', value: { code: 'INVALID_TOPIC' } });
  });
});
