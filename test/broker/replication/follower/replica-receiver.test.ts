import { describe, expect, it } from 'vitest';
import { nodeId } from '../../../../proto/model/ids.ts';
import { leaderEpoch, offset } from '../../../../proto/model/offset.ts';
import { failWith, hang, onOperation, slowBy } from '../../../support/runtime/disk-faults.ts';
import { batch } from '../../storage/batches.ts';
import { metadata } from '../core/builders.ts';
import { startFollower } from '../support/follower-fixture.ts';
import { startReplica } from '../support/replica-fixture.ts';
import { type OpenRequest, type SendFrame, scriptedLeader } from '../support/scripted-leader.ts';

describe('follower progress reports and flow control', () => {
  it('sends one report for a batch that is stored quickly', async () => {
    const { world, reports, sendBatch } = await startFollower();
    sendBatch(0);
    await world.settle(500);
    expect(reports).toEqual([{ logEnd: 1, storedEnd: 1 }]);
  });

  it('reports the log end offset when a flush is slow, so that the leader can send more', async () => {
    const { world, reports, sendBatch } = await startFollower();
    world.disk.faults.add(onOperation('sync'), hang);
    sendBatch(0);
    await world.settle(500);
    expect(reports).toEqual([{ logEnd: 1, storedEnd: 0 }]);
  });

  it("lets the leader send more unless the follower's disk is far behind", {
    tags: 'slow',
  }, async () => {
    const { world, leader, sendBatch } = await startFollower();
    const first = sendBatch(0);
    expect(leader.seen.creditBytes).toBe(first);
    world.disk.faults.add(onOperation('sync'), slowBy(1_000));
    let sent = first;
    for (let offset = 1; offset <= 20; offset++) sent += sendBatch(offset, 2 ** 20);
    await world.settle(500);
    expect(sent - leader.seen.creditBytes).toBeGreaterThan(4 * 2 ** 20);
    await world.settle(10_000);
    expect(leader.seen.creditBytes).toBe(sent);
  });
});

describe('follower on a slow disk', () => {
  const records = 6;

  /** Sends every record that the follower lacks at once, one 1,200-byte batch per frame. */
  function sendAll(
    { slot, stream, logEnd, leaderEpoch: epoch }: OpenRequest,
    send: SendFrame,
  ): void {
    const highWatermark = offset(0);
    const value = {
      from: logEnd,
      epochStart: offset(0),
      highWatermark,
      logStart: offset(0),
    };
    send({ opened: [{ slot, stream, leaderEpoch: epoch, result: { kind: 'start', value } }] });
    for (let at = Number(logEnd); at < records; at++) {
      const bytes = batch({ baseOffset: at, payload: 1_200, epoch: 1 });
      const entry = { slot, stream, leaderEpoch: epoch, baseOffset: offset(at), highWatermark };
      send({ batches: [{ ...entry, bytes: bytes.length }] }, bytes);
    }
  }

  it('refetches batches that exceeded the unstored-bytes limit instead of failing the replica', async () => {
    const limits = { reserveBytes: 0, maxUnstoredBytesPerLog: 3_000 };
    const { world, log, driver, failures } = await startReplica(2, scriptedLeader(sendAll), limits);
    const stuck = world.disk.faults.add(onOperation('sync'), hang);
    driver.step({ kind: 'metadata', metadata: metadata({ leaderEpoch: leaderEpoch(1) }) });
    await world.settle(500);
    expect(log.logEndOffset).toBe(2);
    expect(failures).toEqual([]);
    stuck.remove();
    await world.settle(2_000);
    expect(log.storedEnd).toBe(records);
    expect(driver.state.role.kind).toBe('follower');
  });
});

describe('follower record deletions', () => {
  async function withRecords() {
    const follower = await startFollower();
    const { world, sendBatch } = follower;
    for (let at = 0; at < 100; at++) sendBatch(at, 10);
    await world.settle(500);
    return follower;
  }

  async function withManyDeletions() {
    const follower = await withRecords();
    const { world, sendStart } = follower;
    world.stores.flushMs = 50;
    for (let start = 1; start < 100; start++) sendStart(start, 100);
    await world.settle(20);
    return follower;
  }

  it('skips to the latest log start offset instead of applying each one', async () => {
    const { world, driver } = await withManyDeletions();
    await world.settle(1_000);
    expect(driver.log.logStartOffset).toBe(99);
  });

  it('drops a pending log start offset when its stream closes', async () => {
    const { world, driver } = await withManyDeletions();
    driver.step({ kind: 'stream-closed', stream: 1 });
    driver.step({ kind: 'leader-reachable', node: nodeId(1) });
    await world.settle(1_000);
    expect(driver.log.logStartOffset).toBe(1);
  });

  it('retries a failed deletion although the leader sends each offset only once', async () => {
    const { world, driver, sendStart } = await withRecords();
    world.disk.faults.add(onOperation('remove'), failWith('EMFILE'));
    sendStart(100, 100);
    await world.settle(100);
    expect(driver.state.log.logStartOffset).toBe(0);
    world.disk.faults.clear();
    await world.settle(2_000);
    expect(driver.state.log.logStartOffset).toBe(100);
  });

  it('updates the reported log start offset when the log is already ahead of it', async () => {
    const { world, driver, log, sendStart } = await withRecords();
    sendStart(0, 100);
    await world.settle(100);
    // As if a previous replica of this log had started a retention run.
    await world.run(log.retention.deleteRecords(offset(60)));
    sendStart(50, 100);
    await world.settle(100);
    expect(driver.state.log.logStartOffset).toBe(60);
  });

  it('applies a log start offset above its old high watermark when a new high watermark arrives with it', async () => {
    const starts: unknown[] = [];
    const endpoint = scriptedLeader(
      ({ slot, stream, logEnd, leaderEpoch: epoch }, send) => {
        const none = offset(0);
        const value = {
          from: logEnd,
          epochStart: none,
          highWatermark: none,
          logStart: offset(0),
        };
        send({ opened: [{ slot, stream, leaderEpoch: epoch, result: { kind: 'start', value } }] });
        for (let at = 0; at < 6; at++) {
          const bytes = batch({ baseOffset: at, payload: 100, epoch: 1 });
          const entry = { slot, stream, leaderEpoch: epoch, baseOffset: offset(at) };
          send({ batches: [{ ...entry, highWatermark: none, bytes: bytes.length }] }, bytes);
        }
        const mark = { slot, stream, leaderEpoch: epoch };
        send({ watermarks: [{ ...mark, highWatermark: offset(6), logStart: offset(3) }] });
      },
      ({ logStart }) => void starts.push(logStart),
    );
    const { world, driver } = await startReplica(2, endpoint);
    driver.step({ kind: 'metadata', metadata: metadata({ leaderEpoch: leaderEpoch(1) }) });
    await world.settle(1_000);
    expect(driver.highWatermark).toBe(6);
    expect(driver.log.logStartOffset).toBe(3);
    expect([starts[0], starts.at(-1)]).toEqual([0, 3]);
  });
});

describe('follower with invalid frames', () => {
  type Follower = Awaited<ReturnType<typeof startFollower>>;

  const unreadable = Buffer.of(0x0a, 0x7f);
  const second = (epoch = 1) => batch({ baseOffset: 1, payload: 100, epoch });

  it.each<[string, (follower: Follower) => unknown]>([
    ['a malformed header', ({ leader }) => leader.sendHeader(unreadable)],
    ['a batch with a wrong checksum', ({ sendBytes }) => sendBytes(1, second().fill(0, 100))],
    ['half a batch', ({ sendBytes }) => sendBytes(1, second().subarray(0, 80))],
    ['fewer bytes than announced', ({ sendBytes }) => sendBytes(1, second(), 2 * second().length)],
    ['a batch twice', ({ sendBytes }) => sendBytes(1, Buffer.concat([second(), second()]))],
    ['a batch with the wrong offset', ({ sendBytes }) => sendBytes(2, second())],
    ['a batch from a future epoch', ({ sendBytes }) => sendBytes(1, second(2))],
  ])('keeps its log and reopens the stream after receiving %s', async (_what, send) => {
    const follower = await startFollower();
    const { world, leader, log, openRequests, sendBatch } = follower;
    sendBatch(0);
    send(follower);
    await world.settle(500);
    expect([leader.seen.closes, log.logEndOffset]).toEqual([1, 1]);
    expect(openRequests).toMatchObject([{ logEnd: 0 }, { logEnd: 1 }]);
    sendBatch(1);
    await world.settle(500);
    expect([log.storedEnd, follower.failures]).toEqual([2, []]);
  });
});
