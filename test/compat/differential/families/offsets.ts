/** Commits, fetches and deletes the offsets of a group that never has members. */
import { offsetCommitApi } from '../../../../proto/kafka/messages/groups.ts';
import type { Family, Sequence, Topic } from '../sequence.ts';
import { OffsetSteps, offsetsView, outsider, type Sender } from './offset-steps.ts';

export const offsets: Family = {
  name: 'offsets',
  goals: [
    'OffsetCommit NONE',
    'OffsetCommit UNKNOWN_MEMBER_ID',
    'OffsetCommit OFFSET_METADATA_TOO_LARGE',
    'OffsetCommit UNKNOWN_TOPIC_OR_PARTITION',
    'OffsetFetch UNSTABLE_OFFSET_COMMIT',
    'TxnOffsetCommit UNKNOWN_MEMBER_ID',
    'TxnOffsetCommit UNKNOWN_TOPIC_ID',
    'OffsetDelete GROUP_ID_NOT_FOUND',
    'OffsetFetch -2',
    'DescribeGroups Dead',
    'DeleteGroups NONE',
  ],
  async run(s) {
    const topic = await s.createTopic('t', 2);
    const group = new OffsetSteps(s, s.name('g'), topic);
    const missing = new OffsetSteps(s, s.name('g'), {
      name: s.name('none'),
      topicId: s.random.uuid(),
    });
    const steps = () => s.mostly(group, missing);
    const indexes = () => s.mostly([0, 1], [], [0, 0], [-1], [1, 2]);
    const sender = (): Sender => ({
      memberId: s.pick(['', '', 'stranger']),
      groupInstanceId: s.mostly(null, 'instance', ''),
      generationId: s.pick([-1, -1, -1, -2, 0, 3]),
    });
    const basics = [
      () => steps().commit(sender()),
      () => commitUnusual(s, topic, indexes()),
      () => steps().fetch(indexes()),
      () => group.fetch(),
      () => steps().delete(indexes()),
    ];
    const actions = [
      ...basics,
      ...basics,
      () => group.commitInTransaction(sender()),
      () => missing.commitInTransaction(sender()),
      () => group.commitInTransaction(outsider, s.pick(basics)),
      () => group.deleteGroup(),
      () => group.listGroup(),
      () => group.describeGroup(),
    ];
    for (let count = 0; count < 30; count++) await s.pick(actions)();
    // These come last, because they leave the brokers in different states.
    await s.pick([
      () =>
        group.commitInTransaction(
          outsider,
          async () => void (await group.deleteGroup('pending offsets')),
        ),
      () =>
        s.step(
          offsetCommitApi,
          8,
          { groupId: '', topics: [{ ...topic, partitions: [{}] }] },
          { tags: ['empty group ID'] },
        ),
    ])();
  },
};

async function commitUnusual(s: Sequence, topic: Topic, indexes: readonly number[]): Promise<void> {
  const committedMetadata = s.mostly('größe', null, '', 'x'.repeat(4096), 'x'.repeat(4097));
  // A refused commit creates a group in Kafka's memory, which reads see only after some later write.
  if (committedMetadata?.length === 4097)
    await new OffsetSteps(s, s.name('g'), topic).commit(outsider);
  const partitions = indexes.map((partitionIndex) => ({
    partitionIndex,
    committedOffset: s.pick([0, 7, 2 ** 40, -1, -2, -1_001]),
    committedLeaderEpoch: s.pick([-1, -5, 0, 1, 2 ** 31 - 1]),
    committedMetadata,
  }));
  const request = { groupId: s.name('g'), topics: [{ ...topic, partitions }] };
  await s.step(offsetCommitApi, s.version(offsetCommitApi), request, { view: offsetsView });
}
