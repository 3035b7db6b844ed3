/** A cluster takes no more partitions than its controllers can carry. */
import { expect, it } from 'vitest';
import { raftTiming } from '../../../controller/raft/timing.ts';
import { decideReassignment } from '../../../controller/state/core/reassignment.ts';
import { decideAddPartitions } from '../../../controller/state/core/topics.ts';
import { encodeRecords, record } from '../../../proto/metadata/records.ts';
import { nodeId, partitionNumber } from '../../../proto/model/ids.ts';
import { limits } from '../../../proto/model/limits.ts';
import { leaderEpoch, partitionEpoch, revision } from '../../../proto/model/offset.ts';
import { topicSettings } from '../../../proto/model/topic-settings.ts';
import { nodes, state, theTopic } from '../../proto/metadata/metadata-builders.ts';
import { DecisionWorld, refusal } from './decision-world.ts';

const { maxClusterPartitions: clusterPartitionsMax, maxClusterReplicas: clusterReplicasMax } =
  limits;

it('partitions beyond those of a cluster are refused, but not those of the system', () => {
  const world = new DecisionWorld();
  world.image = { ...world.image, partitionCount: clusterPartitionsMax - 3 };
  expect(() => world.createTopic('orders', { partitions: 4, validateOnly: true })).toThrow(
    'INVALID_PARTITIONS: the cluster would have 120001 partitions; expected up to 120000',
  );
  world.createTopic('orders', { partitions: 2 });
  const grow = (total: number) => decideAddPartitions(world.image, { name: 'orders', total }, 0);
  expect(refusal(grow(4)).code).toBe('INVALID_PARTITIONS');
  world.commit(grow(3));
  world.createTopic('__own', { isInternal: true });
});

it('replicas beyond those of a cluster are refused, but they may move', () => {
  const world = new DecisionWorld();
  world.createTopic('orders', { assignment: [nodes(1)] });
  const hosting = world.image.hosting.get(nodeId(1));
  if (hosting === undefined) throw new Error('broker 1 has the replica');
  const full = { ...hosting, replicas: clusterReplicasMax };
  world.image = { ...world.image, hosting: world.image.hosting.set(nodeId(1), full) };
  expect(() => world.createTopic('more')).toThrow('400003 replicas; expected up to 400000');
  const place = { topic: 'orders', partition: partitionNumber(0) };
  const move = (...to: number[]) =>
    decideReassignment(world.image, { ...place, replicas: nodes(...to) });
  expect(refusal(move(1, 2)).message).toContain('400001 replicas');
  world.commit(move(2));
});

/** Of one step of every partition of the largest cluster, with the longest numbers. */
function stepsBytes(): number {
  const bytesWith = (count: number): number => {
    const ids = Array.from({ length: count }, (_, i) => 2 ** 31 - 1 - i);
    const longest = state(ids, {
      partition: partitionNumber(limits.maxTopicPartitions - 1),
      leaderEpoch: leaderEpoch(2 ** 27),
      partitionEpoch: partitionEpoch(2 ** 27),
      semiSyncMembers: nodes(...ids),
      semiSyncReplicas: 1,
    });
    return encodeRecords([record('partitionChanged', { topicId: theTopic, state: longest })])
      .length;
  };
  const each = bytesWith(2) - bytesWith(1);
  return clusterPartitionsMax * (bytesWith(1) - each) + clusterReplicasMax * each;
}

it('the fence of a broker that has a replica of every partition is a change that the quorum takes', () => {
  expect(stepsBytes()).toBeLessThan(limits.maxQuorumPendingBytes);
});

it('the snapshot of the largest cluster is one that a controller takes', () => {
  const config = new Map(topicSettings.map(({ name }) => [name, '9'.repeat(17)]));
  const name = 'n'.repeat(limits.maxTopicNameBytes);
  const topic = { topicId: theTopic, name, isInternal: false, config, partitions: [] };
  const request = {
    requestId: '€'.repeat(limits.maxClientIdBytes),
    answer: Buffer.alloc(limits.maxRememberedResponseBytes),
    revision: revision(2 ** 40),
  };
  const bytes =
    clusterPartitionsMax * encodeRecords([record('topicCreated', topic)]).length +
    limits.maxRememberedRequests * encodeRecords([record('requestDone', request)]).length +
    // While all replicas move, their lists are several times as long.
    4 * stepsBytes();
  expect(bytes).toBeLessThan(raftTiming(1_000).maxSnapshotBytes);
});
