import { describe, expect, it } from 'vitest';
import { reassignmentPolicy } from '../../../../broker/replication/replication-streams.ts';
import type { FollowerFrame } from '../../../../proto/generated/highwater/peer/v1/replication.ts';
import { nodeId, partitionNumber } from '../../../../proto/model/ids.ts';
import { limits } from '../../../../proto/model/limits/limits.ts';
import { leaderEpoch, offset, partitionEpoch } from '../../../../proto/model/offset.ts';
import { retainedBytes } from '../../../../proto/model/primitives/buffer-retention.ts';
import { TokenBucket } from '../../../../proto/runtime/token-bucket.ts';
import { VirtualTime } from '../../../../tools/testing/virtual/virtual-time.ts';
import {
  after,
  clusterOf,
  state,
  theTopic,
  topicWith,
} from '../../../proto/metadata/metadata-builders.ts';
import { allOf, failWith, hang, nth, onOperation } from '../../../support/runtime/disk-faults.ts';
import { batch } from '../../storage/batches.ts';
import { metadata, nodes } from '../core/builders.ts';
import { batchBytes, createFeed, follower, rate, readMs } from '../support/feed-fixture.ts';
import { startLeaderWithLinks } from '../support/leader-fixture.ts';

describe('leader-side replication flow control and errors', () => {
  const mebibyte = 2 ** 20;

  it('sends at most one flow-control window beyond what the follower has confirmed', async () => {
    const { world, dial, produce } = await startLeaderWithLinks({ reserveBytes: 0 });
    const link = dial(3);
    link.open({ incarnation: 3, stream: 2, logEndOffset: 1 });
    for (let written = 0; written < 12; written++) await produce(1, mebibyte);
    const sent = () => link.frames.flatMap(({ batches }) => batches).length;
    const report = async (stream: number, logEnd: number): Promise<void> => {
      const ends = {
        logEnd: offset(logEnd),
        storedEnd: undefined,
        logStart: offset(0),
      };
      link.sendFrame({ reports: [{ slot: 1, stream, leaderEpoch: leaderEpoch(1), ...ends }] });
      await world.settle();
    };
    expect(sent()).toBe(8);
    await report(1, 3);
    expect(sent()).toBe(8);
    await report(2, 3);
    expect(sent()).toBe(10);
  });

  it.each([
    ['the first batch offset', 0],
    ['the batches', 1],
  ])(
    'rejects the stream if reading %s fails, and serves it when it reopens',
    async (_what, logEndOffset) => {
      const { world, driver, dial, produce, commit } = await startLeaderWithLinks({
        tailCacheBytes: 0,
      });
      await produce(2);
      await commit();
      // An empty follower needs the base offset of the batch that contains the log start.
      if (logEndOffset === 0) await world.run(driver.retention.deleteRecords(offset(2)));
      world.disk.faults.add(allOf(onOperation('read'), nth(1)), failWith('EIO'));
      const link = dial(2);
      const responses = () =>
        link.frames.flatMap(({ opened }) => opened.map((item) => item.result?.kind));
      link.open({ incarnation: 2, stream: 2, logEndOffset });
      await world.settle();
      expect(responses().at(-1)).toBe('refused');
      link.open({ incarnation: 2, stream: 3, logEndOffset: 1 });
      await world.settle();
      expect(link.frames.flatMap(({ batches }) => batches)).toMatchObject([
        { stream: 3, baseOffset: 1 },
      ]);
    },
  );

  it('keeps serving other followers after one sends a malformed frame', async () => {
    const unreadable = Buffer.of(0x0a, 0x7f);
    const { world, dial, produce } = await startLeaderWithLinks();
    const [bad, good] = [dial(2), dial(3)];
    bad.open({ incarnation: 2, stream: 2, logEndOffset: 1 });
    good.open({ incarnation: 3, stream: 2, logEndOffset: 1 });
    await world.settle();
    bad.handlers.onFrame(unreadable, Buffer.alloc(0));
    await produce();
    const sent = [bad, good].map(({ frames }) => frames.flatMap(({ batches }) => batches).length);
    expect(sent).toEqual([0, 1]);
  });

  it('does not keep a whole produce request in memory per small batch while the follower is stalled', async () => {
    const { world, dial, produce } = await startLeaderWithLinks();
    const { frames, open, stall } = dial(2);
    open({ incarnation: 2, stream: 2, logEndOffset: 1 });
    await world.settle();
    const { payloads, resume } = stall();
    for (let at = 0; at < 100; at++) await produce(1, 1_000, 500_000);
    expect(retainedBytes(payloads())).toBeLessThan(2 * limits.linkStreamCreditBytes);

    resume();
    await world.settle();
    const sizes = frames.flatMap(({ batches }) => batches.map(({ bytes }) => bytes));
    expect(sizes.reduce((sum, bytes) => sum + bytes)).toBe(100 * (sizes[0] ?? 0));
  });
});

describe('leader-side replication with a follower behind in many partitions', () => {
  const partitions = 200;
  const lengths = Array.from({ length: partitions }, () => 2);
  const oneBatch = batch({ baseOffset: 0, payload: batchBytes }).length;
  const isThrottled = (): boolean => false;

  it('limits disk reads while flow control has paused the stream', async () => {
    const time = new VirtualTime();
    const { bytesUntil, feed, link, disk } = createFeed(time, isThrottled, lengths, () => true);
    await time.advance(3 * readMs);
    link.hasCredit = false;
    await time.advance(1_000);
    expect(disk.reads - bytesUntil(Infinity) / oneBatch).toBeLessThanOrEqual(32);
    link.hasCredit = true;
    feed.handlers.onDrain?.();
    await time.advance(1_000);
    expect(bytesUntil(Infinity)).toBe(2 * partitions * oneBatch);
  });

  it('sends a partition from memory without waiting for those that need the disk', async () => {
    const time = new VirtualTime();
    const { bytesUntil } = createFeed(
      time,
      isThrottled,
      lengths,
      (partition) => partition < partitions - 1,
    );
    await time.advance(readMs / 2);
    expect(bytesUntil(Infinity)).toBe(2 * oneBatch);
  });

  it('keeps a slow link busy without queueing new appends behind much catch-up data', async () => {
    const time = new VirtualTime();
    const { bytesUntil, append, link } = createFeed(
      time,
      isThrottled,
      [0, ...lengths],
      (at) => at > 0,
    );
    link.bytesPerMs = 2_000;
    for (let seconds = 1; seconds <= 10; seconds++) {
      await time.advance(1_000);
      const before = bytesUntil(Infinity);
      append(0, 1);
      await time.advance(0);
      expect(bytesUntil(Infinity)).toBe(before + oneBatch);
      expect(link.busyUntilMs - time.now()).toBeLessThan(1_500);
      expect(bytesUntil(Infinity)).toBeGreaterThan(seconds * 1_000 * link.bytesPerMs);
    }
    await time.advance(11_000);
    expect(bytesUntil(Infinity)).toBe((2 * partitions + 10) * oneBatch);
  });

  it('limits buffered reads for a throttled follower and still reaches the configured rate', async () => {
    const time = new VirtualTime();
    const { bytesUntil, disk } = createFeed(
      time,
      () => true,
      lengths,
      () => true,
    );
    for (let tenths = 1; tenths <= 50; tenths++) {
      await time.advance(100);
      expect(disk.reads - bytesUntil(Infinity) / oneBatch).toBeLessThanOrEqual(32);
      // Reads that were in flight when the limit was reached are still sent.
      expect(bytesUntil(Infinity)).toBeLessThanOrEqual((rate * (tenths + 1)) / 10 + 17 * oneBatch);
    }
    await time.advance(37_000);
    expect(bytesUntil(Infinity)).toBe(2 * partitions * oneBatch);
  });
});

describe('leader-side replication reassignment throttle', () => {
  it('leaves no timer that would keep a stopped node alive', () => {
    const time = new VirtualTime();
    const throttle = new TokenBucket(time.clock, 1);
    throttle.consume(batchBytes);
    throttle.whenAvailable(() => undefined);
    expect(time.isIdle).toBe(false);
    throttle.close();
    expect(time.isIdle).toBe(true);
  });

  it('sends existing records at the configured rate', async () => {
    const time = new VirtualTime();
    const start = time.clock.now();
    const { bytesUntil } = createFeed(time, () => true, [20, 20]);
    for (const seconds of [1, 2, 3]) {
      await time.advance(1_000);
      // Allow for the initial burst, and for batches being sent whole.
      const maxBytes = rate * (seconds + 0.1) + 2 * batchBytes;
      expect(bytesUntil(start + seconds * 1_000)).toBeLessThanOrEqual(maxBytes);
      expect(bytesUntil(start + seconds * 1_000)).toBeGreaterThan(rate * seconds * 0.8);
    }
    await time.advance(2_000);
    expect(bytesUntil(Infinity)).toBeGreaterThan(40 * batchBytes);
  });

  it('does not throttle records appended after the replica was added', async () => {
    const time = new VirtualTime();
    const { bytesUntil, append } = createFeed(time, () => true, [10]);
    append(0, 50);
    await time.advance(1_200);
    expect(bytesUntil(Infinity)).toBeGreaterThan(60 * batchBytes);
  });

  it('does not throttle other partitions on the stream', async () => {
    const time = new VirtualTime();
    const { bytesUntil } = createFeed(time, (partition) => partition === 0, [50, 50]);
    await time.advance(10);
    expect(bytesUntil(Infinity)).toBeGreaterThan(50 * batchBytes);
    expect(bytesUntil(Infinity)).toBeLessThan(55 * batchBytes);
  });

  it('stops throttling a replica in the ISR while others are still being added', async () => {
    const catchingUp = state([1, 2, 3], { isr: nodes(1), adding: nodes(2, 3) });
    const inSync = { ...catchingUp, partition: partitionNumber(1), isr: nodes(1, 2) };
    const image = after(clusterOf(1, 2, 3), topicWith(catchingUp, inSync));
    const policy = reassignmentPolicy(rate, () => image);
    const time = new VirtualTime();
    const { bytesUntil } = createFeed(
      time,
      (partition) => policy.isThrottled(theTopic, partitionNumber(partition), follower),
      [50, 50],
    );
    await time.advance(10);
    expect(bytesUntil(Infinity)).toBeGreaterThan(50 * batchBytes);
    expect(bytesUntil(Infinity)).toBeLessThan(55 * batchBytes);
  });
});

describe("a follower's replication request that arrives before the election result", () => {
  /** Node 1 still sees the election for epoch 2 as open when node 3 opens a stream. */
  async function openedDuringElection(epoch: number) {
    const { world, driver, dial } = await startLeaderWithLinks();
    const setLeader = async (leader: number | undefined): Promise<void> => {
      const details = {
        leader: leader === undefined ? undefined : nodeId(leader),
        leaderEpoch: leaderEpoch(2),
        partitionEpoch: partitionEpoch(leader === undefined ? 10 : 11),
      };
      driver.step({ kind: 'metadata', metadata: { ...metadata(), ...details } });
      await world.settle();
    };
    await setLeader(undefined);
    const link = dial(3);
    link.open({ incarnation: 3, stream: 2, logEndOffset: 1, epoch });
    await world.settle();
    return { world, driver, dial, link, setLeader, responses: link.responses };
  }

  it('starts the stream as soon as this broker learns that it won', async () => {
    const { setLeader, responses } = await openedDuringElection(2);
    expect(responses()).toEqual([]);
    await setLeader(1);
    expect(responses()).toEqual(['start']);
  });

  it('rejects the request once another broker is known to have won', async () => {
    const { setLeader, responses } = await openedDuringElection(2);
    await setLeader(2);
    expect(responses()).toEqual(['refused']);
  });

  it.each(['stop', 'log-failed'] as const)(
    'rejects the waiting request when the replica stops with %s',
    async (kind) => {
      const { world, driver, responses } = await openedDuringElection(2);
      driver.step({ kind });
      await world.settle();
      expect(responses()).toEqual(['refused']);
    },
  );

  it.each(['stop', 'log-failed'] as const)(
    'rejects a request that arrives after the replica stopped with %s',
    async (kind) => {
      const { world, driver, dial } = await startLeaderWithLinks();
      driver.step({ kind });
      const link = dial(3);
      link.open({ incarnation: 3, stream: 2, logEndOffset: 1, epoch: 1 });
      await world.settle();
      expect(link.frames).toMatchObject([{ opened: [{ result: { kind: 'refused' } }] }]);
    },
  );

  it('rejects a request for another epoch immediately', async () => {
    const { responses } = await openedDuringElection(1);
    expect(responses()).toEqual(['refused']);
  });

  it('discards the request if its link closes in the meantime', async () => {
    const { driver, link, setLeader } = await openedDuringElection(2);
    link.disconnect();
    await setLeader(1);
    expect(driver.state.role).toMatchObject({ kind: 'leader', followers: new Map() });
  });

  it('does not give a restarted follower the response meant for its earlier incarnation', async () => {
    const { dial, setLeader } = await openedDuringElection(2);
    const present = dial(3);
    present.open({ incarnation: 13, stream: 2, logEndOffset: 5, epoch: 2 });
    await setLeader(1);
    expect(present.responses()).toEqual(['diverging']);
  });
});

describe('leader-side replication with a stale link from a restarted follower', () => {
  const follower = 3;

  /** A leader with links from two incarnations of one follower, both using stream number 1. */
  async function twoLinks() {
    const { world, driver, dial } = await startLeaderWithLinks();
    const opened = async (incarnation: number) => {
      const link = dial(follower);
      link.open({ incarnation, stream: 1, logEndOffset: 0 });
      await world.settle();
      return link;
    };
    const storedBy3 = (): number | undefined => {
      const { role } = driver.state;
      return role.kind === 'leader' ? role.followers.get(nodeId(follower))?.storedEnd : undefined;
    };
    const earlier = await opened(13);
    return { world, dial, earlier, present: await opened(23), storedBy3 };
  }

  const ends = { logEnd: offset(1), storedEnd: offset(1) };
  const report: Partial<FollowerFrame> = {
    reports: [{ slot: 1, stream: 1, leaderEpoch: leaderEpoch(1), ...ends, logStart: offset(0) }],
  };

  it('keeps the new stream when the old link closes', async () => {
    const { earlier, present, storedBy3 } = await twoLinks();
    earlier.disconnect();
    present.sendFrame(report);
    expect(storedBy3()).toBe(1);
  });

  it('ignores reports that arrive on the old link', async () => {
    const { earlier, storedBy3 } = await twoLinks();
    earlier.sendFrame(report);
    expect(storedBy3()).toBeUndefined();
  });

  it('rejects a late open request on an old link without closing the new stream', async () => {
    const { world, dial, present } = await twoLinks();
    const late = dial(follower);
    late.open({ incarnation: 13, stream: 1, logEndOffset: 0, epoch: 0 });
    await world.settle();
    expect([late.responses(), present.responses()]).toEqual([['refused'], ['start']]);
  });
});

describe('leader-side replication after a record deletion', () => {
  it('sends the log start offset to a returning follower on an idle partition', async () => {
    const { world, driver, produce, commit, dial } = await startLeaderWithLinks();
    for (let n = 0; n < 3; n++) await produce();
    await commit();
    await world.run(driver.retention.deleteRecords(offset(2)));
    const { frames, open } = dial(2);
    open({ incarnation: 12, stream: 1, logEndOffset: 3 });
    await world.settle();
    expect(frames.flatMap(({ batches }) => batches)).toMatchObject([{ baseOffset: 3 }]);
    const updates = frames.flatMap(({ watermarks }) => watermarks);
    expect(updates).toMatchObject([{ highWatermark: 4, logStart: 2 }]);
  });

  it('sends a log start offset inside a batch only after that batch', async () => {
    const { world, driver, produce, commit, dial } = await startLeaderWithLinks({
      tailCacheBytes: 0,
    });
    await produce(5);
    await commit();
    await world.run(driver.retention.deleteRecords(offset(3)));
    const { frames, open } = dial(2);
    open({ incarnation: 12, stream: 1, logEndOffset: 1 });
    await world.settle(1_000);
    const firstWithBatches = frames.findIndex(({ batches }) => batches.length > 0);
    expect(frames[firstWithBatches]?.batches).toMatchObject([{ baseOffset: 1 }]);
    const updates = frames.slice(firstWithBatches).flatMap(({ watermarks }) => watermarks);
    expect(updates).toMatchObject([{ logStart: 3 }]);
  });

  it('resets a follower whose log ends inside the batch that contains the log start offset', async () => {
    const { world, driver, produce, commit, dial } = await startLeaderWithLinks({
      tailCacheBytes: 0,
    });
    await produce(5);
    await commit();
    await world.run(driver.retention.deleteRecords(offset(4)));
    const { frames, open } = dial(2);
    open({ incarnation: 12, stream: 1, logEndOffset: 2 });
    await world.settle(1_000);
    const responses = frames.flatMap(({ opened }) => opened).map(({ result }) => result);
    expect(responses).toEqual([{ kind: 'reset', value: { logStart: 4 } }]);
  });
});

describe('leader-side replication when records are deleted during a disk read', () => {
  /** Everything is deleted while the first batch for the follower's first stream is being read. */
  async function deleteDuringRead() {
    const leader = await startLeaderWithLinks({ tailCacheBytes: 0 });
    const { world, driver, produce, commit, dial } = leader;
    await produce();
    await commit();
    const follower = dial(2);
    const stuck = world.disk.faults.add(onOperation('read'), hang);
    follower.open({ incarnation: 12, stream: 1, logEndOffset: 1 });
    await world.settle();
    expect(stuck.hitCount).toBe(1);
    await world.run(driver.retention.deleteRecords(driver.highWatermark));
    await world.settle();
    const resume = async (): Promise<void> => {
      stuck.remove();
      await world.settle(60_000);
    };
    return { ...leader, ...follower, resume };
  }

  it('fails the replication stream even when there is nothing else to send', async () => {
    const { frames, resume } = await deleteDuringRead();
    await resume();
    const responses = frames.flatMap(({ opened }) => opened);
    expect(responses.map(({ result }) => result?.kind)).toEqual(['start', 'refused']);
  });

  it('keeps serving a stream that the follower has opened since', async () => {
    const { driver, produce, frames, open, resume } = await deleteDuringRead();
    open({ incarnation: 12, stream: 2, logEndOffset: driver.log.logEndOffset });
    await resume();
    await produce();
    const responses = frames.flatMap(({ opened }) => opened);
    expect(responses.map(({ result }) => result?.kind)).toEqual(['start', 'start']);
    expect(frames.flatMap(({ batches }) => batches)).toMatchObject([{ stream: 2, baseOffset: 2 }]);
  });
});
