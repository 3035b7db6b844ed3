import { describe, expect, it } from 'vitest';
import { raftTiming } from '../../../../../controller/raft/timing.ts';
import { decideReassignment } from '../../../../../controller/state/core/reassignment.ts';
import { decideAddPartitions } from '../../../../../controller/state/core/topics/topics.ts';
import { encodeRecords, record } from '../../../../../proto/metadata/records.ts';
import { nodeId, partitionNumber } from '../../../../../proto/model/ids.ts';
import { limits } from '../../../../../proto/model/limits/limits.ts';
import { leaderEpoch, partitionEpoch, revision } from '../../../../../proto/model/offset.ts';
import { acceptedTopicSettings } from '../../../../../proto/model/settings/topic-settings.ts';
import { nodes, state, theTopic } from '../../../../proto/metadata/metadata-builders.ts';
import { DecisionWorld, rejection } from '../../decision-world.ts';

const { maxClusterPartitions, maxClusterReplicas } = limits;

describe('cluster size limits', () => {
  it('rejects partitions over the cluster limit, except for internal topics', () => {
    const world = new DecisionWorld();
    world.image = { ...world.image, partitionCount: maxClusterPartitions - 3 };
    expect(() => world.createTopic('orders', { partitions: 4, validateOnly: true })).toThrow(
      'INVALID_PARTITIONS: the cluster would have 120001 partitions, but the limit is 120000',
    );
    world.createTopic('orders', { partitions: 2 });
    const grow = (total: number) => decideAddPartitions(world.image, { name: 'orders', total }, 0);
    expect(rejection(grow(4)).code).toBe('INVALID_PARTITIONS');
    world.commit(grow(3));
    world.createTopic('__own', { isInternal: true });
  });

  it('rejects additional replicas at the cluster limit but allows moving one', () => {
    const world = new DecisionWorld();
    world.createTopic('orders', { assignment: [nodes(1)] });
    const hosting = world.image.hosting.get(nodeId(1));
    if (hosting === undefined) throw new Error('broker 1 has the replica');
    const full = { ...hosting, replicas: maxClusterReplicas };
    world.image = { ...world.image, hosting: world.image.hosting.set(nodeId(1), full) };
    expect(() => world.createTopic('more')).toThrow('400003 replicas, but the limit is 400000');
    const target = { topic: 'orders', partition: partitionNumber(0) };
    const move = (...to: number[]) =>
      decideReassignment(world.image, { ...target, replicas: nodes(...to) });
    expect(rejection(move(1, 2)).message).toContain('400001 replicas');
    world.commit(move(2));
  });

  /** The worst-case size of one record for every partition of the largest cluster. */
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
    return maxClusterPartitions * (bytesWith(1) - each) + maxClusterReplicas * each;
  }

  it('keep a change to every partition within the Raft proposal limit', () => {
    expect(stepsBytes()).toBeLessThan(limits.maxQuorumPendingBytes);
  });

  it('keep the largest snapshot within the Raft snapshot limit', () => {
    const config = new Map(acceptedTopicSettings.map((_, index) => [String(index), ''])).set(
      '',
      '9'.repeat(limits.maxSettingBytesPerPartition),
    );
    const name = 'n'.repeat(limits.maxTopicNameBytes);
    const topic = { topicId: theTopic, name, isInternal: false, config, partitions: [] };
    const request = {
      requestId: '€'.repeat(limits.maxClientIdBytes),
      response: Buffer.alloc(limits.maxRememberedResponseBytes),
      revision: revision(2 ** 40),
    };
    const bytes =
      maxClusterPartitions * encodeRecords([record('topicCreated', topic)]).length +
      limits.maxRememberedRequests * encodeRecords([record('requestDone', request)]).length +
      // While all replicas move, their lists are several times as long.
      4 * stepsBytes();
    expect(bytes).toBeLessThan(raftTiming(1_000).maxSnapshotBytes);
  });
});
