/** A follower that catches up is told of a watermark behind batches that its log then does not keep. */
import { expect, it } from 'vitest';
import { leaderEpoch, offset } from '../../../proto/model/offset.ts';
import { allOf, failWith, onOperation, onPath } from '../../support/runtime/disk-faults.ts';
import { batch } from '../storage/batches.ts';
import { metadata } from './core/builders.ts';
import { loneReplica } from './lone-replica.ts';
import { scriptedLeader } from './scripted-leader.ts';

/** Sends three committed records at once. */
const leader = () =>
  scriptedLeader(({ slot, stream, leaderEpoch: epoch }, send) => {
    const opened = { slot, stream, leaderEpoch: epoch };
    const start = { epochStart: offset(0), from: offset(0) };
    const value = { ...start, highWatermark: offset(3) };
    send({ opened: [{ ...opened, answer: { kind: 'start', value } }] });
    const bytes = batch({ baseOffset: 0, count: 3, epoch: leaderEpoch(1) });
    const entry = { ...opened, baseOffset: offset(0), highWatermark: offset(3) };
    send({ batches: [{ ...entry, bytes: bytes.length }] }, bytes);
  });

it.each([
  ['refused', Number.MAX_SAFE_INTEGER],
  ['not written', 0],
])('a log whose batches were %s can be cut at its end', async (_, reserveBytes) => {
  const { world, log, driver, failures } = await loneReplica(2, leader(), { reserveBytes });
  world.disk.faults.add(allOf(onOperation('write'), onPath(/\.log$/)), failWith('ENOSPC'));
  driver.step({ kind: 'metadata', metadata: metadata() });
  await world.settle(1_000);
  expect(failures).toMatchObject([{ code: 'DISK_FULL', logEndOffset: 0 }]);

  // As the replica that is opened next does, where its history ends with an epoch without records.
  expect(await world.run(log.truncateTo(offset(0), { keepCopy: false }))).toBe(0);
  expect(log.highWatermark).toBe(0);
});

it('a log whose process died before it wrote them has no watermark behind its end', async () => {
  const { world, log } = await loneReplica(2, leader());
  log.append([batch({ baseOffset: 0, count: 3 })]);
  log.setHighWatermark(offset(3));
  // This records the watermark before the log is marked as one that a start has to look at.
  await world.run(log.setVerifiedEpoch(leaderEpoch(1)));
  await world.crash();
  expect([world.log().highWatermark, world.log().logEndOffset]).toEqual([0, 0]);
});
