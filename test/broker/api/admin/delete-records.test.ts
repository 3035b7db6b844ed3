import { describe, expect, it } from 'vitest';
import { deleteRecords } from '../../../../broker/api/admin/delete-records.ts';
import type { PartitionDriver } from '../../../../broker/replication/partition-driver.ts';
import { createFailure } from '../../../../proto/model/failure.ts';
import { partitionNumber, type TopicId, topicId } from '../../../../proto/model/ids.ts';
import { leaderEpoch, offset, partitionEpoch } from '../../../../proto/model/offset.ts';
import type { Clock } from '../../../../proto/runtime/clock.ts';
import { rejection } from '../../../client/support/rejection.ts';
import { metadata, nodes } from '../../replication/core/builders.ts';
import { report as reportTo, startLeader } from '../../replication/support/leader-fixture.ts';
import { fakePartitions, singlePartition } from '../api-fixture.ts';

function deleteBefore(
  clock: Clock,
  replica: PartitionDriver,
  before: number,
  expectedId?: TopicId,
) {
  const partitions = singlePartition(replica);
  const target = { topic: 'orders', partition: partitionNumber(0), beforeOffset: offset(before) };
  return deleteRecords(
    partitions,
    { ...target, topicId: expectedId },
    { clock, deadlineMs: clock.now() + 900 },
  );
}

/** Node 1 leads with node 3 in the ISR and three committed records. Starts deleting the first. */
async function startDeletion(expectedId?: TopicId) {
  const { world, driver, produce, commit } = await startLeader();
  await produce(2);
  await commit();
  const reply = deleteBefore(world.clock, driver, 1, expectedId);
  const report = (follower: number, logStart: number): void =>
    reportTo(driver, follower, 3, logStart);
  return { world, driver, reply, report };
}

describe('deleteRecords', () => {
  it('responds only after every ISR member has deleted the records', async () => {
    const { world, reply, report } = await startDeletion();
    let hasResponded = false;
    void reply.then(() => (hasResponded = true));
    report(3, 0);
    report(2, 1);
    await world.settle(500);
    expect(hasResponded).toBe(false);
    report(3, 1);
    expect(await world.run(reply)).toEqual({ logStartOffset: 1 });
  });

  it('times out as maybe-written and names the replica that did not confirm', async () => {
    const { world, driver, reply, report } = await startDeletion();
    report(3, 0);
    const failure = await world.run(rejection(reply));
    expect(failure).toMatchObject({ code: 'ACK_TIMEOUT', outcome: 'maybe-written' });
    expect(failure).toMatchObject({ details: { missing: '3' } });
    expect(driver.log.logStartOffset).toBe(1);
  });

  it('does not report the start offset of a later deletion until followers have applied it', async () => {
    const { world, driver, reply, report } = await startDeletion();
    report(3, 1);
    await world.run(reply);
    await world.run(rejection(deleteBefore(world.clock, driver, 3)));
    expect(await world.run(deleteBefore(world.clock, driver, 1))).toEqual({ logStartOffset: 1 });
  });

  it('also waits for replicas outside the ISR while the partition is below min ISR', async () => {
    const { world, driver, reply, report } = await startDeletion();
    const alone = metadata({ isr: nodes(1), partitionEpoch: partitionEpoch(2) });
    driver.step({ kind: 'metadata', metadata: alone });
    report(3, 1);
    expect(await world.run(rejection(reply))).toMatchObject({ details: { missing: '2' } });
  });

  it('also waits for a semi-sync member that has left the ISR', async () => {
    const { world, driver, reply, report } = await startDeletion();
    const sets = { isr: nodes(1, 3), semiSyncMembers: nodes(1, 2, 3), semiSyncReplicas: 2 };
    driver.step({
      kind: 'metadata',
      metadata: metadata({ ...sets, partitionEpoch: partitionEpoch(9) }),
    });
    report(3, 1);
    expect(await world.run(rejection(reply))).toMatchObject({ details: { missing: '2' } });
  });

  it('fails with LEADERSHIP_LOST when the leader changes during the wait', async () => {
    const { world, driver, reply, report } = await startDeletion();
    report(3, 0);
    await world.settle();
    const next = { leaderEpoch: leaderEpoch(2), partitionEpoch: partitionEpoch(2) };
    driver.step({ kind: 'metadata', metadata: metadata({ leader: undefined, ...next }) });
    const failure = await world.run(rejection(reply));
    expect(failure).toMatchObject({ code: 'LEADERSHIP_LOST', outcome: 'maybe-written' });
  });

  it('returns a retriable error for an offset that the previous leader may have acknowledged', async () => {
    const { world, driver } = await startLeader();
    const next = { leaderEpoch: leaderEpoch(2), partitionEpoch: partitionEpoch(2) };
    driver.step({ kind: 'metadata', metadata: metadata(next) });
    await world.settle();
    const errorFor = (before: number) => rejection(deleteBefore(world.clock, driver, before));
    expect(await errorFor(1)).toMatchObject({ code: 'OFFSET_NOT_AVAILABLE', retriable: true });
    expect(await errorFor(2)).toMatchObject({ code: 'OFFSET_OUT_OF_RANGE' });
  });

  it('deletes nothing from a topic that was recreated under the same name', async () => {
    const before = topicId('ffffffff-0000-4000-8000-000000000001');
    const { world, driver, reply } = await startDeletion(before);
    expect(await world.run(rejection(reply))).toMatchObject({ code: 'UNKNOWN_TOPIC' });
    expect(driver.log.logStartOffset).toBe(0);
  });

  it('fails with UNKNOWN_TOPIC, not NOT_LEADER, for an unknown topic', async () => {
    const { world } = await startLeader();
    const message = 'topic "nowhere" does not exist';
    const partitions = fakePartitions(() => ({
      kind: 'failed',
      failure: createFailure('UNKNOWN_TOPIC', { message }),
    }));
    const request = { topic: 'nowhere', partition: partitionNumber(0), beforeOffset: offset(1) };
    const reply = deleteRecords(partitions, request, { clock: world.clock, deadlineMs: 1_000 });
    expect(await rejection(reply)).toMatchObject({ code: 'UNKNOWN_TOPIC', message });
  });
});
