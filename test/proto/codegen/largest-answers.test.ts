/** What a broker answers at the limits of a cluster is not more than a client decodes. */
import { expect, it } from 'vitest';
import { DescribeTopicResponse } from '../../../proto/generated/highwater/v1/admin.ts';
import { nodeId, partitionNumber, topicId } from '../../../proto/model/ids.ts';
import { limits } from '../../../proto/model/limits.ts';
import { leaderEpoch, offset, partitionEpoch } from '../../../proto/model/offset.ts';

const id = topicId('00000000-0000-4000-8000-000000000001');

it('the largest topic on three brokers is described', () => {
  const replicas = [1, 2, 3].map(nodeId);
  const ends = { logEnd: offset(9), storedEnd: offset(9), highWatermark: offset(9) };
  const rows = replicas.map((node) => ({ nodeId: node, ...ends, lagBytes: 0, lagMs: 0 }));
  const partitions = Array.from({ length: limits.maxTopicPartitions }, (_, at) => ({
    partition: partitionNumber(at),
    leader: replicas[at % 3],
    leaderEpoch: leaderEpoch(1),
    partitionEpoch: partitionEpoch(1),
    replicas,
    isr: replicas,
    elr: [],
    semiSyncMembers: [],
    // Broker 1 answers: where it leads, it tells of its followers too.
    progress: at % 3 === 0 ? rows : rows.slice(0, 1),
    waitingFor: '',
  }));
  const answer = { topicId: id, name: 'orders', partitions, settings: [] };
  const bytes = Buffer.concat(DescribeTopicResponse.encode(answer));
  expect(bytes.length).toBeLessThan(limits.maxRpcMessageBytes);
  expect(DescribeTopicResponse.decode(bytes).partitions).toHaveLength(partitions.length);
});
