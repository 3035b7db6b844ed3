import { describe, expect, it } from 'vitest';
import type { ProduceResult } from '../../../broker/replication/core/effects.ts';
import { decideRead } from '../../../broker/replication/core/reading.ts';
import type { PartitionDriver } from '../../../broker/replication/partition-driver.ts';
import { nodeId } from '../../../proto/model/ids.ts';
import { leaderEpoch, offset, partitionEpoch } from '../../../proto/model/offset.ts';
import { readBatchHeader } from '../../../proto/records/batch-header.ts';
import { emptyBatch } from '../../../proto/records/empty-batch.ts';
import { allOf, failWith, onOperation, onPath } from '../../support/runtime/disk-faults.ts';
import { createReader, stepLimits } from '../api/fetch/fetch-fixture.ts';
import { batch } from '../storage/batches.ts';
import { decodeBatches, keyedBatch } from '../storage/cleaner/keyed-batches.ts';
import { readWhole } from '../storage/log-world.ts';
import { metadata, nodes } from './core/builders.ts';
import { startLeader, startLeaderWithLinks } from './support/leader-fixture.ts';
import { startManagedLeader } from './support/manager-fixture.ts';
import { startReplica } from './support/replica-fixture.ts';
import { type SendFrame, scriptedLeader } from './support/scripted-leader.ts';

describe('a replica during a truncation', () => {
  /** Produces an idempotent batch with the given sequence number. */
  function produceTo(driver: PartitionDriver, baseSequence: number): ProduceResult[] {
    const results: ProduceResult[] = [];
    const bytes = batch({ baseOffset: 0, producerId: 7, producerEpoch: 0, baseSequence });
    const header = readBatchHeader(bytes, 0);
    if (header.kind !== 'batch') throw new Error('expected a valid batch');
    const options = { acks: 'leader', deadlineMs: 1e9, expectedOffset: undefined } as const;
    driver.produce(
      { ...options, batch: bytes, header, verdict: driver.log.producers.check(header) },
      (result) => results.push(result),
    );
    return results;
  }

  /** Returns a function that applies metadata with the given leader and epoch. */
  function leaderSetter(
    driver: PartitionDriver,
  ): (leader: number | undefined, epoch: number) => void {
    return (leader, epoch) => {
      const at = { leaderEpoch: leaderEpoch(epoch), partitionEpoch: partitionEpoch(epoch) };
      const named = leader === undefined ? undefined : nodeId(leader);
      driver.step({ kind: 'metadata', metadata: metadata({ ...at, leader: named }) });
    };
  }

  it('rejects a retry of a truncated batch until the truncation ends, then appends it as new', async () => {
    const { world, log, driver } = await startReplica(
      1,
      scriptedLeader(() => {}),
    );
    const produce = (sequence: number): ProduceResult[] => produceTo(driver, sequence);
    const lead = leaderSetter(driver);
    lead(1, 1);
    for (let sequence = 0; sequence < 3; sequence++) produce(sequence);
    await world.settle();
    lead(2, 2);

    // A slow flush delays the truncation.
    world.stores.flushMs = 1_000;
    const flushed = log.checkpoints.flush();
    const at = { epoch: leaderEpoch(1), endOffset: offset(1) };
    const { streams: stream } = driver.state;
    const response = { kind: 'diverged', ...at } as const;
    driver.step({ kind: 'open-responded', stream, leaderEpoch: leaderEpoch(2), response });
    lead(undefined, 3);
    lead(1, 4);
    expect(produce(1)).toEqual([{ kind: 'failed', code: 'OVERLOADED', outcome: 'not-written' }]);

    await world.run(flushed);
    await world.settle(10_000);
    const [sent, next] = [produce(1), produce(2)];
    await world.settle(10_000);
    expect(sent).toMatchObject([{ receipt: { baseOffset: 1, isDuplicate: false } }]);
    expect(next).toMatchObject([{ receipt: { baseOffset: 2, isDuplicate: false } }]);
  });

  it('counts the remaining records as stored after the truncation', async () => {
    const { world, driver } = await startReplica(
      1,
      scriptedLeader(() => {}),
    );
    const lead = leaderSetter(driver);
    lead(1, 1);
    for (let sequence = 0; sequence < 3; sequence++) produceTo(driver, sequence);
    expect(driver.state.log).toMatchObject({ logEndOffset: 3, storedEnd: 0 });
    lead(2, 2);
    const { streams: stream } = driver.state;
    const response = { kind: 'diverged', epoch: leaderEpoch(1), endOffset: offset(2) } as const;
    driver.step({ kind: 'open-responded', stream, leaderEpoch: leaderEpoch(2), response });
    await world.settle(10_000);
    expect(driver.state.log).toMatchObject({ logEndOffset: 2, storedEnd: 2, isTruncating: false });
  });

  /**
   * Node 1 has three records of epoch 1, and is elected in epoch 4 while truncating to offset 1.
   */
  async function electedWhileTruncating() {
    const { world, driver, produce, dial } = await startLeaderWithLinks();
    await produce();
    await produce();
    const lead = leaderSetter(driver);
    lead(2, 2);
    world.stores.flushMs = 1_000;
    const { streams: stream } = driver.state;
    const response = { kind: 'diverged', epoch: leaderEpoch(1), endOffset: offset(1) } as const;
    driver.step({ kind: 'open-responded', stream, leaderEpoch: leaderEpoch(2), response });
    await world.settle(500);
    lead(undefined, 3);
    lead(1, 4);
    expect(driver.log.logEndOffset).toBe(3);
    return { world, driver, dial };
  }

  it('starts the epoch at the truncation offset when elected in the meantime', async () => {
    const { world, driver } = await electedWhileTruncating();
    await world.settle(10_000);
    expect(driver.log.epochs).toEqual([
      { epoch: 1, startOffset: 0 },
      { epoch: 4, startOffset: 1 },
    ]);
  });

  it('never sends a follower the records that are being truncated', async () => {
    const { world, driver, dial } = await electedWhileTruncating();
    const link = dial(3);
    const sentFrom = () =>
      link.frames.flatMap(({ batches }) => batches.map((item) => item.baseOffset));
    link.open({ incarnation: 3, stream: 1, logEndOffset: 1, epoch: 4 });
    await world.settle(10_000);
    expect(sentFrom()).toEqual([]);

    link.open({ incarnation: 3, stream: 2, logEndOffset: 1, epoch: 4 });
    produceTo(driver, 0);
    await world.settle(10_000);
    expect(sentFrom()).toEqual([1]);
  });

  it('starts a leadership transfer that was requested while it waited to lead', async () => {
    const { world, driver } = await electedWhileTruncating();
    const successor = nodeId(3);
    const replicas = nodes(1, 3);
    driver.applyAssignment({ successor, replicas, isr: replicas, adding: [], removing: nodes(1) });
    await world.settle(10_000);
    expect(driver.state.role).toMatchObject({ kind: 'leader', transfer: { successor } });
  });
});

describe('a replica with a read beyond the log end', () => {
  it('wakes a waiting reader with OFFSET_OUT_OF_RANGE when the broker lease returns', async () => {
    const { driver, commit } = await startLeader();
    await commit();
    const beyond = { offset: offset(5), position: undefined, token: undefined };
    driver.step({ kind: 'lease', isHeld: false });
    expect(decideRead(driver.state, beyond)).toMatchObject({ kind: 'wait' });
    const verdicts: unknown[] = [];
    driver.reader.onceChanged(() => verdicts.push(decideRead(driver.state, beyond)));
    driver.step({ kind: 'lease', isHeld: true });
    expect(verdicts).toMatchObject([{ kind: 'rejected', code: 'OFFSET_OUT_OF_RANGE' }]);
  });

  it('waits instead of failing after a stall, since a new leader may have written there', async () => {
    const { driver, stall } = await startManagedLeader();
    const step = () => createReader(driver, { offset: offset(5) }).step(stepLimits);
    expect(step()).toMatchObject({
      kind: 'failed',
      data: { failure: { code: 'OFFSET_OUT_OF_RANGE' } },
    });
    stall();
    expect(step()).toEqual({ kind: 'wait', isBehind: true });
  });

  it('waits instead of failing during a leadership transfer, until it is cancelled', async () => {
    const { driver, transfer } = await startManagedLeader();
    const step = () => createReader(driver, { offset: offset(5) }).step(stepLimits);
    await transfer();
    expect(step()).toEqual({ kind: 'wait', isBehind: true });
    const woken: unknown[] = [];
    driver.reader.onceChanged(() => woken.push(step()));
    driver.step({ kind: 'transfer-cancelled' });
    expect(woken).toMatchObject([
      { kind: 'failed', data: { failure: { code: 'OFFSET_OUT_OF_RANGE' } } },
    ]);
  });
});

describe('a replica following an uncleanly elected leader', () => {
  const unclean = {
    leaderEpoch: leaderEpoch(2),
    partitionEpoch: partitionEpoch(2),
    uncleanEpoch: leaderEpoch(2),
    isr: nodes(1),
  };

  it('restarts an empty log that starts beyond the log end of the new leader', async () => {
    const leader = await startLeaderWithLinks(); // It has one record.
    leader.driver.step({ kind: 'metadata', metadata: metadata(unclean) });
    await leader.world.settle();
    const link = leader.dial(2);
    let toFollower: SendFrame = () => {};
    const endpoint = scriptedLeader((open, send) => {
      toFollower = send;
      if (open.leaderEpoch === 2) return link.sendFrame({ open: [open] });
      if (open.logEnd === 10) return;
      const result = { kind: 'reset', value: { logStart: offset(10) } } as const;
      const { slot, stream } = open;
      send({ opened: [{ slot, stream, leaderEpoch: open.leaderEpoch, result }] });
    });
    const { world, driver } = await startReplica(2, endpoint);
    driver.step({ kind: 'metadata', metadata: metadata({}) });
    await world.settle(1_000);
    expect(driver.state.log).toMatchObject({ logStartOffset: 10, logEndOffset: 10, epochs: [] });
    driver.step({ kind: 'metadata', metadata: metadata(unclean) });
    for (let exchange = 0; exchange < 10; exchange++) {
      await world.settle(100);
      await leader.world.settle(100);
      for (const frame of link.frames.splice(0))
        if (frame.opened.length > 0) toFollower({ opened: frame.opened });
    }
    expect(driver.state.role).toMatchObject({ kind: 'follower', phase: 'started' });
  });

  /** A follower with three committed records, of which the next leader has only one. */
  async function threeRecords() {
    const endpoint = scriptedLeader(({ slot, stream, logEnd, leaderEpoch: epoch }, send) => {
      const opened = { slot, stream, leaderEpoch: epoch };
      if (epoch === 2 && logEnd === 3) {
        const value = { epoch: leaderEpoch(1), endOffset: offset(1) };
        return send({ opened: [{ ...opened, result: { kind: 'diverging', value } }] });
      }
      if (epoch === 2) return;
      const begin = offset(0);
      const value = {
        epochStart: begin,
        from: begin,
        highWatermark: begin,
        logStart: offset(0),
      };
      send({ opened: [{ ...opened, result: { kind: 'start', value } }] });
      const bytes = Buffer.concat([0, 1, 2].map((baseOffset) => batch({ baseOffset, epoch: 1 })));
      const sent = { ...opened, baseOffset: begin, highWatermark: offset(3), bytes: bytes.length };
      send({ batches: [sent] }, bytes);
    });
    const follower = await startReplica(2, endpoint);
    follower.driver.step({ kind: 'metadata', metadata: metadata({}) });
    await follower.world.settle(20_000);
    const { highWatermark, logEndOffset } = follower.log;
    expect([highWatermark, logEndOffset]).toEqual([3, 3]);
    return follower;
  }

  it('starts the log at the truncation offset when a concurrent deletion passes it', async () => {
    const { world, log, driver } = await threeRecords();
    world.stores.flushMs = 100;
    const deleting = driver.retention.deleteRecords(offset(2));
    driver.step({ kind: 'metadata', metadata: metadata(unclean) });
    await world.run(deleting);
    await world.settle(20_000);
    expect([log.logStartOffset, log.logEndOffset]).toEqual([1, 1]);
    expect(driver.state.log).toMatchObject({ logStartOffset: 1, logEndOffset: 1 });
  });

  it('fails only the replica, recoverably, when there is no space to copy the truncated records', async () => {
    const { world, log, driver, failures } = await threeRecords();
    const diskFull = allOf(onOperation('write'), onPath(/kept/));
    world.disk.faults.add(diskFull, failWith('ENOSPC'));
    driver.step({ kind: 'metadata', metadata: metadata(unclean) });
    await world.settle(1_000);
    expect(driver.state.role).toMatchObject({ kind: 'stopped', reason: 'log-failed' });
    expect(failures).toMatchObject([{ code: 'DISK_FULL', logEndOffset: 3 }]);
    expect(log.logEndOffset).toBe(3);
    // The log accepts appends, so the health check will reopen the replica.
    expect(driver.log.capacity.checkAppend(100)).toBeUndefined();
  });
});

describe('a replica with a compacted log after an unclean election', () => {
  const whole = ['a', 'b', 'c', 'd'].map((key, baseOffset) =>
    keyedBatch({ baseOffset, epoch: 1 }, [{ key, value: 'v' }]),
  );
  const span = { baseOffset: 0, lastOffset: 0, leaderEpoch: 1, maxTimestamp: 1 };
  const compacted = [emptyBatch(span), ...whole.slice(1)];

  it('copies the log again exactly once and keeps a copy of the old one', async () => {
    const opens: number[] = [];
    // Each stream delivers two batches.
    const endpoint = scriptedLeader(({ slot, stream, logEnd, leaderEpoch: epoch }, send) => {
      opens.push(logEnd);
      const opened = { slot, stream, leaderEpoch: epoch };
      const highWatermark = offset(4);
      const epochStart = offset(epoch === 1 ? 0 : 4);
      const value = { epochStart, from: logEnd, highWatermark, logStart: offset(0) };
      send({ opened: [{ ...opened, result: { kind: 'start', value } }] });
      const bytes = Buffer.concat((epoch === 1 ? compacted : whole).slice(logEnd, logEnd + 2));
      const sent = { ...opened, baseOffset: logEnd, highWatermark, bytes: bytes.length };
      send({ batches: [sent] }, bytes);
    });
    const { world, log, driver } = await startReplica(2, endpoint);
    const follow = (epoch: number, leader: number): Promise<void> => {
      const details = {
        ...{ leader: nodeId(leader), isr: nodes(leader) },
        ...{ leaderEpoch: leaderEpoch(epoch), partitionEpoch: partitionEpoch(epoch) },
        uncleanEpoch: epoch > 1 ? leaderEpoch(2) : undefined,
      };
      driver.step({ kind: 'metadata', metadata: metadata(details, { isCompacted: true }) });
      return world.settle(1_000);
    };
    await follow(1, 1);
    await follow(2, 3);
    await follow(3, 3);

    const records = decodeBatches(await readWhole(world, log)).flatMap((batch) => batch.records);
    expect(records.map(({ key }) => key)).toEqual(['a', 'b', 'c', 'd']);
    expect(opens).toEqual([0, 2, 0, 2]);
    expect(await world.run(world.disk.mount(world.clock).list('/data/kept'))).toHaveLength(1);
  });
});
