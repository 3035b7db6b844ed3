/** Followers of a leader that was elected uncleanly, with less than they had. */
import { expect, it } from 'vitest';
import { leaderEpoch, offset, partitionEpoch } from '../../../proto/model/offset.ts';
import { allOf, failWith, onOperation, onPath } from '../../support/runtime/disk-faults.ts';
import { batch } from '../storage/batches.ts';
import { metadata, nodes } from './core/builders.ts';
import { dialledLeader } from './dialled-leader.ts';
import { loneReplica } from './lone-replica.ts';
import { type SendFrame, scriptedLeader } from './scripted-leader.ts';

const unclean = {
  leaderEpoch: leaderEpoch(2),
  partitionEpoch: partitionEpoch(2),
  uncleanEpoch: leaderEpoch(2),
  isr: nodes(1),
};

it('one whose log is empty behind all that the leader has begins anew', async () => {
  const leader = await dialledLeader(); // It has one record.
  leader.driver.step({ kind: 'metadata', metadata: metadata(unclean) });
  await leader.world.settle();
  const link = leader.dial(2);
  let toFollower: SendFrame = () => {};
  const endpoint = scriptedLeader((open, send) => {
    toFollower = send;
    if (open.leaderEpoch === 2) return link.say({ open: [open] });
    if (open.logEnd === 10) return;
    const answer = { kind: 'reset', value: { logStart: offset(10) } } as const;
    const { slot, stream } = open;
    send({ opened: [{ slot, stream, leaderEpoch: open.leaderEpoch, answer }] });
  });
  const { world, driver } = await loneReplica(2, endpoint);
  driver.step({ kind: 'metadata', metadata: metadata({}) });
  await world.settle(1_000);
  expect(driver.state.log).toMatchObject({ start: 10, end: 10, history: [] });
  driver.step({ kind: 'metadata', metadata: metadata(unclean) });
  for (let turn = 0; turn < 10; turn++) {
    await world.settle(100);
    await leader.world.settle(100);
    for (const frame of link.frames.splice(0))
      if (frame.opened.length > 0) toFollower({ opened: frame.opened });
  }
  expect(driver.state.role).toMatchObject({ kind: 'follower', phase: 'started' });
});

/** It has three committed records; the next leader has one of them. */
async function threeRecords() {
  const endpoint = scriptedLeader(({ slot, stream, logEnd, leaderEpoch: epoch }, send) => {
    const opened = { slot, stream, leaderEpoch: epoch };
    if (epoch === 2 && logEnd === 3) {
      const value = { epoch: leaderEpoch(1), endOffset: offset(1) };
      return send({ opened: [{ ...opened, answer: { kind: 'diverging', value } }] });
    }
    if (epoch === 2) return;
    const begin = offset(0);
    const value = { epochStart: begin, from: begin, highWatermark: begin };
    send({ opened: [{ ...opened, answer: { kind: 'start', value } }] });
    const bytes = Buffer.concat([0, 1, 2].map((baseOffset) => batch({ baseOffset, epoch: 1 })));
    const sent = { ...opened, baseOffset: begin, highWatermark: offset(3), bytes: bytes.length };
    send({ batches: [sent] }, bytes);
  });
  const follower = await loneReplica(2, endpoint);
  follower.driver.step({ kind: 'metadata', metadata: metadata({}) });
  await follower.world.settle(20_000);
  const { highWatermark, logEndOffset } = follower.log;
  expect([highWatermark, logEndOffset]).toEqual([3, 3]);
  return follower;
}

it('one that deletes records while it is cut below them begins where it was cut', async () => {
  const { world, log, driver } = await threeRecords();
  world.stores.flushMs = 100;
  const deleting = driver.deleteRecords(offset(2));
  driver.step({ kind: 'metadata', metadata: metadata(unclean) });
  await world.run(deleting);
  await world.settle(20_000);
  expect([log.logStartOffset, log.logEndOffset]).toEqual([1, 1]);
  expect(driver.state.log).toMatchObject({ start: 1, end: 1 });
});

it('one that has no room to keep what is cut takes no part until there is, and its node goes on', async () => {
  const { world, log, driver, failures } = await threeRecords();
  const noRoom = allOf(onOperation('write'), onPath(/kept/));
  world.disk.faults.add(noRoom, failWith('ENOSPC'));
  driver.step({ kind: 'metadata', metadata: metadata(unclean) });
  await world.settle(1_000);
  expect(driver.state.role).toMatchObject({ kind: 'stopped', why: 'log-failed' });
  expect(failures).toMatchObject([{ code: 'DISK_FULL', logEndOffset: 3 }]);
  expect(log.logEndOffset).toBe(3);
  // Whoever looks for room opens it again then.
  expect(driver.log.checkAppend(100)).toBeUndefined();
});
