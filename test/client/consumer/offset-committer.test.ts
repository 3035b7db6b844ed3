import { afterEach, describe, expect, it } from 'vitest';
import type { ConsumerOptions } from '../../../client/consumer/consumer-options.ts';
import { OffsetCommitter } from '../../../client/consumer/offset-committer.ts';
import { OwnedPartition } from '../../../client/consumer/owned-partition.ts';
import type { GroupCoordinatorClient } from '../../../client/context/group-coordinator-client.ts';
import type { CommitOffsetsRequest } from '../../../proto/generated/highwater/v1/group.ts';
import type { HighwaterError } from '../../../proto/model/errors.ts';
import { leaderEpoch, offset } from '../../../proto/model/offset.ts';
import { FakeCluster } from '../support/fake-cluster.ts';
import { orders, ordersCluster } from '../support/orders-cluster.ts';
import { nextRecord, writeRecords } from '../support/records.ts';
import { rejection } from '../support/rejection.ts';

describe('consumer offset commits', () => {
  const billing = { group: 'billing', topics: ['orders'], from: 'earliest' } as const;

  /** A consumer that has handled two records and is waiting for a third. */
  async function consumerAfterTwoRecords(options: Partial<ConsumerOptions> = {}) {
    const { cluster, hw } = await ordersCluster();
    await writeRecords({ cluster, hw }, 0, 2);
    const events: string[] = [];
    const consumer = hw.consumer({
      ...billing,
      autoCommit: true,
      onEvent: (event) =>
        events.push(
          event.kind === 'commit-failed' ? `${event.kind} ${event.error.code}` : event.kind,
        ),
      ...options,
    });
    const records = consumer[Symbol.asyncIterator]();
    for (let taken = 0; taken < 2; taken++) await cluster.run(nextRecord(records));
    const third = records.next();
    third.catch(() => undefined);
    return { cluster, consumer, events, third };
  }

  it('auto-commit waits for its interval', async () => {
    const { cluster } = await consumerAfterTwoRecords({ autoCommitIntervalMs: 20_000 });
    await cluster.time.advance(15_000);
    expect(cluster.commits).toEqual([]);
    await cluster.time.advance(7_000);
    expect(cluster.commits).toEqual([2]);
  });

  it('auto-commit emits commit-failed and tries again', async () => {
    const { cluster, events } = await consumerAfterTwoRecords();
    cluster.acceptsCommits = false;
    cluster.commitError = 'PERMISSION_DENIED';
    await cluster.time.advance(1_500);
    expect(events).toEqual(['assigned', 'commit-failed PERMISSION_DENIED']);
    cluster.acceptsCommits = true;
    await cluster.time.advance(1_000);
    expect(cluster.commits).toEqual([2]);
  });

  it.each([
    [
      'emits commit-failed on a broker error',
      'NOT_ENOUGH_REPLICAS',
      ['commit-failed NOT_ENOUGH_REPLICAS'],
    ],
    ['emits no failure if the partition has a new owner', 'STALE_GENERATION', []],
  ] as const)('the final commit on revocation %s', async (_, code, failures) => {
    const { cluster, events } = await consumerAfterTwoRecords({ autoCommitIntervalMs: 600_000 });
    cluster.acceptsCommits = false;
    cluster.commitError = code;
    cluster.assignPartitions(0);
    await cluster.time.advance(35_000);
    expect(events).toEqual(['assigned', ...failures, 'revoked']);
  });

  it('a failed commit during close emits commit-failed', async () => {
    const { cluster, consumer, events } = await consumerAfterTwoRecords({
      autoCommitIntervalMs: 600_000,
    });
    cluster.acceptsCommits = false;
    cluster.commitError = 'PERMISSION_DENIED';
    await cluster.run(consumer.close());
    expect(events).toContain('commit-failed PERMISSION_DENIED');
  });

  it.each([
    ['fails if handled records were left uncommitted', false, 'STALE_GENERATION'],
    ['resolves if close committed everything', true, undefined],
  ])('commit() after close %s', async (_, autoCommit, code) => {
    const { cluster, consumer } = await consumerAfterTwoRecords({ autoCommit });
    await cluster.run(consumer.close());
    const failure = consumer.commit().catch((error: HighwaterError) => error.code);
    expect(await cluster.run(failure)).toBe(code);
  });

  it.each([
    ['COORDINATOR_LOADING', 'not-written'],
    ['ACK_TIMEOUT', 'maybe-written'],
  ] as const)('a commit that gets %s and then STALE_GENERATION is %s', async (first, outcome) => {
    const { cluster, consumer } = await consumerAfterTwoRecords({ autoCommit: false });
    cluster.acceptsCommits = false;
    cluster.commitError = first;
    const failed = rejection(consumer.commit());
    await cluster.time.advance(100);
    cluster.commitError = 'STALE_GENERATION';
    expect(await cluster.run(failed, 1_000)).toMatchObject({ code: 'STALE_GENERATION', outcome });
  });

  it('a commit rejected until its timeout reports that error as not-written', async () => {
    const { cluster, consumer, events } = await consumerAfterTwoRecords({ autoCommit: false });
    cluster.acceptsCommits = false;
    cluster.commitError = 'COORDINATOR_LOADING';
    cluster.latencyMs = 2;
    const error = await cluster.run(rejection(consumer.commit()), 60_000);
    expect(error).toMatchObject({ code: 'COORDINATOR_LOADING', outcome: 'not-written' });
    expect(events).toEqual(['assigned']);
  });

  it('a commit to a hung cluster fails with a retriable error rather than CLOSED', async () => {
    const { cluster, consumer } = await consumerAfterTwoRecords({
      autoCommit: false,
      sessionTimeoutMs: 120_000,
    });
    for (const id of cluster.brokers.keys()) cluster.hang(id);
    const error = await cluster.run(rejection(consumer.commit()), 60_000);
    expect(error).toMatchObject({ retriable: true, outcome: 'maybe-written' });
  });
});

describe('commits after a topic is recreated', () => {
  let cluster: FakeCluster;

  afterEach(() => cluster.close());

  it('reject a record from the deleted topic', async () => {
    cluster = new FakeCluster();
    cluster.createTopic('orders');
    const hw = await cluster.connect();
    const send = (value: string) => cluster.run(hw.producer().send({ topic: 'orders', value }));
    await send('before');
    const consumer = hw.consumer({ group: 'billing', topics: ['orders'], from: 'earliest' });
    const records = consumer[Symbol.asyncIterator]();
    const before = await cluster.run(nextRecord(records));
    cluster.topics.delete('orders');
    cluster.createTopic('orders');
    cluster.assignPartitions(1, 2);
    await cluster.time.advance(10);
    await send('after');
    const after = await cluster.run(nextRecord(records));
    expect([before.text(), after.text()]).toEqual(['before', 'after']);
    const error = await cluster.run(rejection(consumer.commit(before)));
    expect([error.code, cluster.commits]).toEqual(['STALE_GENERATION', []]);
    await cluster.run(consumer.commit(after));
    expect(cluster.commits).toEqual([1]);
  });
});

describe('OffsetCommitter', () => {
  it('combines the final commits of 40,000 partitions into one request', {
    tags: 'slow',
  }, async () => {
    let requests = 0;
    const coordinator = {
      commit: async ({ offsets }: CommitOffsetsRequest) => {
        requests++;
        return offsets.map(() => undefined);
      },
    } as unknown as GroupCoordinatorClient;
    const identity = { group: 'billing', memberId: 'm', generation: 1 };
    const committer = new OffsetCommitter(coordinator, () => identity);
    const start = { offset: offset(0), epoch: undefined };
    const releases = Array.from({ length: 40_000 }, async (_, at) => {
      const owned = new OwnedPartition(orders, at, 1, start);
      await committer.commit(owned, { offset: offset(1), leaderEpoch: leaderEpoch(1) });
      await committer.flush(owned.key);
    });
    await Promise.all(releases);
    expect(requests).toBe(1);
  });
});
