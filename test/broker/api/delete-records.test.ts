/** Who is told that records are deleted can rely on it, whoever leads next. */
import { expect, it } from 'vitest';
import { deleteRecords } from '../../../broker/api/delete-records.ts';
import { failureOf } from '../../../broker/api/failure.ts';
import type { HostedPartitions } from '../../../broker/api/hosted.ts';
import type { PartitionDriver } from '../../../broker/replication/partition-driver.ts';
import { partitionNumber, type TopicId, topicId } from '../../../proto/model/ids.ts';
import { leaderEpoch, offset, partitionEpoch } from '../../../proto/model/offset.ts';
import type { Clock } from '../../../proto/runtime/clock.ts';
import { rejection } from '../../client/support/rejection.ts';
import { metadata, nodes } from '../replication/core/builders.ts';
import { report as reportTo, startLeader } from '../replication/support/leader-fixture.ts';

function askToDelete(clock: Clock, replica: PartitionDriver, before: number, meant?: TopicId) {
  const topic = { topicId: replica.topicId, name: 'orders', batchBytesMax: 1 };
  const partitions: HostedPartitions = {
    find: () => ({ kind: 'hosted', topic, replica }),
    leaderFacts: () => ({}),
  };
  const place = { topic: 'orders', partition: partitionNumber(0), beforeOffset: offset(before) };
  return deleteRecords(partitions, { ...place, topicId: meant }, { clock, deadlineMs: 1_000 });
}

/**
 * Node 1 leads and 3 is in sync: three records are below the watermark, and the first two are to go; of a certain
 * topic, where one is meant.
 */
async function deleting(meant?: TopicId) {
  const { world, driver, produce, commit } = await startLeader();
  await produce(2);
  await commit();
  const answer = askToDelete(world.clock, driver, 1, meant);
  const report = (follower: number, logStart: number): void =>
    reportTo(driver, follower, 3, logStart);
  return { world, driver, answer, report };
}

it('records are said to be deleted once no replica in sync has them', async () => {
  const { world, answer, report } = await deleting();
  let isAnswered = false;
  void answer.then(() => (isAnswered = true));
  report(3, 0);
  report(2, 1);
  await world.settle(500);
  expect(isAnswered).toBe(false);
  report(3, 1);
  expect(await world.run(answer)).toEqual({ logStartOffset: 1 });
});

it('a replica that does not say so in time is named, and the records may be gone', async () => {
  const { world, driver, answer, report } = await deleting();
  report(3, 0);
  const failure = await world.run(rejection(answer));
  expect(failure).toMatchObject({ code: 'ACK_TIMEOUT', outcome: 'maybe-written' });
  expect(failure).toMatchObject({ facts: { missing: '3' } });
  expect(driver.log.startOffset).toBe(1);
});

it('the start that is told is not that of a further deletion which has not reached everybody', async () => {
  const { world, driver, answer, report } = await deleting();
  report(3, 1);
  await world.run(answer);
  await world.run(rejection(askToDelete(world.clock, driver, 3)));
  expect(await world.run(askToDelete(world.clock, driver, 1))).toEqual({ logStartOffset: 1 });
});

it('while the in-sync set is below the minimum, who has left it may lead next', async () => {
  const { world, driver, answer, report } = await deleting();
  const alone = metadata({ isr: nodes(1), partitionEpoch: partitionEpoch(2) });
  driver.step({ kind: 'metadata', metadata: alone });
  report(3, 1);
  expect(await world.run(rejection(answer))).toMatchObject({ facts: { missing: '2' } });
});

it('so may a semi-sync member that has left it', async () => {
  const { world, driver, answer, report } = await deleting();
  const sets = { isr: nodes(1, 3), semiSyncMembers: nodes(1, 2, 3), semiSyncReplicas: 2 };
  driver.step({
    kind: 'metadata',
    metadata: metadata({ ...sets, partitionEpoch: partitionEpoch(9) }),
  });
  report(3, 1);
  expect(await world.run(rejection(answer))).toMatchObject({ facts: { missing: '2' } });
});

it('another leader has to be asked again', async () => {
  const { world, driver, answer, report } = await deleting();
  report(3, 0);
  await world.settle();
  const next = { leaderEpoch: leaderEpoch(2), partitionEpoch: partitionEpoch(2) };
  driver.step({ kind: 'metadata', metadata: metadata({ leader: undefined, ...next }) });
  const failure = await world.run(rejection(answer));
  expect(failure).toMatchObject({ code: 'LEADERSHIP_LOST', outcome: 'maybe-written' });
});

it('a new leader does not call out of range what the one before may have acknowledged', async () => {
  const { world, driver } = await startLeader();
  const next = { leaderEpoch: leaderEpoch(2), partitionEpoch: partitionEpoch(2) };
  driver.step({ kind: 'metadata', metadata: metadata(next) });
  await world.settle();
  const refusal = (before: number) => rejection(askToDelete(world.clock, driver, before));
  expect(await refusal(1)).toMatchObject({ code: 'OFFSET_NOT_AVAILABLE', retriable: true });
  expect(await refusal(2)).toMatchObject({ code: 'OFFSET_OUT_OF_RANGE' });
});

it('of a topic that was made again under the same name nothing is deleted', async () => {
  const before = topicId('ffffffff-0000-4000-8000-000000000001');
  const { world, driver, answer } = await deleting(before);
  expect(await world.run(rejection(answer))).toMatchObject({ code: 'UNKNOWN_TOPIC' });
  expect(driver.log.startOffset).toBe(0);
});

it('a topic that there is not is told as such, and nobody looks for its leader', async () => {
  const { world } = await startLeader();
  const message = 'no topic "nowhere"';
  const partitions: HostedPartitions = {
    find: () => ({ kind: 'failed', failure: failureOf('UNKNOWN_TOPIC', { message }) }),
    leaderFacts: () => ({}),
  };
  const request = { topic: 'nowhere', partition: partitionNumber(0), beforeOffset: offset(1) };
  const answer = deleteRecords(partitions, request, { clock: world.clock, deadlineMs: 1_000 });
  expect(await rejection(answer)).toMatchObject({ code: 'UNKNOWN_TOPIC', message });
});
