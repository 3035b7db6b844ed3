import { describe, expect, it } from 'vitest';
import { measureGroupLag, snapshotPositions } from '../../../../broker/api/group/group-lag.ts';
import { toPartitionKeys } from '../../../../broker/api/group/topic-partitions.ts';
import {
  emptyGroup,
  type GroupState,
} from '../../../../broker/coordinator/group/core/group-state.ts';
import { partitionKey, partitionNumber, type TopicId } from '../../../../proto/model/ids.ts';
import { offset } from '../../../../proto/model/offset.ts';
import { after, clusterOf, state, topicWith } from '../../../proto/metadata/metadata-builders.ts';
import { countCalls } from '../../../support/count-calls.ts';
import { startLeader } from '../../replication/support/leader-fixture.ts';

const partitions = Array.from({ length: 2_000 }, (_, at) =>
  state([1, 2], { partition: partitionNumber(at) }),
);
const image = after(clusterOf(1, 2), topicWith(...partitions));

/** A group whose members subscribe to every topic and hold nothing yet. */
function groupOf(members: number): GroupState {
  const group = emptyGroup('readers');
  for (let at = 0; at < members; at++)
    group.members.set(`member ${at}`, {
      ...{ memberId: `member ${at}`, instanceId: '', clientId: '' },
      subscription: { topics: ['orders'], pattern: '' },
      ...{ sessionTimeoutMs: 15_000, held: new Map(), target: new Set() },
    });
  return group;
}

describe('group lag', () => {
  it('covers every partition of a topic that a pattern has matched', () => {
    const group = groupOf(1);
    const target = new Set(image.topics.values().map(({ topicId }) => partitionKey(topicId, 0)));
    for (const [id, member] of group.members)
      group.members.set(id, { ...member, subscription: { topics: [], pattern: '.*' }, target });
    expect(snapshotPositions(group, image)).toHaveLength(2_000);
  });

  it('takes time proportional to the partition count, however many members subscribe', () => {
    const [entry, many] = [groupOf(1), groupOf(1_000)];
    expect(snapshotPositions(many, image)).toEqual(snapshotPositions(entry, image));
    expect(snapshotPositions(many, image)).toHaveLength(2_000);
    const adds = (group: GroupState): number =>
      countCalls(Set.prototype, 'add', () => snapshotPositions(group, image));
    expect(adds(many)).toBeLessThan(2 * adds(entry));
  });

  it.each<[number, unknown]>([
    [1, expect.any(Number)],
    [-1, undefined],
  ])('reports a time lag only for a valid record timestamp (%i)', async (timestamp, lagMs) => {
    const { world, driver, produce, commit } = await startLeader();
    await produce(1, 10, 0, timestamp);
    await commit();
    await world.run(driver.retention.deleteRecords(offset(1)));
    const positions = snapshotPositions(groupOf(1), image).slice(0, 1);
    const time = { clock: world.clock, endMs: Infinity };
    const lags = await world.run(
      measureGroupLag(positions, image, { replica: () => driver }, time),
    );
    expect(lags).toMatchObject([{ lagRecords: 1, lagMs }]);
  });

  it('resolves a topic name once for all its partitions', () => {
    let lookups = 0;
    const counting = {
      ...image,
      get topicIds() {
        lookups++;
        return image.topicIds;
      },
    };
    const [topic = ''] = Array.from(image.topics.values(), ({ name }) => name);
    const selection = { topicId: '' as TopicId, topic, partitions: [0, 1, 2].map(partitionNumber) };
    expect(toPartitionKeys(counting, [selection]).size).toBe(3);
    expect(lookups).toBe(1);
  });
});
