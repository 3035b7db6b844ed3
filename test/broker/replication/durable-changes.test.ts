import { describe, expect, it } from 'vitest';
import { leaderEpoch, offset, partitionEpoch } from '../../../proto/model/offset.ts';
import { allOf, failWith, onOperation, onPath } from '../../support/runtime/disk-faults.ts';
import { batch } from '../storage/batches.ts';
import { metadata } from './core/builders.ts';
import { startReplica } from './support/replica-fixture.ts';
import { scriptedLeader } from './support/scripted-leader.ts';

describe('truncating the log of a replica', () => {
  it('fails only the replica, recoverably, when the offset is inside a batch', async () => {
    const endpoint = scriptedLeader(({ slot, stream, leaderEpoch: epoch }, send) => {
      const opened = { slot, stream, leaderEpoch: epoch };
      if (epoch === 2) {
        const value = { epoch: leaderEpoch(1), endOffset: offset(15) };
        return send({ opened: [{ ...opened, result: { kind: 'diverging', value } }] });
      }
      const begin = offset(0);
      const value = {
        epochStart: begin,
        from: begin,
        highWatermark: begin,
        logStart: offset(0),
      };
      send({ opened: [{ ...opened, result: { kind: 'start', value } }] });
      const bytes = Buffer.concat(
        [0, 10].map((baseOffset) => batch({ baseOffset, count: 10, epoch })),
      );
      send(
        { batches: [{ ...opened, baseOffset: begin, highWatermark: begin, bytes: bytes.length }] },
        bytes,
      );
    });
    const { world, driver, failures } = await startReplica(2, endpoint);
    driver.step({ kind: 'metadata', metadata: metadata() });
    await world.settle(1_000);
    const next = { leaderEpoch: leaderEpoch(2), partitionEpoch: partitionEpoch(2) };
    driver.step({ kind: 'metadata', metadata: metadata(next) });
    await world.settle(1_000);
    expect(failures).toMatchObject([{ code: 'CORRUPT_LOG', logEndOffset: 10 }]);
    expect(driver.state.role).toMatchObject({ kind: 'stopped', reason: 'log-failed' });
    // The log accepts appends, so the health check will reopen the replica.
    expect(driver.log.capacity.checkAppend(100)).toBeUndefined();
  });
});

describe('resetting the log of a replica', () => {
  it('does not treat uncommitted records as committed after a crash during the reset', async () => {
    const endpoint = scriptedLeader(({ slot, stream, logEnd, leaderEpoch: epoch }, send) => {
      const opened = { slot, stream, leaderEpoch: epoch };
      if (logEnd > 0) {
        const result = { kind: 'reset', value: { logStart: offset(10) } } as const;
        return send({ opened: [{ ...opened, result }] });
      }
      const start = { epochStart: offset(0), from: offset(0), logStart: offset(0) };
      const value = { ...start, highWatermark: offset(0) };
      send({ opened: [{ ...opened, result: { kind: 'start', value } }] });
      const bytes = Buffer.concat([0, 1, 2].map((baseOffset) => batch({ baseOffset, epoch: 1 })));
      const entry = { ...opened, baseOffset: offset(0), highWatermark: offset(1) };
      send({ batches: [{ ...entry, bytes: bytes.length }] }, bytes);
    });
    const { world, log, driver } = await startReplica(2, endpoint);
    const follow = (epoch: number): void => {
      const at = { leaderEpoch: leaderEpoch(epoch), partitionEpoch: partitionEpoch(epoch) };
      driver.step({ kind: 'metadata', metadata: metadata(at) });
    };
    follow(1);
    await world.settle(20_000);
    expect([log.highWatermark, log.logEndOffset]).toEqual([1, 3]);

    world.stores.flushMs = 1_000;
    follow(2);
    await world.settle(500);
    expect(driver.state.log.logStartOffset).toBe(10);
    await world.crash();
    const again = world.log();
    expect([again.highWatermark, again.logEndOffset]).toEqual([1, 3]);
  });
});

describe('the saved high watermark of a replica', () => {
  /** Sends three committed records at once. */
  const leader = () =>
    scriptedLeader(({ slot, stream, leaderEpoch: epoch }, send) => {
      const opened = { slot, stream, leaderEpoch: epoch };
      const start = { epochStart: offset(0), from: offset(0), logStart: offset(0) };
      const value = { ...start, highWatermark: offset(3) };
      send({ opened: [{ ...opened, result: { kind: 'start', value } }] });
      const bytes = batch({ baseOffset: 0, count: 3, epoch: leaderEpoch(1) });
      const entry = { ...opened, baseOffset: offset(0), highWatermark: offset(3) };
      send({ batches: [{ ...entry, bytes: bytes.length }] }, bytes);
    });

  it.each([
    ['rejected', Number.MAX_SAFE_INTEGER],
    ['not written', 0],
  ])('stays within the log when committed batches were %s', async (_, reserveBytes) => {
    const { world, log, driver, failures } = await startReplica(2, leader(), { reserveBytes });
    world.disk.faults.add(allOf(onOperation('write'), onPath(/\.log$/)), failWith('ENOSPC'));
    driver.step({ kind: 'metadata', metadata: metadata() });
    await world.settle(1_000);
    expect(failures).toMatchObject([{ code: 'DISK_FULL', logEndOffset: 0 }]);

    // The next replica does this if the history ends with an epoch that has no records.
    expect(await world.run(log.truncation.truncateTo(offset(0), { keepCopy: false }))).toBe(0);
    expect(log.highWatermark).toBe(0);
  });

  it('stays within the log when the process dies before writing committed batches', async () => {
    const { world, log } = await startReplica(2, leader());
    log.append([batch({ baseOffset: 0, count: 3 })]);
    log.setHighWatermark(offset(3));
    // This persists the high watermark before the log is marked as needing recovery.
    await world.run(log.metadata.setVerifiedEpoch(leaderEpoch(1), log.storedEnd));
    await world.crash();
    expect([world.log().highWatermark, world.log().logEndOffset]).toEqual([0, 0]);
  });
});
