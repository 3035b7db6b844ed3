/** What a member's user is told of what fails, and what goes on after it. */
import { expect, it } from 'vitest';
import type { ConsumerOptions } from '../../../client/consumer/consumer-options.ts';
import { HighwaterError } from '../../../proto/model/errors.ts';
import { ordersCluster } from '../support/orders-cluster.ts';
import { nextRecord, writeRecords } from '../support/records.ts';
import { rejection } from '../support/rejection.ts';

const billing = { group: 'billing', topics: ['orders'], from: 'earliest' } as const;

/** A member of a topic with two records that has handled both, and waits for a third. */
async function afterTwo(options: Partial<ConsumerOptions> = {}) {
  const { cluster, hw } = await ordersCluster();
  await writeRecords({ cluster, hw }, 0, 2);
  const told: string[] = [];
  const consumer = hw.consumer({
    ...billing,
    autoCommit: true,
    onEvent: (event) =>
      told.push(event.kind === 'commit-failed' ? `${event.kind} ${event.error.code}` : event.kind),
    ...options,
  });
  const records = consumer[Symbol.asyncIterator]();
  for (let taken = 0; taken < 2; taken++) await cluster.run(nextRecord(records));
  const third = records.next();
  third.catch(() => undefined);
  return { cluster, consumer, told, third };
}

it('an automatic commit waits for its interval', async () => {
  const { cluster } = await afterTwo({ autoCommitIntervalMs: 20_000 });
  await cluster.time.advance(15_000);
  expect(cluster.commits).toEqual([]);
  await cluster.time.advance(7_000);
  expect(cluster.commits).toEqual([2]);
});

it('an automatic commit that is refused is told, and made again', async () => {
  const { cluster, told } = await afterTwo();
  cluster.acceptsCommits = false;
  cluster.commitError = 'PERMISSION_DENIED';
  await cluster.time.advance(1_500);
  expect(told).toEqual(['assigned', 'commit-failed PERMISSION_DENIED']);
  cluster.acceptsCommits = true;
  await cluster.time.advance(1_000);
  expect(cluster.commits).toEqual([2]);
});

it.each([
  ['is told to have failed', 'NOT_ENOUGH_REPLICAS', ['commit-failed NOT_ENOUGH_REPLICAS']],
  ['is left to the member that has it by then', 'STALE_GENERATION', []],
] as const)('the last commit of a partition that is let go %s', async (_, code, failures) => {
  const { cluster, told } = await afterTwo({ autoCommitIntervalMs: 600_000 });
  cluster.acceptsCommits = false;
  cluster.commitError = code;
  cluster.assignPartitions(0);
  await cluster.time.advance(35_000);
  expect(told).toEqual(['assigned', ...failures, 'released']);
});

it('the commit of a consumer that closes is told to have failed', async () => {
  const { cluster, consumer, told } = await afterTwo({ autoCommitIntervalMs: 600_000 });
  cluster.acceptsCommits = false;
  cluster.commitError = 'PERMISSION_DENIED';
  await cluster.run(consumer.close());
  expect(told).toContain('commit-failed PERMISSION_DENIED');
});

it.each([
  ['is refused where something was left to commit', false, 'STALE_GENERATION'],
  ['resolves where the close has committed everything', true, undefined],
])('a commit after the close %s', async (_, autoCommit, code) => {
  const { cluster, consumer } = await afterTwo({ autoCommit });
  await cluster.run(consumer.close());
  const failure = consumer.commit().catch((error: HighwaterError) => error.code);
  expect(await cluster.run(failure)).toBe(code);
});

it('a consumer whose signal is aborted says why to its loop, commits what is finished and leaves', async () => {
  const stop = new AbortController();
  const { cluster, consumer, third } = await afterTwo({ signal: stop.signal });
  stop.abort('enough');
  expect(await cluster.run(rejection(third))).toMatchObject({ code: 'CANCELLED', cause: 'enough' });
  await cluster.time.advance(100);
  expect(cluster.commits).toEqual([2]);
  expect(consumer.assignment).toEqual([]);
});

it('a consumer that is given up from the start joins no group', async () => {
  const { cluster, hw } = await ordersCluster();
  const consumer = hw.consumer({ ...billing, signal: AbortSignal.abort() });
  expect((await cluster.run(rejection(nextRecord(consumer)))).code).toBe('CANCELLED');
  await cluster.time.advance(100);
  expect(cluster.knownGenerations).toEqual([]);
});

it('a member that may not ask where its partitions begin says so once, and the next loop asks again', async () => {
  const { cluster, hw } = await ordersCluster();
  await writeRecords({ cluster, hw }, 0, 1);
  cluster.broker(1).partitionError = 'PERMISSION_DENIED';
  const consumer = hw.consumer(billing);
  await cluster.time.advance(100);
  cluster.failMemberStream(
    new HighwaterError('UNKNOWN_MEMBER', 'it is given its partitions again'),
  );
  await cluster.time.advance(100);
  const error = await cluster.run(rejection(nextRecord(consumer)), 1_000);
  expect(error.code).toBe('PERMISSION_DENIED');
  cluster.broker(1).partitionError = undefined;
  expect((await cluster.run(nextRecord(consumer), 1_000)).text()).toBe('0');
});

it('a member that cannot learn where to begin again says why, and the next loop tries again', async () => {
  const { cluster, topic, hw } = await ordersCluster();
  await writeRecords({ cluster, hw }, 0, 1);
  const consumer = hw.consumer({ ...billing, onOutOfRange: 'earliest' });
  await cluster.time.advance(100);
  consumer.seek({ topic: 'orders', partition: 0, offset: 50n });
  await cluster.time.advance(100);
  cluster.elect(topic, 0, undefined);
  await cluster.time.advance(100);
  expect((await cluster.run(rejection(nextRecord(consumer)))).code).toBe('LEADER_NOT_AVAILABLE');
  cluster.elect(topic, 0, 2);
  expect((await cluster.run(nextRecord(consumer), 5_000)).text()).toBe('0');
});

it('a member that its group has forgotten holds nothing, and joins again', async () => {
  const { cluster, told } = await afterTwo();
  cluster.failMemberStream(new HighwaterError('UNKNOWN_MEMBER', 'too long silent'));
  await cluster.time.advance(100);
  expect(told).toEqual(['assigned', 'lost', 'assigned']);
});

it.each([
  [
    'whose instance name another process has taken',
    new HighwaterError('UNKNOWN_MEMBER', 'replaced', { facts: { replaced: 'true' } }),
  ],
  ['that its group refuses', new HighwaterError('PERMISSION_DENIED', 'not this group')],
])('a member %s says so, holds nothing, and does not come again', async (_, error) => {
  const { cluster, consumer, third } = await afterTwo();
  cluster.failMemberStream(error);
  expect((await cluster.run(rejection(third), 100)).code).toBe(error.code);
  await cluster.time.advance(5_000);
  expect(consumer.assignment).toEqual([]);
  expect(cluster.knownGenerations).toEqual([0]);
});

it.each([
  ['COORDINATOR_LOADING', 'not-written'],
  ['ACK_TIMEOUT', 'maybe-written'],
] as const)('a commit that meets %s and is then refused is %s', async (first, outcome) => {
  const { cluster, consumer } = await afterTwo({ autoCommit: false });
  cluster.acceptsCommits = false;
  cluster.commitError = first;
  const failed = rejection(consumer.commit());
  await cluster.time.advance(100);
  cluster.commitError = 'STALE_GENERATION';
  expect(await cluster.run(failed, 1_000)).toMatchObject({ code: 'STALE_GENERATION', outcome });
});

it('a commit that is refused until its time is up says why, and that it was not written', async () => {
  const { cluster, consumer, told } = await afterTwo({ autoCommit: false });
  cluster.acceptsCommits = false;
  cluster.commitError = 'COORDINATOR_LOADING';
  cluster.latencyMs = 2;
  const error = await cluster.run(rejection(consumer.commit()), 60_000);
  expect(error).toMatchObject({ code: 'COORDINATOR_LOADING', outcome: 'not-written' });
  expect(told).toEqual(['assigned']);
});

it('a commit to a cluster that has fallen silent is not told that something was closed', async () => {
  const { cluster, consumer } = await afterTwo({ autoCommit: false, sessionTimeoutMs: 120_000 });
  for (const id of cluster.brokers.keys()) cluster.hang(id);
  const error = await cluster.run(rejection(consumer.commit()), 60_000);
  expect(error).toMatchObject({ retriable: true, outcome: 'maybe-written' });
});

it('a record is tried so many times more as was said, and then goes to the dead-letter topic', async () => {
  const { cluster, hw } = await ordersCluster();
  const consumer = hw.consumer(billing);
  await writeRecords({ cluster, hw }, 0, 1);
  await cluster.time.advance(100);
  // Not before: the stand-in gives a member every topic that there is.
  const failed = cluster.createTopic('failed');
  let attempts = 0;
  const failing = (): Promise<void> => Promise.reject(new Error(`attempt ${++attempts}`));
  void consumer.run(failing, { deadLetter: { topic: 'failed', retries: 2 } });
  await cluster.time.advance(2_000);
  expect(attempts).toBe(3);
  expect(failed.partitions[0]?.values()).toEqual(['0']);
  expect(cluster.commits).toEqual([1]);
});
