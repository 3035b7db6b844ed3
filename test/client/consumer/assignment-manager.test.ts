import { afterEach, describe, expect, it } from 'vitest';
import { HighwaterError } from '../../../proto/model/errors.ts';
import { partitionNumber } from '../../../proto/model/ids.ts';
import { leaderEpoch, offset } from '../../../proto/model/offset.ts';
import { FakeCluster } from '../support/fake-cluster.ts';
import { nextRecord, withRecords } from '../support/records.ts';

let cluster: FakeCluster;

afterEach(() => cluster.close());

describe('consumer partition assignment', () => {
  it('acknowledges partitions revoked together in one message to the coordinator', async () => {
    cluster = new FakeCluster();
    cluster.createTopic('orders', 20);
    const hw = await cluster.connect();
    const consumer = hw.consumer({ group: 'billing', topics: ['orders'], from: 'earliest' });
    await cluster.time.advance(1_000);
    expect(consumer.assignment).toHaveLength(20);
    cluster.reportedOwned.length = 0;
    cluster.assignPartitions(12);
    await cluster.time.advance(1_000);
    expect(consumer.assignment).toHaveLength(12);
    expect(cluster.reportedOwned).toEqual([12]);
  });

  it('resumes a revoked and reassigned partition without waiting for the handler of another partition', async () => {
    cluster = new FakeCluster();
    cluster.createTopic('orders', 2);
    const hw = await cluster.connect();
    const consumer = hw.consumer({ group: 'billing', topics: ['orders'], from: 'earliest' });
    const handled: string[] = [];
    const ends: (() => void)[] = [];
    void consumer.run(
      async (record) => {
        handled.push(record.text());
        if (record.offset === 0n)
          await new Promise<void>((resolve) => {
            ends[record.partition] = resolve;
          });
      },
      { concurrency: { byKey: 2 } },
    );
    const write = (value: string) =>
      Promise.all(
        [0, 1].map((partition) =>
          hw.producer().send({ topic: 'orders', partition, value: `${value} of ${partition}` }),
        ),
      );
    await cluster.run(write('first'));
    await cluster.time.advance(1_000);
    expect(ends).toHaveLength(2);
    cluster.assignPartitions(0);
    await cluster.time.advance(100);
    cluster.assignPartitions(2);
    ends[1]?.();
    await cluster.run(write('second'));
    await cluster.time.advance(1_000);
    expect(handled.slice(2)).toEqual(['second of 1']);
    ends[0]?.();
    await cluster.time.advance(1_000);
    expect(handled.slice(2)).toEqual(['second of 1', 'second of 0']);
  });

  it('uses one timer for partitions revoked together', async () => {
    cluster = new FakeCluster();
    cluster.createTopic('orders', 200);
    const hw = await cluster.connect();
    hw.consumer({ group: 'billing', topics: ['orders'], from: 'earliest' });
    await cluster.time.advance(1_000);
    const before = cluster.time.pendingCount;
    cluster.assignPartitions(0);
    await cluster.time.advance(1_000);
    expect(cluster.time.pendingCount - before).toBeLessThan(10);
  });

  it('keeps the new assignment intact when the session is lost during a revocation', async () => {
    cluster = new FakeCluster();
    const hw = await withRecords(cluster, 2);
    const options = { group: 'billing', topics: ['orders'], from: 'earliest' } as const;
    const consumer = hw.consumer({ ...options, autoCommit: true, autoCommitIntervalMs: 600_000 });
    const records = consumer[Symbol.asyncIterator]();
    await cluster.run(nextRecord(records));
    cluster.assignPartitions(0);
    await cluster.time.advance(100);
    cluster.failMemberStream(new HighwaterError('UNKNOWN_MEMBER', 'session expired'));
    await cluster.time.advance(100);
    expect((await cluster.run(nextRecord(records), 1_000)).text()).toBe('0');
    await cluster.time.advance(100);
    expect(cluster.commits).toEqual([]);
    expect(consumer.assignment).toHaveLength(1);
  });

  it('neither reads nor commits a partition that is revoked before consumption starts', async () => {
    cluster = new FakeCluster();
    const topic = cluster.createTopic('orders');
    cluster.elect(topic, 0, undefined);
    const hw = await cluster.connect();
    const events: string[] = [];
    hw.consumer({ group: 'billing', topics: ['orders'], onEvent: ({ kind }) => events.push(kind) });
    await cluster.time.advance(100);
    cluster.assignPartitions(0);
    await cluster.time.advance(100);
    expect(cluster.reportedOwned).toEqual([1, 0]);
    cluster.elect(topic, 0, 1);
    await cluster.time.advance(2_000);
    expect({ events, commits: cluster.commits }).toEqual({ events: [], commits: [] });
  });

  it('starts consuming a partition only once if it is revoked and reassigned during startup', async () => {
    cluster = new FakeCluster();
    const topic = cluster.createTopic('orders');
    cluster.elect(topic, 0, undefined);
    const hw = await cluster.connect();
    const events: string[] = [];
    hw.consumer({ group: 'billing', topics: ['orders'], onEvent: ({ kind }) => events.push(kind) });
    await cluster.time.advance(100);
    cluster.assignPartitions(0);
    cluster.assignPartitions(1);
    await cluster.time.advance(100);
    cluster.elect(topic, 0, 1);
    await cluster.time.advance(2_000);
    expect({ events, commits: cluster.commits }).toEqual({ events: ['assigned'], commits: [0] });
  });
});

describe('a member that regains a partition in a later generation', () => {
  it.each([
    ["continues from its position if the group's offset is unchanged", 2, ['5'], [2, 4, 5]],
    ['starts at the offset that the group was reset to', 0, ['1', '2', '3', '4', '5'], [2, 5]],
    ["does not rewind another member's commit", 5, [], [2]],
  ])('%s', async (_, committed, expected, commits) => {
    cluster = new FakeCluster();
    const { topicId } = cluster.createTopic('orders');
    const hw = await cluster.connect();
    const send = async (...values: string[]): Promise<void> => {
      for (const value of values) await cluster.run(hw.producer().send({ topic: 'orders', value }));
    };
    const options = { group: 'billing', topics: ['orders'], from: 'earliest' } as const;
    const consumer = hw.consumer({ ...options, autoCommitIntervalMs: 10_000 });
    const handled: string[] = [];
    const running = consumer.run((record) => {
      handled.push(record.text());
    });
    await send('1', '2');
    await cluster.time.advance(1_000);
    await cluster.run(consumer.commit());
    await send('3', '4');
    await cluster.time.advance(1_000);
    expect(handled.splice(0)).toEqual(['1', '2', '3', '4']);
    const known = cluster.committed.get(`${topicId}/0`);
    if (known?.position === undefined) throw new Error('nothing was committed');
    const position = { ...known.position, offset: offset(committed) };
    cluster.committed.set(`${topicId}/0`, { ...known, position });
    cluster.assignPartitions(1, 2);
    await send('5');
    await cluster.time.advance(1_000);
    expect(handled).toEqual(expected);
    await cluster.run(Promise.all([consumer.close(), running]));
    expect(cluster.commits).toEqual(commits);
  });

  it('fails the commit of only the regained partition when handlers run concurrently', async () => {
    cluster = new FakeCluster();
    const { topicId } = cluster.createTopic('orders', 2);
    cluster.createTopic('failed');
    const hw = await cluster.connect();
    const producer = hw.producer();
    const consumer = hw.consumer({
      group: 'billing',
      topics: ['orders'],
      from: 'earliest',
      autoCommitIntervalMs: 100_000,
    });
    const ends = new Map<string, () => void>();
    const errors: string[] = [];
    const running = consumer.run(
      async (record) => {
        if (record.text() === 'done') return;
        await new Promise<void>((resolve) => ends.set(record.text(), resolve));
        await consumer.commit(record).catch((error: unknown) => errors.push(String(error)));
      },
      { concurrency: { byKey: 4 } },
    );
    for (const value of ['done', 'theirs'])
      await cluster.run(producer.send({ topic: 'orders', partition: 1, value }));
    await cluster.run(producer.send({ topic: 'orders', partition: 0, value: 'own' }));
    await cluster.time.advance(1_000);
    const commit = { topicId, topic: '', partition: partitionNumber(1), metadata: '' };
    const position = { offset: offset(0), leaderEpoch: leaderEpoch(0) };
    cluster.committed.set(`${topicId}/1`, { ...commit, position });
    cluster.assignPartitions(2, 1, 2);
    await cluster.time.advance(1_000);
    ends.get('own')?.();
    await cluster.time.advance(1_000);
    expect(errors).toEqual([]);
    ends.get('theirs')?.();
    await cluster.time.advance(1_000);
    expect(errors).toEqual([expect.stringContaining('cannot commit orders/1')]);
    ends.get('theirs')?.();
    await cluster.run(Promise.all([consumer.close(), running]));
  });
});
